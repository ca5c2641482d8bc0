// A small picture of all slots of a large pool. It has a few paths instead of an element for each slot.

import { h } from '../lib/dom.js';
import { memo } from '../lib/memo.js';
import { placesOf } from '../lib/slots.js';

/** @import { Pool } from '../lib/model.js' */

/** With more columns, the lines between them would hide the slots. */
const RULED_COLUMNS_MAX = 128;

/** The paths of these places, by the number of columns. @type {(places: number[]) => Map<number, string>} */
const pathsOf = memo(() => new Map());

/** A rectangle for each run of neighbours in a row. @param {number[]} places In ascending order. @param {number} columns */
function rectangles(places, columns) {
  const parts = [];
  let length = 0;
  for (const [index, place] of places.entries()) {
    length++;
    if (places[index + 1] === place + 1 && (place + 1) % columns !== 0) continue;
    parts.push(`M${(place % columns) + 1} ${Math.floor(place / columns)}v1h-${length}v-1z`);
    length = 0;
  }
  return parts.join('');
}

/**
 * Screen readers skip it, because the keyboard reaches the same slots in the map.
 * @param {Pool} pool
 * @param {{start: number, length: number, aspect: number, highlighted?: number[]}} shown The part that the map shows, whose length is a
 *   power of two. `aspect` is the least ratio of the picture's width to its height.
 * @param {(place: number) => void} select
 */
export function slotOverview(pool, { start, length, aspect, highlighted }, select) {
  const { byState, byColour } = placesOf(pool);
  // With a power of two, the part that the map shows is a rectangle.
  const columns = 2 ** Math.ceil(Math.log2(Math.sqrt(pool.slots.length * aspect)));
  const rows = Math.ceil(pool.slots.length / columns);
  const area = (/** @type {string} */ kind, /** @type {number[] | undefined} */ places) => {
    if (!places) return null;
    const paths = pathsOf(places);
    if (!paths.has(columns)) paths.set(columns, rectangles(places, columns));
    return h(`path.${kind}`, { d: paths.get(columns) });
  };
  const onclick = (/** @type {MouseEvent} */ { currentTarget, clientX, clientY }) => {
    const { left, top, width } = /** @type {Element} */ (currentTarget).getBoundingClientRect();
    const [column, row] = [clientX - left, clientY - top].map((pixels) => Math.floor((pixels / width) * columns));
    select(row * columns + column);
  };
  const rules = () => Array.from({ length: columns }, (_, line) => `M${line} 0V${rows}${line < rows ? `M0 ${line}H${columns}` : ''}`);
  const viewBox = `0 0 ${columns} ${rows}`;
  const [width, top] = [Math.min(length, columns), Math.floor(start / columns)];
  return h(
    'div.slot-overview',
    { 'aria-hidden': 'true', onclick },
    h(
      'svg',
      { viewBox },
      h('pattern', { id: 'hatch', width: 1, height: 1, patternUnits: 'userSpaceOnUse' }, h('path', { d: 'M0 1L1 0M0 .5L.5 0M.5 1L1 .5' })),
      area('free', byState.get('free')),
      [...byColour].map(([colour, places]) => colour && area(colour, places)),
      area('locked', byState.get('locked')),
      area('hatched', byState.get('stopping')),
      area('hatched', byState.get('reserved')),
      columns <= RULED_COLUMNS_MAX && h('path.rules', { d: rules().join('') }),
      area('highlighted', highlighted),
    ),
    // The frame moves with the selection. In a layer of its own, it does not make the browser paint all slots again.
    h('svg', { viewBox }, h('path.part', { d: `M${start % columns} ${top}h${width}v${Math.min(length / width, rows - top)}h-${width}z` })),
  );
}
