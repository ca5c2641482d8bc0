// The Chinese texts. A test checks that each text of the console is here, and no other.

import { CONFIG } from './zh/config.js';
import { EVENTS } from './zh/events.js';
import { FRAME } from './zh/frame.js';
import { KEYS } from './zh/keys.js';
import { POOLS } from './zh/pools.js';
import { SERVICES } from './zh/services.js';

/** @type {Record<string, string>} */
export const CHINESE = { ...CONFIG, ...EVENTS, ...FRAME, ...KEYS, ...POOLS, ...SERVICES };
