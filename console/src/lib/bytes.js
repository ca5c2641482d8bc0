// Keys and values, which can be any bytes. The agent sends them as a string if they are UTF-8, and as base64 if not.

/** @typedef {string | {base64: string}} Text */

const STRICT = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Control characters, and invisible ones that can reorder or hide text. */
const HIDDEN = /[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;

/** @type {Record<string, string>} */
const ESCAPES = { '\n': '\\n', '\r': '\\r', '\t': '\\t', '\\': '\\\\' };

/** @param {Text} text */
export function toBytes(text) {
  return typeof text === 'string' ? new TextEncoder().encode(text) : Uint8Array.from(atob(text.base64), (one) => one.charCodeAt(0));
}

/** @param {Uint8Array} bytes @returns {Text} */
export function fromBytes(bytes) {
  try {
    return STRICT.decode(bytes);
  } catch {
    return { base64: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join('')) };
  }
}

/** @param {number} byte */
export const hex = (byte) => byte.toString(16).padStart(2, '0');

/** @param {Iterable<number>} bytes */
const escapeBytes = (bytes) => Array.from(bytes, (byte) => `\\x${hex(byte)}`).join('');

/** @param {string} character */
const escapeOne = (character) => ESCAPES[character] ?? escapeBytes(toBytes(character));

/** One line, in which different bytes look different. `unescape` reverses it. @param {Text} text @returns {string} */
export function shown(text) {
  if (typeof text === 'string') return text.replaceAll('\\', '\\\\').replace(HIDDEN, escapeOne);
  return Array.from(toBytes(text), (byte) => (byte < 0x80 ? shown(String.fromCharCode(byte)) : escapeBytes([byte]))).join('');
}

/** For reading: line breaks, tabs and backslashes stay as they are. @param {string} text */
export function lines(text) {
  return text.replaceAll('\r\n', '\n').replace(HIDDEN, (one) => ('\n\t'.includes(one) ? one : escapeOne(one)));
}

/** @param {string} text @returns {Uint8Array<ArrayBuffer> | null} `null` if an escape is invalid. */
export function unescape(text) {
  /** @type {number[]} */
  const bytes = [];
  for (const [part, digits] of text.matchAll(/\\x([0-9a-fA-F]{2})|\\[^]?|[^\\]+/g)) {
    const plain = part.startsWith('\\') ? Object.keys(ESCAPES).find((character) => ESCAPES[character] === part) : part;
    if (digits) bytes.push(parseInt(digits, 16));
    else if (plain === undefined) return null;
    else toBytes(plain).forEach((byte) => bytes.push(byte));
  }
  return Uint8Array.from(bytes);
}

/**
 * A value as the text for an editor, and the way back. Browsers turn all line breaks into LF. So a value with mixed line breaks, with control
 * characters or with binary data is edited with escapes.
 * @param {Text} value
 * @returns {{text: string, isEscaped: boolean, read: (text: string) => Uint8Array<ArrayBuffer> | null}}
 */
export function editable(value) {
  if (typeof value === 'string') {
    const text = value.replaceAll('\r\n', '\n');
    const lineBreak = text === value ? '\n' : '\r\n';
    if (lines(text) === text && text.replaceAll('\n', lineBreak) === value) {
      return { text, isEscaped: false, read: (edited) => toBytes(edited.replaceAll('\n', lineBreak)) };
    }
  }
  return { text: shown(value).replace(/\\[^]/g, (escape) => (escape === '\\n' ? '\n' : escape)), isEscaped: true, read: unescape };
}

/** For a URL. @param {Text} text */
export function encode(text) {
  const one = (/** @type {number} */ byte) => (/[\w./:@~-]/.test(String.fromCharCode(byte)) ? String.fromCharCode(byte) : `%${hex(byte)}`);
  return Array.from(toBytes(text), one).join('');
}

/** @param {string} encoded */
export function decode(encoded) {
  const parts = [...encoded.matchAll(/%([0-9a-fA-F]{2})|[^]/gu)];
  return fromBytes(Uint8Array.from(parts.flatMap(([part, digits]) => (digits ? [parseInt(digits, 16)] : [...toBytes(part)]))));
}

/** One word for a shell. @param {Text} text */
export function quoted(text) {
  if (typeof text === 'string' && /^[\w./:@,=+-]+$/.test(text)) return text;
  const escaped = shown(text);
  return escaped === text ? `'${escaped.replaceAll("'", "'\\''")}'` : `$'${escaped.replaceAll("'", "\\'")}'`;
}

/** The first operand of a command, after its options. It must not look like an option. @param {Text} text */
export const operand = (text) => (shown(text).startsWith('-') ? `-- ${quoted(text)}` : quoted(text));
