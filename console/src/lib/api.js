// Requests to the agent, with its token.

import { parse, stringify } from './json.js';
import { saveSetting, setting } from './settings.js';

/** The agent answers sooner, even if the cluster does not. */
const TIME_MAX_MS = 20_000;

export class Refusal extends Error {
  /**
   * @param {number} status 0 if the agent has not answered. @param {string} message
   * @param {{reason?: string, field?: string, line?: number}} [facts]
   */
  constructor(status, message, { reason, field, line } = {}) {
    super(message);
    this.status = status;
    this.reason = reason;
    this.field = field;
    this.line = line;
  }

  /** Whether the same request may succeed later. */
  get isTransient() {
    return [0, 429, 502, 503, 504].includes(this.status);
  }
}

/** @param {string | null} token */
export const setToken = (token) => saveSetting('token', token);

export const token = () => setting('token');

/**
 * @typedef {object} Options
 * @property {unknown} [json]
 * @property {BodyInit} [body]
 * @property {string | number | null} [revision] The change is refused unless the data still has this revision or ETag. 0: it must not exist.
 * @property {boolean} [isLong] The response may take any time.
 */

/** @param {string} method @param {string} route The part after `/api/v1/`. @param {Options} [options] */
export async function send(method, route, { json, body, revision, isLong } = {}) {
  const headers = new Headers({ 'Tenure-Token': (token() ?? '').replace(/[^!-~]/g, '?') });
  if (revision !== undefined && revision !== null) headers.set('If-Match', String(revision));
  const signal = isLong ? null : AbortSignal.timeout(TIME_MAX_MS);
  // The path is relative, so that a proxy can serve the agent below a prefix.
  const request = fetch(`../api/v1/${route}`, { method, headers, signal, body: json === undefined ? body : stringify(json) });
  const response = await request.catch(unanswered);
  if (response.ok) return response;
  const problem = await response.json().catch(() => ({}));
  throw new Refusal(response.status, problem.error ?? `HTTP ${response.status}`, problem);
}

/** How far the agent's clock is ahead of the browser's. */
let clockOffsetMs = 0;

/** The time since a date of the cluster, even if the browser's clock is wrong. @param {string} date */
export const ageMs = (date) => Math.max(0, Date.now() + clockOffsetMs - Date.parse(date));

/** @param {string} route @returns {Promise<{data: any, headers: Headers}>} */
export async function get(route) {
  const response = await send('GET', route);
  // The header has whole seconds.
  const offsetMs = Date.parse(response.headers.get('Date') ?? '') + 500 - Date.now();
  if (Math.abs(offsetMs - clockOffsetMs) > 2000) clockOffsetMs = offsetMs;
  return { data: parse(await response.text().catch(unanswered)), headers: response.headers };
}

/** For an action that has a conflict only if its target has changed. @param {Refusal} refusal @returns {never} */
export function conflictAsChange(refusal) {
  throw refusal.status === 409 ? new Refusal(412, refusal.message) : refusal;
}

/** `null` if there is no such thing. @param {string} route */
export const find = (route) => get(route).catch((error) => (error.status === 404 ? null : Promise.reject(error)));

/** @returns {never} */
export function unanswered() {
  throw new Refusal(0, 'no answer');
}
