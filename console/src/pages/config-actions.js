// The dialogs for one item of a configuration set: edit, remove and override.

import { send } from '../lib/api.js';
import { lines, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { adopt, diff, isWithin, leaves, valueOf } from '../lib/items.js';
import { Exact, stringify, tryParse } from '../lib/json.js';
import { Masks, hasSecrets } from '../lib/secrets.js';
import { path, url } from '../lib/url.js';
import { ask, confirm, editor, input, shortInput, warning } from '../ui/dialog.js';
import { isRevealed } from '../ui/reveal.js';
import { checkName, explain, signature, signed, typeWarnings, unmask } from './config-forms.js';
import { newest, review } from './config-publish.js';

/** @import { Json, JsonObject } from '../lib/json.js' */
/** @import { Field, Step } from '../ui/dialog.js' */
/** @import { Seen } from './config-publish.js' */

/** @type {Record<string, string>} */
const CHINESE_UNITS = {
  毫秒: 'ms',
  秒: 's',
  秒钟: 's',
  分: 'm',
  分钟: 'm',
  时: 'h',
  小时: 'h',
  个小时: 'h',
  半小时: '30m',
  天: 'd',
  周: 'w',
};

/** A duration as the agent reads it. Chinese keyboards also type wide digits. @param {string} text */
const asDuration = (text) => text.normalize('NFKC').replace(/\p{Script=Han}+/gu, (unit) => CHINESE_UNITS[unit] ?? unit);

/**
 * As in `tenure config set`, a text stays a text, and the rest is what it looks like.
 * @param {string} text @param {Json | undefined} old
 */
function typed(text, old) {
  const value = tryParse(text);
  // A new item such as the version `1.10` would lose its spelling as a number.
  const isText = typeof old === 'string' || (old === undefined && value instanceof Exact && /\.\d+0$|e/i.test(value.digits));
  return value === undefined || (isText && typeof value !== 'string') ? text : value;
}

/**
 * The fields for a name and a value, and the way to read them.
 * @param {JsonObject} known @param {string} item Empty if the user names it.
 */
function itemForm(known, item) {
  const [old, masks] = [valueOf(known, item), new Masks(known)];
  const isMasked = old !== undefined && !isRevealed() && hasSecrets(item, old);
  const start = isMasked ? masks.hide(item, old) : old === undefined ? '' : old;
  const text = typeof start === 'string' && lines(start) === start && typed(start, start) === start ? start : stringify(start, 2);
  const rows = Math.min(14, text.split('\n').length + 1);
  const change = (/** @type {Field} */ field) => {
    const before = valueOf(known, field('item'));
    return { item: field('item'), old: before, now: typed(field('value'), before) };
  };
  return {
    fields: (/** @type {Field} */ field) => [
      shortInput('item', t('Item'), { value: item, required: true, readonly: Boolean(item) }),
      editor('value', t('Value'), text, { rows }),
      isMasked && h('p.muted', {}, t('A secret keeps its value unless you replace its mask.')),
      field('value') !== text && typeWarnings([change(field)]),
    ],
    read: (/** @type {Field} */ field) => ({ name: item || checkName(field('item')), value: unmask(masks, change(field).now) }),
  };
}

/** @param {Seen} first @param {JsonObject} all With inherited items and overrides. @param {string} [item] Without it, one is added. */
export function editItem(first, all, item = '') {
  const known = adopt(all, first.items);
  const { fields, read } = itemForm(known, item);
  /** @type {Step} */
  let current;
  /** @param {Seen} seen @returns {Step} */
  const writing = (seen) =>
    (current = {
      body: () => signature(),
      verb: t('Review changes'),
      other: leaves(seen.items).has(item) ? [t('Remove item'), () => review(seen, adopt(seen.items, {}, [item]), writing)] : undefined,
      run: async (field) => {
        const { name, value } = read(field);
        const place = leaves(known).get(name)?.path ?? [name];
        const source = /** @type {JsonObject} */ (place.reduceRight((inner, part) => ({ [part]: inner }), value));
        return review(seen, adopt(seen.items, source, [name, ...leaves(source).keys()]), writing);
      },
    });
  ask(item ? t('Edit {name}', { name: shown(item) }) : t('Add item'), writing(first), {
    isWide: true,
    shared: ({ field }, step) => h('div.fields', { hidden: step !== current }, fields(field)),
  });
}

/** @param {Seen} first @param {JsonObject} all @param {string} [item] */
export function override(first, all, item = '') {
  const { fields, read } = itemForm(all, item);
  /** @param {Seen} seen @returns {Step} */
  const step = (seen) => ({
    body: ({ field }) => [
      h('p', {}, t('The published value returns by itself when the time is over.')),
      h(
        'div.fields',
        {},
        fields(field),
        field('item') && !leaves(all).has(field('item')) && warning(t('This item is new. Check its name.')),
      ),
      input('for', t('Duration'), { value: '30m', required: true }),
      signature(t('Reason')),
    ],
    verb: t('Override'),
    ifChanged: [t('Use the newest version'), async () => step(await newest(seen.name))],
    run: async (field) => {
      const [{ name, value }, now] = [read(field), await newest(seen.name)];
      // A change to another item is no conflict.
      const revision = diff(seen.items, now.items).some((change) => isWithin(change.item, name)) ? seen.tag : now.tag;
      const route = url(path`config/${seen.name}/overrides`, { item: name, ...signed(field) });
      await send('PUT', route, { json: { value, for: asDuration(field('for')) }, revision }).catch((refusal) => {
        if (refusal.field === 'for') throw new Error(t('Use a duration of at least 100ms, such as 30s, 30m or 2h.'));
        explain({ 400: t('The item cannot be overridden.') })(refusal);
      });
      return t('The item is overridden.');
    },
  });
  ask(t('Override an item of {name}', { name: shown(first.name) }), step(first));
}

/** @param {import('../lib/model.js').Override} override */
export function endOverride({ set, item, lease }) {
  const title = t('End the override of {name}?', { name: shown(item) });
  const words = {
    title,
    text: t('The published value applies again at once.'),
    verb: t('End override'),
    done: t('The override has ended.'),
  };
  confirm(words, () => send('DELETE', url(path`config/${set}/overrides`, { item, lease })));
}
