// Leases in tables, as several views show them.

import { send } from '../lib/api.js';
import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { isEtcd, may } from '../lib/reads.js';
import { countdown } from './countdown.js';
import { confirm } from './dialog.js';
import { button, data, leaseLink, link, none, stateBadge, time } from './parts.js';
import { table } from './table.js';

/** @import { End, Lease } from '../lib/model.js' */

/** @param {Lease} lease */
export const ttlMs = (lease) => lease.ttl_ms ?? lease.ttl * 1000;

/** Some responses have only `keys`. @param {Lease} lease */
const firstKey = ({ first_key, keys }) => first_key ?? keys?.[0];

/** @param {Lease} lease */
export const leaseName = (lease) => lease.holder || firstKey(lease) || lease.id;

/** The clients of etcd name no holder, so a key stands for them. @param {Lease} lease */
export function holderOrKey(lease) {
  const key = !lease.holder && firstKey(lease);
  return key ? [data(key), ' ', h('span.muted.whole', {}, t('(key)'))] : data(lease.holder);
}

/** @param {Lease} lease @param {number} at When it arrived. */
export function leaseBar(lease, at) {
  const { state, grace_ms = 0, late_ms = 0 } = lease;
  if (state === 'late') return countdown(grace_ms - late_ms, grace_ms, at, true);
  if (ttlMs(lease) === 0) return h('span.muted', {}, t('ends with its parent'));
  return countdown(lease.left_ms ?? lease.left * 1000, ttlMs(lease), at);
}

/** Returns the bar of each lease. No watch reports renewals, so it reads these leases regularly. @param {Lease[]} leases @param {number} at */
export function leaseBars(leases, at) {
  const every = Math.max(250, Math.min(1000, ...leases.map((lease) => (ttlMs(lease) || Infinity) / 4)));
  /** @type {import('../lib/live.js').Live<Lease[]>} */
  const polled = read(`leases?ids=${leases.map((lease) => lease.id).join(',')}`, { every, isLater: true });
  return (/** @type {Lease} */ lease) => {
    const newer = polled.at > at && polled.data?.find((one) => one.id === lease.id);
    return newer ? leaseBar(newer, polled.at) : leaseBar(lease, at);
  };
}

/** @param {Lease} lease */
export function leaseState({ state = '', waiting, end }) {
  if (end?.released) return stateBadge('released');
  return stateBadge(waiting && state !== 'late' ? 'waiting' : state);
}

/** @param {Lease} lease */
export function resources({ claims = [], cache_prefix, broken, waiting }) {
  const [first] = claims;
  if (cache_prefix) return [link('keys', { prefix: cache_prefix }, cache_prefix), ' ', h('span.muted', {}, t('(cache)'))];
  if (!first && broken) return [link('lock', { name: broken.resource }, broken.resource), ' ', h('span.muted', {}, t('(broken)'))];
  if (!first) return none();
  const place = waiting && first.ahead ? [' ', h('span.muted.whole', {}, t('({count} ahead)', { count: count(first.ahead) }))] : null;
  return [
    link('lock', { name: first.resource }, first.resource),
    place,
    claims.length > 1 && h('span.muted', {}, ` +${claims.length - 1}`),
  ];
}

/** @param {End} end */
export function cause({ cause, reason, revoked_by, exited_on, released }) {
  /** @type {Record<string, string>} */
  const causes = {
    not_renewed: t('not renewed'),
    parent_ended: t('its parent ended'),
    lifetime_over: t('its lifetime was over'),
    revoked: revoked_by ? t('revoked by {user}', { user: shown(revoked_by) }) : t('revoked by a client'),
  };
  if (exited_on) return t('its process exited on {machine}', { machine: shown(exited_on) });
  if (released && !reason) return t('released by its holder');
  return reason ? [h('q', {}, data(reason)), revoked_by && [' – ', data(revoked_by)]] : (causes[cause] ?? cause);
}

/** @param {Lease} lease */
export function revoke(lease) {
  const { id, holder } = lease;
  const key = firstKey(lease);
  const title = t('Revoke lease {id}?', { id });
  const text = holder
    ? t('{holder} loses it at once. Its keys and children are deleted.', { holder: shown(holder) })
    : key
      ? t('Its keys and children are deleted at once. Its first key is {key}.', { key: shown(key) })
      : t('Its keys and children are deleted at once.');
  // etcd keeps no reason.
  const words = { title, text, verb: t('Revoke'), done: t('The lease was revoked.'), hasReason: !isEtcd() };
  confirm(words, (reason) => send('DELETE', `leases/${id}`, { json: { reason } }));
}

/** @param {Lease[]} leases @param {number} at When they arrived. */
export function liveTable(leases, at) {
  const hasDetails = !isEtcd();
  return table(leases, (lease) => lease.id, [
    [t('Holder'), holderOrKey],
    hasDetails && [t('Resource'), resources],
    [t('Lease'), (lease) => leaseLink(lease.id), 'tight'],
    hasDetails && [t('State'), leaseState, 'tight'],
    [t('Time left'), leaseBars(leases, at), 'timer'],
    [t('TTL'), (lease) => (ttlMs(lease) ? duration(ttlMs(lease)) : none()), 'number.tight'],
    [t('Key count'), (lease) => count(lease.key_count ?? lease.keys?.length ?? 0), 'number.tight'],
    may() && [t('Actions'), (lease) => button(t('Revoke'), () => revoke(lease), { of: lease.id }), 'actions'],
  ]);
}

/** @param {Lease[]} leases */
export function endedTable(leases) {
  return table(leases, (lease) => [lease.id, lease.end?.at], [
    [t('Holder'), holderOrKey],
    [t('Resource'), resources],
    [t('Lease'), (lease) => leaseLink(lease.id), 'tight'],
    [t('State'), leaseState, 'tight'],
    [t('Cause'), (lease) => lease.end && cause(lease.end)],
    [t('Ended at'), (lease) => time(lease.end?.at), 'number.tight'],
  ]);
}
