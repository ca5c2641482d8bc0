// The map of a pool's slots, and its legend. The view's parameter `slot` selects a slot, and `worker` highlights the slots of a lease.
//
// The map shows only the part around the selection, so that its cells stay readable. If there are more parts, an overview shows them all.

import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { placeOf, placesOf, workerOf } from '../lib/slots.js';
import { View } from '../lib/url.js';
import { slotOverview } from './slot-overview.js';

/** @import { Pool, Slot, SlotState } from '../lib/model.js' */

const PART_ROWS = 8;

/** @returns {Record<SlotState, string>} */
export const slotStates = () => ({
  held: t('held'),
  stopping: t('stopping'),
  locked: t('locked'),
  reserved: t('reserved'),
  free: t('free'),
});

/** This view with another selection, and the same page of workers. @param {View} view @param {{slot?: ?string, worker?: ?string}} changes */
export const selecting = (view, changes) => view.with({ page: view.text('page'), ...changes });

/** The URL that selects the next of these places, or the first after the last. @param {View} view @param {Pool} pool @param {number[]} places */
export function selectingNext(view, pool, places) {
  const selected = placeOf(pool, view.text('slot'));
  return selecting(view, { slot: String(pool.slots[places.find((place) => place > selected) ?? places[0]].slot) });
}

/** Each state links to its next slot, which finds a single one in a large pool. @param {View} view @param {Pool} pool */
export function slotLegend(view, pool) {
  const entry = (/** @type {[string, string]} */ [state, name]) => {
    const places = placesOf(pool).byState.get(/** @type {SlotState} */ (state)) ?? [];
    const content = [h(`span.slot.${state}`), name, h('span.count', {}, count(places.length))];
    if (places.length === 0) return h('li.muted', {}, content);
    return h('li', {}, h('a', { href: selectingNext(view, pool, places), title: t('Select the next one') }, content));
  };
  return h('ul.legend', { 'aria-label': t('Legend') }, Object.entries(slotStates()).map(entry));
}

/** @param {View} view @param {Pool} pool */
export function slotMap(view, pool) {
  const isNarrow = matchMedia('(max-width: 860px)').matches;
  const columns = isNarrow ? 8 : 16;
  const length = columns * PART_ROWS;
  const highlighted = placesOf(pool).byLease.get(view.text('worker'));
  const selected = placeOf(pool, view.text('slot'));
  const start = Math.floor((selected < 0 ? (highlighted?.[0] ?? 0) : selected) / length) * length;
  const part = pool.slots.slice(start, start + length);

  // The browser's history does not get an entry for each step.
  const select = (/** @type {number} */ place) => {
    const slot = pool.slots[Math.max(0, Math.min(place, pool.slots.length - 1))];
    location.replace(selecting(view, { slot: String(slot.slot) }));
  };
  const selectAndScroll = (/** @type {number} */ place) => {
    const before = location.hash;
    select(place);
    if (location.hash !== before) addEventListener('hashchange', scrollToSelection, { once: true });
  };
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    const step = stepOf(event.key, columns, length);
    if (step === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    // The last key may not have been drawn yet.
    const from = placeOf(pool, new View(location.hash).text('slot'));
    selectAndScroll(from < 0 && Number.isFinite(step) ? start : from + step);
  };
  const cell = (/** @type {Slot} */ slot, /** @type {number} */ index) => {
    const worker = workerOf(pool, slot);
    const label = [slot.slot, slotStates()[slot.state], shown(worker?.holder ?? slot.reserved_for ?? '')].filter((one) => one !== '');
    const classes = [slot.state, worker?.colour, worker?.lease === view.text('worker') && 'highlighted'].filter(Boolean);
    const attributes = { id: `slot-${slot.slot}`, role: 'option', 'aria-selected': String(start + index === selected) };
    return h(
      `div.slot.${classes.join('.')}`,
      { ...attributes, title: label.join(' · '), 'aria-label': label.join(' · '), onclick: () => selectAndScroll(start + index) },
      slot.slot,
    );
  };
  const active = selected >= 0 && `slot-${pool.slots[selected].slot}`;
  const list = { role: 'listbox', tabindex: 0, 'aria-label': t('Slots'), 'aria-activedescendant': active, onkeydown };
  return h(
    highlighted ? 'div.slot-map.dimmed' : 'div.slot-map',
    {},
    pool.slots.length > length && [
      slotOverview(pool, { start, length, aspect: isNarrow ? 1 : 4, highlighted }, select),
      partPager(view, pool, start, length),
    ],
    h('div.slots', { ...list, 'data-key': 'slots', 'data-columns': columns }, part.map(cell)),
  );
}

/** The details are below the map, and can be off the screen. If both do not fit, the slot stays visible. */
function scrollToSelection() {
  for (const selector of ['.selection', '.slot[aria-selected=true]'])
    document.querySelector(selector)?.scrollIntoView({ block: 'nearest' });
}

/** How far a key moves the selection. @param {string} key @param {number} columns @param {number} length @returns {number | undefined} */
function stepOf(key, columns, length) {
  const arrows = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns };
  return { ...arrows, PageUp: -length, PageDown: length, Home: -Infinity, End: Infinity, Enter: 0, ' ': 0 }[key];
}

/** @param {View} view @param {Pool} pool @param {number} start @param {number} length */
function partPager(view, { slots }, start, length) {
  const link = (/** @type {Slot | undefined} */ first, /** @type {string} */ text) =>
    first ? h('a', { href: selecting(view, { slot: String(first.slot) }) }, text) : h('span.muted', {}, text);
  const last = slots[Math.min(start + length, slots.length) - 1];
  return h(
    'div.inline',
    {},
    h('span.grow.muted', {}, t('Slots {first} to {last}', { first: slots[start].slot, last: last.slot })),
    link(slots[start - length], t('Previous')),
    link(slots[start + length], t('Next')),
  );
}
