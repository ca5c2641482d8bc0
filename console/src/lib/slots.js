// What the page of a pool derives from its slots and workers. A pool can have 65,536 slots, so the results are kept.

import { memo } from './memo.js';

/** @import { Pool, Slot } from './model.js' */

/** style.css has a class for each. Readers could not tell more colours apart. */
const COLOUR_COUNT = 10;

/** Each worker by its lease, with the class of its colour. */
export const workersOf = memo((/** @type {Pool} */ { workers }) => {
  const taken = new Set();
  return new Map(
    workers.map((worker) => {
      // The colour depends on the lease, so that it rarely changes when another worker leaves.
      let colour = parseInt(worker.lease.slice(-6), 16) % COLOUR_COUNT;
      while (taken.has(colour) && taken.size < COLOUR_COUNT) colour = (colour + 1) % COLOUR_COUNT;
      taken.add(colour);
      return [worker.lease, { ...worker, colour: `colour-${colour}` }];
    }),
  );
});

/** The worker that holds a slot. @param {Pool} pool @param {Slot} slot */
export const workerOf = (pool, { state, lease }) => (lease && state !== 'locked' ? workersOf(pool).get(lease) : undefined);

/**
 * The places of the slots in `pool.slots`, in ascending order. A place differs from the slot's number only for slots that a resize has
 * removed.
 */
export const placesOf = memo((/** @type {Pool} */ pool) => {
  const places = [...pool.slots.keys()];
  return {
    byState: Map.groupBy(places, (place) => pool.slots[place].state),
    byLease: Map.groupBy(places, (place) => workerOf(pool, pool.slots[place])?.lease),
    byColour: Map.groupBy(places, (place) => workerOf(pool, pool.slots[place])?.colour),
  };
});

/** -1 if the pool has no such slot. @param {Pool} pool @param {string} number As in a URL. */
export const placeOf = (pool, number) => (/^\d+$/.test(number) ? pool.slots.findIndex(({ slot }) => slot === Number(number)) : -1);
