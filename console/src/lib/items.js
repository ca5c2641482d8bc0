// The items of a configuration set. As in the agent, `log.level` is the item with this name, or `level` in the object `log`.

import { isObject, objectOf, stringify } from './json.js';
import { memo } from './memo.js';

/** @import { Json, JsonObject } from './json.js' */
/** @typedef {{path: string[], value: Json}} Leaf */
/** @typedef {{item: string, old: Json | undefined, now: Json | undefined}} Change */
/** @typedef {Map<string, Json | Tree>} Tree An object that is being built. */

/** The items by their dotted names. @type {(items: JsonObject) => Map<string, Leaf>} */
export const leaves = memo((items) => new Map(leavesBelow(items, []).map((leaf) => [leaf.path.join('.'), leaf])));

/** @param {JsonObject} items @param {string[]} above @returns {Leaf[]} */
function leavesBelow(items, above) {
  return Object.entries(items).flatMap(([name, value]) =>
    isObject(value) && Object.keys(value).length > 0 ? leavesBelow(value, [...above, name]) : [{ path: [...above, name], value }],
  );
}

/** @param {JsonObject} items @param {string} item */
export const valueOf = (items, item) => leaves(items).get(item)?.value;

/** @param {Json | undefined} one @param {Json | undefined} other */
const isSame = (one, other) => one === other || (one !== undefined && other !== undefined && stringify(one) === stringify(other));

/** Whether an item has this name, or is in the object with this name. @param {string} item @param {string} name */
export const isWithin = (item, name) => item === name || item.startsWith(`${name}.`);

/** The items that differ. @param {JsonObject} before @param {JsonObject} after @returns {Change[]} */
export function diff(before, after) {
  const names = [...new Set([...leaves(before).keys(), ...leaves(after).keys()])];
  const changed = names.filter((item) => !isSame(valueOf(before, item), valueOf(after, item))).sort();
  return changed.map((item) => ({ item, old: valueOf(before, item), now: valueOf(after, item) }));
}

/**
 * A copy of `items` in which the named items are as in `source`. Those that `source` lacks are removed.
 * @param {JsonObject} items @param {JsonObject} source @param {Iterable<string>} [names] By default, all items of `source`.
 */
export function adopt(items, source, names = leaves(source).keys()) {
  const all = new Map(leaves(items));
  for (const item of names) {
    const leaf = leaves(source).get(item);
    if (leaf) all.set(item, { path: (all.get(item) ?? leaf).path, value: leaf.value });
    else all.delete(item);
  }
  /** @type {Tree} */
  const result = new Map();
  all.forEach(({ path, value }) => insert(result, path, value));
  return built(result);
}

/** @param {Tree} tree @returns {JsonObject} */
const built = (tree) => objectOf([...tree].map(([name, value]) => [name, value instanceof Map ? built(value) : value]));

/** Whether the items that both have are in another order. @param {JsonObject} one @param {JsonObject} other */
export function isReordered(one, other) {
  const shared = [...leaves(one).keys()].filter((item) => leaves(other).has(item));
  return [...leaves(other).keys()].filter((item) => leaves(one).has(item)).some((item, place) => item !== shared[place]);
}

/**
 * Orders items that were merged from `base` and `top`, as the agent does. The names of both swap places until they are as in `top`. A
 * name that only `top` has stays before the next of them.
 * @param {JsonObject} items @param {JsonObject} base @param {JsonObject} top @returns {JsonObject}
 */
export function arrange(items, base, top) {
  /** @type {string[][]} */
  const runs = [[]];
  for (const name of Object.keys(top)) {
    runs[runs.length - 1].push(name);
    if (Object.hasOwn(base, name)) runs.push([]);
  }
  let next = 0;
  const placed = Object.keys(base).flatMap((name) => (Object.hasOwn(top, name) ? runs[next++] : [name]));
  const names = [...new Set([...placed, ...runs[next], ...Object.keys(items)])].filter((name) => Object.hasOwn(items, name));
  const inner = (/** @type {string} */ name) => {
    const [value, below, above] = [items[name], base[name], top[name]];
    return isObject(value) && isObject(above) ? arrange(value, isObject(below) ? below : {}, above) : value;
  };
  return objectOf(names.map((name) => [name, inner(name)]));
}

/**
 * Adds the items of a file. An empty section, such as `db:` in YAML, gives way to the items that the other side has in it.
 * @param {JsonObject} items @param {JsonObject} file
 */
export function overlay(items, file) {
  const filled = (/** @type {JsonObject} */ one, /** @type {JsonObject} */ other) => {
    const sections = new Set([...leaves(other).values()].flatMap(({ path }) => path.map((_, depth) => path.slice(0, depth).join('.'))));
    const empty = [...leaves(one)].filter(([item, { value }]) => (value === null || isObject(value)) && sections.has(item));
    return adopt(one, {}, new Map(empty).keys());
  };
  return adopt(filled(items, file), filled(file, items));
}

/**
 * If a name is needed both for a value and for an object, the items of the object get dotted names.
 * @param {Tree} items @param {string[]} path @param {Json} value
 */
function insert(items, [name, ...rest], value) {
  if (!items.has(name)) items.set(name, new Map());
  const old = items.get(name);
  if (rest.length === 0) {
    items.set(name, isObject(value) ? new Map() : value);
    if (old instanceof Map) leavesBelow(built(old), [name]).forEach((leaf) => insert(items, [leaf.path.join('.')], leaf.value));
  } else if (old instanceof Map) insert(old, rest, value);
  else insert(items, [[name, ...rest].join('.')], value);
}

/**
 * Applies the changes from `base` to `mine` to `theirs`. `conflicts` are the items that both have changed in different ways.
 * @param {JsonObject} base @param {JsonObject} mine @param {JsonObject} theirs
 */
export function merge(base, mine, theirs) {
  const changes = diff(base, mine);
  const conflicts = changes.filter(({ item, old, now }) => ![old, now].some((value) => isSame(value, valueOf(theirs, item))));
  const names = changes.map(({ item }) => item);
  return { items: adopt(theirs, mine, names), conflicts: conflicts.map(({ item }) => item) };
}
