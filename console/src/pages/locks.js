// The locks that are held, and one lock with its queue and its recent holders.

import { ageMs, conflictAsChange, send } from '../lib/api.js';
import { operand, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, SCAN, isEtcd, keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { confirm } from '../ui/dialog.js';
import { cause, holderOrKey, leaseBars, leaseName } from '../ui/leases.js';
import { badge, button, data, empty, filter, leaseLink, link, none, panel, time } from '../ui/parts.js';
import { list, table } from '../ui/table.js';

/** @import { Text } from '../lib/bytes.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Held, Lease, Lock } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @import { Page } from '../ui/parts.js' */

/** @param {Text} name @param {Text} holder @param {number} token The agent refuses if another holder has the lock by then. */
function breakLock(name, holder, token) {
  const title = t('Break {name}?', { name: shown(name) });
  const text = t('{holder} (token {token}) loses the lock, and the next in the queue gets it.', { holder: shown(holder), token });
  const words = { title, text, verb: t('Break'), done: t('The lock was broken.'), hasReason: true };
  confirm(words, (reason) => send('DELETE', url('lock', { name, token }), { json: { reason } }).catch(conflictAsChange));
}

/** @param {string} since */
const heldFor = (since) => duration(Math.max(1, Math.round(ageMs(since) / 1000)) * 1000);

/** @param {Lock} [lock] */
const lockAge = (lock) => (lock?.since ? `${lock.or_earlier ? '≥ ' : ''}${heldFor(lock.since)}` : none());

export function consulLocksNote() {
  const target = { href: href('sessions', { tab: 'consul' }) };
  return may('read') && !isEtcd() && h('p.note', {}, h('a', target, t('Consul’s locks are listed only with their sessions.')));
}

/** @param {Lock[]} rows */
export function lockTable(rows) {
  const action = (/** @type {Lock} */ { name, holder, lease, token }) =>
    button(t('Break'), () => breakLock(name, holder ?? lease, token), { of: shown(name) });
  return table(rows, (lock) => lock.name, [
    [t('Lock'), ({ name }) => link('lock', { name }, name)],
    [t('Holder'), (lock) => [data(lock.holder), lock.holders > 1 && h('span.muted', {}, ` +${lock.holders - 1}`)]],
    [t('Held for'), lockAge, 'number.tight'],
    [t('Lease'), (lock) => leaseLink(lock.lease), 'tight'],
    [t('Token'), (lock) => lock.token, 'number.tight'],
    [t('Waiting'), (lock) => (lock.waiting ? badge('info', count(lock.waiting)) : none()), 'number.tight'],
    may() && [t('Actions'), action, 'actions'],
  ]);
}

/** @param {View} view @returns {Page} */
export function locks(view) {
  const [prefix, contains] = [view.bytes('prefix'), view.text('contains')];
  /** @type {Live<Lock[]>} */
  const live = read(url('locks', { prefix, contains, dates: true, limit: ROWS, page: view.text('page') }), {
    ...keys(prefix),
    ...(contains && SCAN),
  });
  const ifEmpty =
    prefix || contains ? empty(t('No lock matches.')) : empty(t('No lock is held.'), 'tenure lock run locks/demo -- sleep 60');
  return {
    title: t('Locks'),
    command: 'tenure lock ls',
    body: [
      panel(null, h('div.toolbar', {}, filter(view, 'contains', t('Name contains…'))), list(live, view, ifEmpty, lockTable)),
      consulLocksNote(),
    ],
  };
}

/** @param {View} view @returns {Page} */
export function lock(view) {
  const name = view.bytes('name');
  /** @type {Live<Lease[]>} */
  const queue = read(url('lock', { name, limit: ROWS, page: view.text('page') }), keys(name));
  /** @type {Live<Held[]>} */
  const history = read(url('lock/history', { name }), { ...keys(name), every: 60_000 });
  const free = empty(t('Nobody holds this lock.'));
  return {
    title: shown(name),
    above: [t('Locks'), href('locks')],
    command: `tenure lock who ${operand(name)}`,
    body: [
      panel(
        t('Holder and queue'),
        list(queue, view, free, (rows) => queueTable(name, rows, queue.at, history.data ?? [])),
      ),
      panel(t('Recent holders'), list(history, null, empty(t('The history has no earlier holder.')), holders)),
    ],
  };
}

/** @param {Text} name @param {Lease[]} leases @param {number} at @param {Held[]} history */
function queueTable(name, leases, at, history) {
  const claim = (/** @type {Lease} */ lease) => lease.claims?.find((one) => shown(one.resource) === shown(name)) ?? { token: 0, ahead: 0 };
  const action = (/** @type {Lease} */ lease) =>
    !claim(lease).ahead && button(t('Break'), () => breakLock(name, leaseName(lease), claim(lease).token), { kind: 'danger' });
  const held = (/** @type {Lease} */ lease) => {
    const turn = history.find((one) => one.token === claim(lease).token);
    if (turn?.from) return heldFor(turn.from);
    if (!turn || isEtcd()) return none();
    // After a compaction, only the list of locks has a time.
    /** @type {Live<Lock[]>} */
    const listed = read(url('locks', { prefix: name, dates: true, limit: ROWS }), keys(name));
    return lockAge(listed.data?.find((one) => shown(one.name) === shown(name) && one.token === turn.token));
  };
  return table(leases, (lease) => [lease.id, claim(lease).token], [
    [t('Place'), (lease) => (claim(lease).ahead ? (claim(lease).ahead ?? 0) + 1 : badge('good', t('holds'))), 'tight'],
    [t('Holder'), holderOrKey],
    [t('Held for'), held, 'number.tight'],
    [t('Lease'), (lease) => leaseLink(lease.id), 'tight'],
    [t('Time left'), leaseBars(leases, at), 'timer'],
    [t('Token'), (lease) => claim(lease).token, 'number.tight'],
    may() && [t('Actions'), action, 'actions'],
  ]);
}

/** @param {Held} turn */
function outcome({ until_revision, end, broken }) {
  if (broken) return [t('broken'), broken.reason && [': ', h('q', {}, data(broken.reason))], broken.by && [' – ', data(broken.by)]];
  return end ? cause(end) : until_revision === null ? t('holds it now') : t('released');
}

/** @param {Held[]} all */
function holders(all) {
  const entry = (/** @type {Held} */ turn) => {
    const { token, lease, holder, from, until, end } = turn;
    const took = from && until && t('held for {time}', { time: duration(Math.max(0, Date.parse(until) - Date.parse(from))) });
    const details = [outcome(turn), until ? time(until) : from && time(from), took].map((part) => part && [' · ', part]);
    return h(
      end?.cause === 'not_renewed' ? 'li.marked' : 'li',
      { 'data-key': `${token} ${lease}` },
      h('span.muted', {}, t('token {token}', { token })),
      h('span', {}, link('lease', { id: lease }, holder || lease), h('span.muted', {}, details)),
    );
  };
  return h('ol.timeline', {}, all.map(entry));
}
