// Finds secrets in configuration, and replaces them with masks. This protects a shared screen. It is no access control.
// The agent has the same rule in config/secrets.rs. Both are tested with its cases.json.

import { isObject, objectOf, stringify } from './json.js';

/** @import { Json } from './json.js' */

const DOTS = '••••';
export const MASK = DOTS + DOTS;

/** Can follow a name, as in `TOKEN_PROD`. */
const VARIANT = String.raw`(?:[_-]?(?:\d|prod|production|staging|test|dev|live|old|new))?`;

/** `max_tokens`, `token_ttl` and `sort_key` are not secrets. */
const NAME = [
  String.raw`(?:password|passwd|passphrase|secret|credential|密码|[密秘私]钥|口令|令牌)[\w-]{0,64}`,
  `(?:api|app|access|auth|private|sign|signing|encrypt|encryption|aes|hmac|jwt|master|license|ssh|tls|session|account)[_.-]?(?:keys?|tokens)${VARIANT}`,
  `(?:token|pwd|authorization|requirepass|dbpass|basic[_-]?auth)${VARIANT}`,
  '(?<![a-z])(?:pass|salt|dsn|sk|pw|pat)',
].join('|');
const SECRET_NAME = new RegExp(String.raw`(?:${NAME})(?:$|[./[])`, 'i');

/** Secrets within a text. The first group precedes the secret. */
const EMBEDDED = [
  /(-----BEGIN [A-Z ]{0,20}PRIVATE KEY[A-Z ]{0,20}-----)[^]*?(?=-----END|$)/g,
  new RegExp(String.raw`^(( *)(?:- )?[\w.-]{0,64}(?:${NAME}): *(?:[|>][\d+-]*)?)(?:[\r\n]+\2 .*)+`, 'gim'),
  new RegExp(String.raw`((?:${NAME})["']?[ \t]*[:=：][ \t]*)(?![|>][\d+-]*$)\S.*`, 'gim'),
  // XML: elements, and properties with a name and a value.
  new RegExp(String.raw`(<[\w.:-]{0,64}(?:${NAME})>)(?:<!\[CDATA\[.*|[^<\s][^<]*)`, 'gi'),
  new RegExp(String.raw`((?:${NAME})" +value=")[^"]+`, 'gi'),
  // URLs. A password can have a slash, but digits before a slash are a port.
  /(:\/\/[^\s:/]*:)(?:[^\s/]+|(?!\d+\/)\S{1,256})(?=@)/g,
  // The addresses of Go's MySQL driver, and of Oracle.
  /(\w:)\S{1,256}(?=@(?:tcp|unix)\()/g,
  /(jdbc:oracle:\w+:\w+\/)\S+(?=@)/gi,
  /([?&]key=|\b(?:Bearer |sk_live_|sk-proj-|ghp_|hooks\.slack\.com\/services\/))[\w.~+/=%-]+/gi,
];

/** A text with a secret in it keeps its number of lines. @param {Json} secret @param {boolean} isPart */
const dots = (secret, isPart) => (isPart ? String(secret).replace(/\S.*/g, MASK) : MASK);

/** The value of an item without its secrets. @param {string} name @param {Json} value @param {typeof dots} [mask] @returns {Json} */
export function masked(name, value, mask = dots) {
  if (Array.isArray(value)) return value.map((one) => masked(name, one, mask));
  if (isObject(value)) {
    // Lists of variables look like `[{name: DB_PASSWORD, value: …}]`.
    const inner = (/** @type {string} */ key) => `${name}.${key === 'value' && typeof value.name === 'string' ? value.name : key}`;
    return objectOf(Object.entries(value).map(([key, one]) => [key, masked(inner(key), one, mask)]));
  }
  if (value === null || value === '' || typeof value === 'boolean') return value;
  if (SECRET_NAME.test(name) || /[a-z](?:Pass|Salt|Dsn)$/.test(name)) return mask(value, false);
  if (typeof value !== 'string') return value;
  const hide = (/** @type {string} */ all, /** @type {string} */ before) => before + mask(all.slice(before.length), true);
  return EMBEDDED.reduce((text, pattern) => text.replace(pattern, hide), value);
}

/** @param {string} name @param {Json} value */
export const hasSecrets = (name, value) => stringify(masked(name, value)) !== stringify(value);

/** @param {Json} value @param {(text: string) => Json} change @returns {Json} */
function mapTexts(value, change) {
  if (Array.isArray(value)) return value.map((one) => mapTexts(one, change));
  if (isObject(value)) return objectOf(Object.entries(value).map(([key, one]) => [key, mapTexts(one, change)]));
  return typeof value === 'string' ? change(value) : value;
}

/** The masks of one editor. Each has its own ID, so a secret follows its mask when the user renames or moves an item. */
export class Masks {
  /** @type {Map<string, Json>} */
  #secrets = new Map();
  /** Masks of whole values. Text next to one would be joined to the old secret, unseen. @type {Set<string>} */
  #whole = new Set();
  /** Texts that were stored before, so they are no masks even if they have dots. @type {Set<string>} */
  #stored = new Set();
  /** It starts at random, so that a mask from another editor is unknown here. */
  #id = crypto.getRandomValues(new Uint32Array(1))[0] >>> 8;

  /** @param {Json} stored */
  constructor(stored) {
    mapTexts(stored, (text) => (this.#stored.add(text), text));
  }

  /** @param {string} name @param {Json} value */
  hide(name, value) {
    return masked(name, value, (secret, isPart) => {
      const mask = DOTS + (this.#id++).toString(36) + DOTS;
      this.#secrets.set(mask, typeof secret === 'string' ? this.#fill(secret) : secret);
      if (!isPart) this.#whole.add(mask);
      return mask;
    });
  }

  /** Puts the secrets back. `undefined` if a mask is damaged or unknown. @param {Json} value */
  restore(value) {
    let isComplete = true;
    const restored = mapTexts(value, (text) => {
      const real = this.#secrets.get(text) ?? this.#fill(text);
      if (typeof real === 'string' && real.includes('••') && !this.#stored.has(real)) isComplete = false;
      return real;
    });
    return isComplete ? restored : undefined;
  }

  /** @param {string} text */
  #fill(text) {
    return text.replace(/•{4}\w+•{4}/g, (mask) => {
      const secret = this.#secrets.get(mask);
      return typeof secret === 'string' && !this.#whole.has(mask) ? secret : mask;
    });
  }
}
