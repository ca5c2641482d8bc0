// The pools, and one pool with its slots and workers.

import { operand, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, isEtcd, keys } from '../lib/reads.js';
import { placeOf, placesOf, workerOf, workersOf } from '../lib/slots.js';
import { href, path, url } from '../lib/url.js';
import { badge, data, dotted, empty, facts, filter, leaseLink, link, none, panel } from '../ui/parts.js';
import { selecting, selectingNext, slotLegend, slotMap, slotStates } from '../ui/slot-map.js';
import { list, loaded, pager, table } from '../ui/table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Lease, Pool, PoolSummary, PoolWorker, Slot } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @import { Page, Tone } from '../ui/parts.js' */

/** With the name of a real pool, this command would take slots from its workers. */
const SAMPLE = 'tenure pool run example --slots 4 -- sleep 600';

/** A pool that has never had a worker also counts as one for IDs. @param {PoolSummary} pool */
const purpose = (pool) => pool.is_for_ids && pool.worker_count > 0 && badge('plain', t('worker IDs'));

/** Free IDs are no problem. @param {PoolSummary} pool */
function freeSlots({ slot_count, held_count, reserved_count, is_for_ids }) {
  const free = slot_count - held_count - reserved_count;
  return free === 0 ? none() : is_for_ids ? count(free) : badge('bad', count(free));
}

/** @param {PoolSummary} pool */
const reservedSlots = (pool) => (pool.reserved_count ? badge(pool.is_for_ids ? 'plain' : 'warn', count(pool.reserved_count)) : none());

/** @param {PoolSummary} pool */
const returnDelay = (pool) => (pool.return_delay_ms ? duration(pool.return_delay_ms) : none());

/** @param {PoolSummary[]} rows */
function poolTable(rows) {
  return table(rows, (one) => one.name, [
    [t('Pool'), (one) => h('div.inline', {}, link('pool', { name: one.name }, one.name), purpose(one))],
    [t('Slots'), (one) => count(one.slot_count), 'number.tight'],
    [t('Free'), freeSlots, 'number.tight'],
    [t('Reserved'), reservedSlots, 'number.tight'],
    [t('Workers'), (one) => count(one.worker_count), 'number.tight'],
    [t('Return delay'), returnDelay, 'number.tight'],
  ]);
}

/** @param {View} view @returns {Page} */
export function pools(view) {
  /** @type {Live<PoolSummary[]>} */
  const live = read(url('pools', { limit: ROWS, page: view.text('page') }), { ...keys('/pools/'), every: 60_000 });
  const ifEmpty = isEtcd()
    ? empty(t('This needs Tenure. The cluster runs etcd, or an older version.'))
    : empty(t('There is no pool. A pool shares numbered slots, such as partitions, among workers.'), SAMPLE);
  return { title: t('Pools'), command: 'tenure pool ls', body: panel(null, list(live, view, ifEmpty, poolTable)) };
}

/** @param {View} view @returns {Page} */
export function pool(view) {
  const name = view.text('name');
  /** @type {Live<Pool>} */
  const live = read(path`pools/${name}`, { ...keys(`/pools/${name}/`), every: 60_000 });
  const found = live.data;
  return {
    title: shown(name),
    above: [t('Pools'), href('pools')],
    status: found && purpose(found),
    command: `tenure pool show ${operand(name)}`,
    body: found
      ? [summaryPanel(found), slotPanel(view, found), workerPanel(view, found)]
      : panel(null, live.error?.status === 404 ? empty(t('There is no such pool.')) : loaded(live, () => null)),
  };
}

/** @param {Pool} pool */
function summaryPanel(pool) {
  return panel(
    null,
    facts([
      [t('Slots'), count(pool.slot_count)],
      [t('Free'), freeSlots(pool)],
      [t('Reserved'), reservedSlots(pool)],
      [t('Workers'), count(pool.worker_count)],
      [t('Return delay'), returnDelay(pool)],
    ]),
  );
}

/** @param {View} view @param {Pool} pool */
function slotPanel(view, pool) {
  const slot = pool.slots[placeOf(pool, view.text('slot'))];
  const worker = workersOf(pool).get(view.text('worker'));
  const hint = view.text('slot') ? t('The pool has no such slot.') : t('Select a slot with a click or with the arrow keys.');
  const goTo = filter(view, 'slot', t('Go to slot…'), (text) => text.trim());
  return panel(
    null,
    h('div.toolbar', { id: 'slots' }, slotLegend(view, pool), goTo),
    slotMap(view, pool),
    h('div.selection', { 'aria-live': 'polite' }, slot ? slotDetails(view, pool, slot) : h('p.note', {}, hint)),
    worker && highlightNote(view, pool, worker),
  );
}

/** A worker's slots can be in many parts of the map. @param {View} view @param {Pool} pool @param {PoolWorker} worker */
function highlightNote(view, pool, { lease, holder, name }) {
  const places = placesOf(pool).byLease.get(lease);
  const parts = dotted(
    data(name || holder || lease),
    places ? h('a', { href: selectingNext(view, pool, places) }, t('Its next slot')) : t('It holds no slot.'),
    h('a', { href: selecting(view, { worker: null }) }, t('Show all')),
  );
  return h('p.note.selection', {}, t('Selected worker:'), ' ', parts);
}

/** @param {View} view @param {Pool} pool @param {Slot} slot */
function slotDetails(view, pool, slot) {
  const lock = `/pools/${pool.name}/slots/${slot.slot}`;
  const worker = workerOf(pool, slot);
  const note = slotNote(pool, slot);
  return [
    facts([
      [t('Slot'), slot.slot],
      [t('State'), slotStates()[slot.state]],
      [t('Holder'), worker ? workerLink(view, pool, worker, String(slot.slot)) : slot.lease && otherHolder(lock, slot.lease)],
      [t('Name'), worker?.name && data(worker.name)],
      [t('Address'), worker?.address && data(worker.address)],
      [t('Waits for'), slot.reserved_for && data(slot.reserved_for)],
      [t('Token'), slot.token],
      [t('Lease'), slot.lease && leaseLink(slot.lease)],
      [t('Lock'), link('lock', { name: lock }, lock)],
    ]),
    note && h('p.note', {}, note),
  ];
}

/** The pool names only the holders that are workers. @param {string} lock @param {string} lease */
function otherHolder(lock, lease) {
  /** @type {Live<Lease[]>} */
  const queue = read(url('lock', { name: lock, limit: 1 }), keys(lock));
  return data(queue.data?.find(({ id }) => id === lease)?.holder);
}

/** @param {Pool} pool @param {Slot} slot */
function slotNote(pool, { slot, state }) {
  if (slot >= pool.slot_count) return t('A resize has removed this slot, but its holder has not given it up yet.');
  if (state === 'stopping') return t('Its worker was told to give it up. If the work hangs, break the lock.');
  if (state === 'locked') return t('Its lock was taken directly, so no worker can get it.');
  if (state === 'reserved') return t('Its worker has left, and gets it back if it returns within the return delay.');
  return state === 'free' && pool.is_for_ids && t('Free slots are normal until a worker asks for a share of the pool.');
}

/** Highlights the worker's slots, or ends that. @param {View} view @param {Pool} pool @param {PoolWorker} worker @param {?string} slot */
function workerLink(view, pool, { lease, holder }, slot) {
  const isSelected = view.text('worker') === lease;
  // The table can be much longer than the screen.
  const onclick = () => isSelected || document.getElementById('slots')?.parentElement?.scrollIntoView({ block: 'nearest' });
  return h(
    'a.worker',
    { href: selecting(view, { worker: isSelected ? null : lease, slot }), 'aria-current': isSelected && 'true', onclick },
    h(`span.slot.held.${workersOf(pool).get(lease)?.colour}`),
    data(holder || lease),
  );
}

/** @param {PoolWorker} worker @returns {[Tone, string]} */
function workerState({ state }) {
  if (state === 'standby') return ['info', t('standby')];
  return state === 'draining' ? ['warn', t('draining')] : ['good', t('active')];
}

/** The agent sends all workers at once, so the page filters and divides them. @param {View} view @param {Pool} pool */
function workerPanel(view, pool) {
  const text = view.text('contains').trim().toLowerCase();
  const matching = pool.workers.filter((one) =>
    [one.holder, one.name, one.address, one.lease].some((part) => part?.toLowerCase().includes(text)),
  );
  const start = Math.max(0, parseInt(view.text('page')) || 0);
  const rows = matching.slice(start, start + ROWS);
  const ifEmpty = empty(pool.workers.length > 0 ? t('No worker matches.') : t('This pool has no worker.'));
  return panel(
    null,
    h('div.toolbar', {}, h('h2', {}, t('Workers')), filter(view, 'contains', t('Holder, name or address…'))),
    rows.length === 0
      ? ifEmpty
      : table(rows, (one) => one.lease, [
          [t('Holder'), (one) => workerLink(view, pool, one, null)],
          [t('Name'), (one) => data(one.name)],
          [t('Address'), (one) => data(one.address)],
          [t('State'), (one) => badge(...workerState(one)), 'tight'],
          [t('Slots'), (one) => count(one.slot_count), 'number.tight'],
          [t('Lease'), (one) => leaseLink(one.lease), 'tight'],
        ]),
    pager(view, start + ROWS < matching.length ? String(start + ROWS) : null),
  );
}
