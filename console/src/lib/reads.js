// The reads that several views share, and the watches that keep reads up to date.

import { read } from './live.js';
import { url } from './url.js';

/** @import { Text } from './bytes.js' */
/** @import { Live } from './live.js' */
/** @import { Agent, Cluster, Summary } from './model.js' */

/** How many rows a page of a list has. */
export const ROWS = 50;

/** For data that depends on the states of leases. */
export const LEASES = { watch: 'changes?leases' };

/** For data that depends on the keys with this prefix. @param {Text} prefix */
export const keys = (prefix) => ({ watch: url('changes', { prefix }) });

/** For reads that can make the server look at all leases, locks or sets. A view has up to four, which may use 2 % of a core together. */
export const SCAN = { share: 0.004 };

/** For data that the agent has in memory. */
export const COPY = { every: 100, isCheap: true };

/** @returns {Live<Agent>} */
export const agent = () => read('agent');

/** @returns {Live<Summary>} */
export const summary = () => read('summary', { every: 1000, isCheap: true });

/** A member that hangs makes the read slow, but not expensive. @param {number} every @returns {Live<Cluster>} */
export const members = (every) => read(`cluster?${every}`, { every, isCheap: true });

export const isEtcd = () => summary().data?.is_tenure === false;

/** Whether the agent's user sees only some leases and locks. */
export const isLimited = () => !isEtcd() && summary().data?.leases === null;

/** Whether the token allows an action. The agent checks it again. @param {string} [role] One that is enough, besides `admin`. */
export const may = (role) => (agent().data?.roles ?? []).some((own) => own === 'admin' || own === role);
