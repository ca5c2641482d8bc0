// A view is drawn much more often than its data changes, so results that take long are kept.

/**
 * Calls `compute` once for each object. Neither the object nor the result may be changed.
 * @template {object} K
 * @template V
 * @param {(key: K) => V} compute
 * @returns {(key: K) => V}
 */
export function memo(compute) {
  /** @type {WeakMap<K, V>} */
  const results = new WeakMap();
  return (key) => {
    if (!results.has(key)) results.set(key, compute(key));
    return /** @type {V} */ (results.get(key));
  };
}
