// JSON that keeps the digits of its numbers, and the order of its names. JavaScript would round 64-bit integers, turn 1.0 into 1, and
// move names such as "404" to the front.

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

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"(?:\s*:)?|-?\d[\d.eE+-]*/g;

/** No data contains this text, because it differs each time the page loads. */
const MARK = crypto.getRandomValues(new Uint32Array(4)).join('-');

/** @param {string} text @returns {any} */
export function parse(text) {
  const plain = JSON.parse(text);
  const marked = text.replace(STRING_OR_NUMBER, (token) => {
    if (token[0] === '"') return /^"\d+"\s*:$/.test(token) ? `"${MARK}${token.slice(1)}` : token;
    return String(Number(token)) === token ? token : `"${MARK}${token}"`;
  });
  if (marked === text) return plain;
  return JSON.parse(marked, (_, value) => {
    if (typeof value === 'string' && value.startsWith(MARK)) return new Exact(value.slice(MARK.length));
    if (!isObject(value) || !Object.keys(value).some((name) => name.startsWith(MARK))) return value;
    return objectOf(Object.entries(value).map(([name, one]) => [name.replace(MARK, ''), one]));
  });
}

/** Like `Object.fromEntries`, but names that are numbers keep their place. @param {[string, Json][]} entries @returns {JsonObject} */
export function objectOf(entries) {
  const [object, names] = [Object.fromEntries(entries), entries.map(([name]) => name)];
  return names.some((name) => /^\d+$/.test(name)) ? new Proxy(object, { ownKeys: () => [...new Set(names)] }) : object;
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

/** `undefined` if the text is not JSON. @param {string} text @returns {Json | undefined} */
export function tryParse(text) {
  try {
    return parse(text);
  } catch {
    return undefined;
  }
}
