// What the browser remembers for all tabs: the token, the language and the theme. If it blocks its storage, they last until a reload.

/** @type {Map<string, string | null>} */
const unsaved = new Map();

/** @param {string} name */
export function setting(name) {
  try {
    return unsaved.has(name) ? (unsaved.get(name) ?? null) : localStorage.getItem(`tenure.${name}`);
  } catch {
    return null;
  }
}

/** @param {string} name @param {string | null} value */
export function saveSetting(name, value) {
  try {
    if (value) localStorage.setItem(`tenure.${name}`, value);
    else localStorage.removeItem(`tenure.${name}`);
  } catch {
    unsaved.set(name, value);
  }
}
