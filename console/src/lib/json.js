// JSON that keeps the digits of its numbers. JavaScript would round 64-bit integers, and turn 1.0 into 1.

import { memo } from './memo.js';

/** A number that JavaScript would write differently. */
export class Exact {
  /** @param {string} digits */
  constructor(digits) {
    this.digits = digits;
  }
}

/** @typedef {null | boolean | number | string | Exact | JsonList | JsonObject} Json */
/** @typedef {Array<Json>} JsonList */
/** @typedef {{[name: string]: Json}} JsonObject */

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** No data contains this text, because it differs each time the page loads. */
const MARK = crypto.getRandomValues(new Uint32Array(4)).join('-');

/** @param {string} text @returns {any} */
export function parse(text) {
  const plain = JSON.parse(text);
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    token[0] === '"' || String(Number(token)) === token ? token : `"${MARK}${token}"`,
  );
  if (marked === text) return plain;
  return JSON.parse(marked, (_, value) =>
    typeof value === 'string' && value.startsWith(MARK) ? new Exact(value.slice(MARK.length)) : value,
  );
}

/** @param {unknown} value @param {number} [indent] */
export function stringify(value, indent = 0) {
  const marked = JSON.stringify(value, (_, one) => (one instanceof Exact ? MARK + one.digits : one), indent);
  return marked.replace(new RegExp(`"${MARK}([^"]*)"`, 'g'), '$1');
}

/** @param {Json} value @returns {value is JsonObject} */
export function isObject(value) {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Exact);
}

/** The items of a set by their dotted names. @type {(items: JsonObject) => Map<string, Json>} */
export const leaves = memo((items) => new Map(leavesBelow(items, '')));

/** @param {JsonObject} items @param {string} prefix @returns {[string, Json][]} */
function leavesBelow(items, prefix) {
  return Object.entries(items).flatMap(([name, value]) =>
    isObject(value) && Object.keys(value).length > 0
      ? leavesBelow(value, `${prefix}${name}.`)
      : [/** @type {[string, Json]} */ ([prefix + name, value])],
  );
}

/** The items that differ, with their values as JSON. @param {JsonObject} before @param {JsonObject} after */
export function diff(before, after) {
  const [old, now] = [leaves(before), leaves(after)];
  const text = (/** @type {Json | undefined} */ value) => (value === undefined ? undefined : stringify(value));
  const names = [...new Set([...old.keys(), ...now.keys()])].filter((item) => old.get(item) !== now.get(item)).sort();
  return names.map((item) => ({ item, old: text(old.get(item)), now: text(now.get(item)) })).filter((change) => change.old !== change.now);
}
