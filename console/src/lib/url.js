// The URLs of views and of the agent's routes. A view is `#/PAGE?PARAMETERS`, so its URL can be shared.

import { decode, encode } from './bytes.js';

/** @import { Text } from './bytes.js' */
/** @typedef {Record<string, Text | number | boolean | null | undefined>} Parameters */

/** Empty parameters are left out. @param {string} path @param {Parameters} [parameters] */
export function url(path, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) => {
    if (value === true) return [name];
    return value ? [`${name}=${encode(typeof value === 'number' ? String(value) : value)}`] : [];
  });
  return pairs.length > 0 ? `${path}?${pairs.join('&')}` : path;
}

/** @param {string} page @param {Parameters} [parameters] */
export const href = (page, parameters) => `#/${url(page, parameters)}`;

/** A path of the agent whose variable parts are encoded. @param {TemplateStringsArray} fixed @param {...string} parts */
export const path = (fixed, ...parts) => String.raw(fixed, ...parts.map((part) => encode(part).replaceAll('/', '%2f')));

/** What the browser's URL asks for. */
export class View {
  /** @param {string} hash */
  constructor(hash) {
    const [, page, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(hash) ?? ['', '', ''];
    this.page = page;
    /** @type {Record<string, Text | undefined>} */
    this.parameters = Object.fromEntries(query.split('&').map((pair) => [pair.split('=')[0], decode(pair.split('=').slice(1).join('='))]));
  }

  /** @param {string} name @returns {Text} */
  bytes(name) {
    return this.parameters[name] ?? '';
  }

  /** @param {string} name */
  text(name) {
    const value = this.bytes(name);
    return typeof value === 'string' ? value : '';
  }

  /** This view with other parameters, on the first page of its list unless they name another. @param {Parameters} changes */
  with(changes) {
    return href(this.page, { ...this.parameters, page: null, ...changes });
  }
}
