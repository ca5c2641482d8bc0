// What the dialogs for configuration share: the author, checks and warnings, and conversions between formats.

import { send, unanswered } from '../lib/api.js';
import { lines, shown } from '../lib/bytes.js';
import { t } from '../lib/i18n.js';
import { isWithin } from '../lib/items.js';
import { Exact, isObject } from '../lib/json.js';
import { read } from '../lib/live.js';
import { keys } from '../lib/reads.js';
import { hasSecrets } from '../lib/secrets.js';
import { saveSetting, setting } from '../lib/settings.js';
import { path, url } from '../lib/url.js';
import { shortInput, warning } from '../ui/dialog.js';

/** @import { Change } from '../lib/items.js' */
/** @import { Json } from '../lib/json.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Field } from '../ui/dialog.js' */

export const FORMATS = Object.entries({
  yaml: 'YAML',
  json: 'JSON',
  properties: 'Properties',
  toml: 'TOML',
  env: '.env',
  docker: 'Docker',
});

const WARNINGS_MAX = 5;

/** The agent's user. A page with dialogs calls this, so that the name is there when they open. */
export const user = () => /** @type {Live<{user: ?string}>} */ (read('agent?user', { every: 60_000 })).data?.user ?? '';

/** Many people can share an agent and its user, so each browser remembers its own name. */
const authorSetting = () => `author.${user()}`;

/** The fields for who changes something, and why. @param {string} [label] */
export const signature = (label = t('Note for the history')) => [
  shortInput('note', label),
  shortInput('author', t('Your name'), { value: setting(authorSetting()) ?? user() }),
];

/** The parameters for these fields. @param {Field} field */
export function signed(field) {
  const author = field('author').trim();
  saveSetting(authorSetting(), author === user() ? null : author);
  return { author: author || user() || 'console', note: field('note') };
}

/** @param {string} name Of a set or an item. */
export function checkName(name) {
  if (name.trim() !== name || /\p{Cc}/u.test(name)) throw new Error(t('A name must not have control characters, or spaces at its ends.'));
  return name;
}

/** @param {import('../lib/secrets.js').Masks} masks @param {Json} value */
export function unmask(masks, value) {
  const real = masks.restore(value);
  if (real === undefined) throw new Error(t('A mask (••••) cannot be saved. Leave it unchanged, or replace all of it with the secret.'));
  return real;
}

/** @param {Json} value */
function typeOf(value) {
  if (typeof value === 'number' || value instanceof Exact) return t('a number');
  if (typeof value === 'string') return t('a text');
  if (typeof value === 'boolean') return t('a boolean');
  return Array.isArray(value) ? t('a list') : isObject(value) ? t('an object') : 'null';
}

/** @param {Change[]} changes */
export function typeWarnings(changes) {
  const types = changes.flatMap(({ item, old, now }) =>
    old === undefined || old === null || now === undefined ? [] : [{ item: shown(item), old: typeOf(old), now: typeOf(now) }],
  );
  const changed = types.filter(({ old, now }) => old !== now).slice(0, WARNINGS_MAX);
  return changed.map((words) => warning(t('{item} changes from {old} to {now}. Programs may fail to read it.', words)));
}

/** @param {string} set @returns {Live<import('../lib/model.js').Override[]>} */
export const readOverrides = (set) => read(path`config/${set}/overrides?limit=1000`, keys('/config'));

/** @param {string} set @param {Change[]} changes */
export function overrideWarnings(set, changes) {
  const own = readOverrides(set).data?.filter((one) => one.set === set) ?? [];
  const hidden = changes.filter(({ item }) => own.some((one) => isWithin(item, one.item))).slice(0, WARNINGS_MAX);
  return hidden.map(({ item }) => warning(t('{item} is overridden. The change applies when the override ends.', { item: shown(item) })));
}

/** @param {boolean} isReordered */
export const orderWarning = (isReordered) => isReordered && warning(t('The order of the items changes.'));

/** A mask hides the space or line break that was pasted with a password. @param {Change[]} changes */
export function spaceWarnings(changes) {
  const isPadded = (/** @type {string} */ text) => text !== text.trim() && !text.trim().includes('\n');
  const padded = changes.filter(({ item, now }) => typeof now === 'string' && isPadded(now) && hasSecrets(item, now));
  return padded
    .slice(0, WARNINGS_MAX)
    .map(({ item }) => warning(t('{item} begins or ends with a space or a line break.', { item: shown(item) })));
}

/**
 * Gives the refusals with these statuses a sentence in the console's language. The agent's details follow it.
 * @param {Record<number, string>} sentences @returns {(refusal: import('../lib/api.js').Refusal) => never}
 */
export const explain = (sentences) => (refusal) => {
  const sentence = refusal.status === 413 ? t('This is too large. A set can have 512 KiB.') : sentences[refusal.status];
  throw sentence ? new Error(`${sentence} (${lines(refusal.message.replace(/^the body: /, ''))})`) : refusal;
};

/**
 * Lets the agent convert a file. `isReordered` says that the result does not have the order of the file.
 * @param {string} set @param {BodyInit} body @param {{format: string, convert: string, document?: string}} how
 */
export async function convert(set, body, how) {
  const response = await send('PUT', url(path`config/${set}`, how), { body }).catch((refusal) => {
    if (refusal.reason === 'several_documents') throw new Error(t('The text has several YAML documents. Choose one.'));
    if (refusal.reason === 'encoding') throw new Error(t('Save the file as UTF-8.'));
    const { line } = refusal;
    return explain({ 400: line ? t('Line {line} has an error.', { line }) : t('The text must contain names with values.') })(refusal);
  });
  return { text: await response.text().catch(unanswered), isReordered: response.headers.has('Tenure-Reordered') };
}
