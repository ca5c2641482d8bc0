// The dialogs that change a configuration set. Each applies to the revision that the user saw.

import { find, send } from '../lib/api.js';
import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { diff, isObject, parse, stringify } from '../lib/json.js';
import { path, url } from '../lib/url.js';
import { ask, confirm, editor, input } from '../ui/dialog.js';
import { data } from '../ui/parts.js';

/** @import { Json, JsonObject } from '../lib/json.js' */
/** @import { Step } from '../ui/dialog.js' */
/** @typedef {{name: string, items: JsonObject, tag: string}} Seen The set's own items, with their ETag. */

const CHANGES_MAX = 200;
const AUTHOR = 'console';

/** @param {ReturnType<typeof diff>} all */
export function changes(all) {
  const line = (/** @type {string} */ tag, /** @type {string} */ item, /** @type {string | undefined} */ value) =>
    value !== undefined && h(tag, {}, tag === 'del' ? '− ' : '+ ', data(item), ' = ', data(value));
  const lines = all.slice(0, CHANGES_MAX).map(({ item, old, now }) => [line('del', item, old), line('ins', item, now)]);
  const rest =
    all.length > CHANGES_MAX && h('div', {}, t('Changes that are not shown: {count}', { count: count(all.length - CHANGES_MAX) }));
  return all.length > 0 ? h('div.diff', {}, lines, rest) : h('p.muted', {}, t('No item changes.'));
}

/** @param {Seen} seen @returns {Promise<Seen>} */
async function newest({ name }) {
  const found = await find(path`config/${name}?own`);
  return { name, items: found?.data ?? {}, tag: found?.headers.get('ETag') ?? '0' };
}

/** @param {Seen} first */
export function edit(first) {
  const text = stringify(first.items, 2);
  const fields = (/** @type {boolean} */ isHidden) => [
    editor('items', t('Items as JSON'), text, isHidden),
    input('note', t('Note for the history')),
  ];

  /** @param {Seen} seen @returns {Step} */
  const writing = (seen) => ({
    body: fields(false),
    verb: t('Review changes'),
    run: async (field) => {
      const items = parse(field('items'));
      if (!isObject(items)) throw new Error(t('The items must be a JSON object.'));
      return reviewing(seen, items);
    },
  });

  /** @param {Seen} seen @param {JsonObject} items @returns {Step} */
  const reviewing = (seen, items) => ({
    body: [fields(true), changes(diff(seen.items, items))],
    verb: t('Publish'),
    other: [t('Back'), () => writing(seen)],
    ifChanged: [t('Compare with the newest version'), async () => reviewing(await newest(seen), items)],
    run: async (field) => {
      // The agent gets the text itself, and refuses it if it names an item twice.
      await send('PUT', url(path`config/${seen.name}`, { author: AUTHOR, note: field('note') }), {
        body: field('items'),
        revision: seen.tag,
      });
      return t('The set was published.');
    },
  });

  ask(t('Edit {name}', { name: shown(first.name) }), writing(first), { isWide: true });
}

/** @param {Seen} first @param {number} version @param {JsonObject} items */
export function rollBack(first, version, items) {
  /** @param {Seen} seen @returns {Step} */
  const step = (seen) => ({
    body: changes(diff(seen.items, items)),
    verb: t('Roll back'),
    ifChanged: [t('Compare with the newest version'), async () => step(await newest(seen))],
    run: async () => {
      await send('POST', url(path`config/${seen.name}/rollback`, { author: AUTHOR }), { json: { version }, revision: seen.tag });
      return t('The set was published.');
    },
  });
  ask(t('Publish version {number} again?', { number: version }), step(first));
}

/** As in `tenure config set`, a text stays a text, and everything else is what it looks like. @param {string} text @param {Json | undefined} old */
function typed(text, old) {
  try {
    const value = parse(text);
    return typeof old === 'string' && typeof value !== 'string' ? text : value;
  } catch {
    return text;
  }
}

/** @param {Seen} first @param {string} item @param {Json | undefined} old */
export function override(first, item, old) {
  const isPlain = typeof old === 'string' && shown(old) === old && typed(old, old) === old;
  const value = old === undefined ? '' : isPlain ? old : stringify(old);
  /** @param {Seen} seen @returns {Step} */
  const step = (seen) => ({
    body: [
      h('p', {}, t('The published value returns by itself when the time is over.')),
      input('item', t('Item'), { value: item, required: true }),
      input('value', t('Value'), { value }),
      input('for', t('Duration'), { value: '30m', required: true }),
      input('note', t('Reason')),
    ],
    verb: t('Override'),
    ifChanged: [t('Use the newest version'), async () => step(await newest(seen))],
    run: async (field) => {
      const route = url(path`config/${seen.name}/overrides`, { item: field('item'), author: AUTHOR, note: field('note') });
      await send('PUT', route, { json: { value: typed(field('value'), old), for: field('for') }, revision: seen.tag });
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
