// Keeps the data of the current view up to date. A view calls `read` while it is drawn. What it no longer reads is dropped.
//
// No connection stays open, because browsers allow only six for all tabs together. Instead, the console often asks the agent whether
// something has changed, which costs the cluster nothing, and reads the data again only then.

import { Refusal, get } from './api.js';

const TICK_MS = 70;
const HIDDEN_TICK_MS = 1000;
const RETRY_MS = 1000;

/** Reads may keep the agent waiting for the cluster for this share of the time, with a reserve for bursts. */
const SHARE = 0.03;
const CREDIT_MAX_MS = 100;
/** A change waits at most this long for credit. */
const DEBT_TIME_MAX_MS = 10_000;

/**
 * @typedef {object} Options
 * @property {string} [watch] The route that reports changes of the data.
 * @property {number} [every] The data is also read again after this many milliseconds.
 * @property {number} [share] Replaces the usual share of the time.
 * @property {boolean} [isCheap] The duration of the read says nothing about its cost.
 * @property {boolean} [isLater] The first read waits as long as the others.
 */

/** @template T */
export class Live {
  /** @type {T | undefined} */
  data;
  /** @type {Refusal | undefined} */
  error;
  headers = new Headers();
  /** When the data arrived, as `performance.now()`. */
  at = 0;
  /** A view sets this to `data` if it learns of a change. @type {T | null} */
  outdated = null;
  isDue;
  isClosed = false;
  #route;
  #options;
  /** @type {unknown} */
  #version;
  #triedAt = performance.now();
  #credit = CREDIT_MAX_MS;

  /** @param {string} route @param {Options} options */
  constructor(route, options) {
    this.#route = route;
    this.#options = options;
    this.isDue = !options.isLater;
    this.#run();
  }

  async #run() {
    const { watch, every = 10_000, share = SHARE } = this.#options;
    while (!this.isClosed) {
      const version = watch ? await versionOf(watch) : null;
      const pause = performance.now() - this.#triedAt;
      const credit = Math.min(CREDIT_MAX_MS, this.#credit + pause * share);
      const isChanged = (this.data === this.outdated || (version !== this.#version && this.#version !== undefined)) && credit > 0;
      // Without reports of changes, the data is read more often. These reads leave credit for changes.
      const isOld = pause > (watch && version === null ? Math.min(every, RETRY_MS) : every) && credit > CREDIT_MAX_MS / 2;
      if (this.isDue || (this.error?.isTransient ? pause > RETRY_MS : isChanged || isOld)) {
        [this.isDue, this.#version] = [false, version];
        this.#credit = Math.max(-share * DEBT_TIME_MAX_MS, credit - (await this.#read()));
        this.#triedAt = performance.now();
      }
      await new Promise((resolve) => setTimeout(resolve, document.hidden ? HIDDEN_TICK_MS : TICK_MS));
    }
  }

  /** Returns the cost in milliseconds. */
  async #read() {
    try {
      const { data, headers } = await get(this.#route);
      [this.data, this.headers, this.error, this.at] = [data, headers, undefined, performance.now()];
      return this.#options.isCheap ? 0 : Number(headers.get('Server-Timing')?.split('dur=')[1] ?? 0);
    } catch (error) {
      this.error = error instanceof Refusal ? error : new Refusal(502, String(error));
      if (!this.error.isTransient) this.data = undefined;
      return 0;
    } finally {
      if (!this.isClosed) listeners.forEach((listener) => listener());
    }
  }
}

/** @type {Map<string, Live<any>>} */
const all = new Map();
/** @type {Set<string>} */
const used = new Set();
/** @type {Map<string, Promise<unknown>>} */
const versions = new Map();
/** Called after each read. @type {(() => void)[]} */
export const listeners = [];

/** Reads with the same watch share its requests. `null` if the agent cannot watch. @param {string} route */
function versionOf(route) {
  let version = versions.get(route);
  if (!version) {
    const forget = (/** @type {number} */ delay) => setTimeout(() => versions.delete(route), delay);
    version = get(route).then(
      ({ data }) => (forget(TICK_MS - 10), data.version),
      () => (forget(3 * RETRY_MS), null),
    );
    versions.set(route, version);
  }
  return version;
}

/** @template T @param {string} route @param {Options} [options] @returns {Live<T>} */
export function read(route, options = {}) {
  const live = all.get(route) ?? new Live(route, options);
  all.set(route, live);
  used.add(route);
  return live;
}

/** Draws a view, and stops the reads that it has not asked for. @param {() => void} draw */
export function track(draw) {
  used.clear();
  draw();
  for (const [route, live] of all) {
    live.isClosed = !used.has(route);
    if (live.isClosed) all.delete(route);
  }
}

/** Reads everything again, for example after an action. */
export function refresh() {
  all.forEach((live) => (live.isDue = true));
}

/** The oldest data that the view still shows, although it cannot be read now. */
export function oldestFailed() {
  const failed = [...all.values()].filter((live) => live.error && live.data !== undefined);
  return failed.sort((one, other) => one.at - other.at).at(0);
}
