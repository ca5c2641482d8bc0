// The configuration sets, and one set with its overrides and its history.

import { quoted, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { isWithin, leaves } from '../lib/items.js';
import { read } from '../lib/live.js';
import { memo } from '../lib/memo.js';
import { ROWS, keys, may } from '../lib/reads.js';
import { hasSecrets } from '../lib/secrets.js';
import { href, path, url } from '../lib/url.js';
import { countdown } from '../ui/countdown.js';
import { warning } from '../ui/dialog.js';
import { itemValue } from '../ui/diff.js';
import { badge, button, data, empty, filter, link, none, panel } from '../ui/parts.js';
import { revealButton } from '../ui/reveal.js';
import { list, loaded, table } from '../ui/table.js';
import { editItem, endOverride, override } from './config-actions.js';
import { deletedSets } from './config-deleted.js';
import { edit } from './config-editor.js';
import { create, exportFile, importFile } from './config-files.js';
import { readOverrides, user } from './config-forms.js';
import { remove, skipsHistory, versions } from './config-history.js';
import { overrideHistory, readOverrideHistory } from './config-overrides.js';
import { MISSING, seenOf } from './config-publish.js';

/** @import { Leaf } from '../lib/items.js' */
/** @import { JsonObject } from '../lib/json.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { ConfigSet, Key, Override, Version } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @import { Page } from '../ui/parts.js' */
/** @import { Seen } from './config-publish.js' */

/** The prefix of sets, versions and overrides. */
export const CONFIG = keys('/config');

/** A version can have 512 KiB. */
const VERSIONS = 10;

const ITEMS_MAX = 2 * ROWS;

const isSecret = memo((/** @type {JsonObject} */ items) => hasSecrets('', items));

/** @param {ConfigSet[]} rows */
export function setTable(rows) {
  return table(rows, (one) => one.set, [
    [t('Set'), ({ set }) => link('set', { name: set }, set)],
    [t('Version'), (one) => one.version || none(), 'number.tight'],
    [t('Overrides'), (one) => (one.overrides ? badge('warn', count(one.overrides)) : none()), 'number.tight'],
  ]);
}

/** @param {View} view @returns {Page} */
export function sets(view) {
  const prefix = view.text('prefix');
  /** @type {Live<ConfigSet[]>} */
  const live = read(url('config', { prefix, limit: ROWS, page: view.text('page') }), CONFIG);
  const ifEmpty = prefix ? empty(t('No set matches.')) : empty(t('There is no configuration set.'), 'tenure config set shop workers 4');
  if (may()) user();
  return {
    title: t('Configuration'),
    actions: may() && button(t('New set'), create, { kind: 'primary' }),
    command: 'tenure config ls',
    body: [
      panel(null, h('div.toolbar', {}, filter(view, 'prefix', t('Name begins with…'))), list(live, view, ifEmpty, setTable)),
      deletedSets(prefix),
    ],
  };
}

/** @param {View} view @returns {Page} */
export function set(view) {
  const [name, route, page] = [view.text('name'), path`config/${view.text('name')}`, view.text('page')];
  const seen = readOwn(name);
  /** @type {Live<JsonObject>} */
  const all = read(`${route}?consistent`, CONFIG);
  const overrides = readOverrides(name);
  /** @type {Live<Version[]>} */
  const history = read(url(`${route}/history`, { newest_first: true, limit: VERSIONS + 1, page }), { ...CONFIG, every: 60_000 });
  if (may()) user();
  const last = page ? undefined : history.data?.[0];
  const context = { last, hasOlder: history.headers.has('Tenure-Next-Page'), mayAct: may() };
  const past = readOverrideHistory(name);
  const showsSecrets =
    past?.overrides.some(({ item, value = null }) => hasSecrets(item, value)) ||
    [all.data, seen?.items, ...(history.data ?? []).map((one) => one.items)].some((items) => items && isSecret(items));
  const parent = seen?.items.extends;
  return {
    title: shown(name),
    above: [t('Configuration'), href('config')],
    status: typeof parent === 'string' && h('span.muted', {}, t('extends'), ' ', link('set', { name: parent }, parent)),
    actions: [showsSecrets && revealButton(), seen && actions(seen, all.data, last)],
    command: `tenure config get ${quoted(name)}`,
    body: [
      seen && readerProblem(seen, last),
      !seen?.isDamaged &&
        panel(
          t('Items'),
          seen?.tag === MISSING ? empty(t('This set does not exist.')) : loaded(all, (items) => itemList(view, seen, items, overrides)),
        ),
      Boolean(history.data?.length) &&
        panel(
          t('History'),
          list(history, view, null, (rows) => versions(seen, rows, context)),
        ),
      past && overrideHistory(past),
    ],
  };
}

/**
 * `undefined` until the revision is known. Each action names the one that it applies to.
 * @param {string} name @returns {Seen | undefined}
 */
function readOwn(name) {
  /** @type {Live<JsonObject>} */
  const own = read(path`config/${name}?own`, CONFIG);
  if (own.error?.status === 404) return { name, items: {}, tag: MISSING };
  if (own.error?.status !== 409) return own.data && seenOf(name, own.data, own.headers);
  /** @type {Live<Key>} */
  const key = read(url('key', { key: `/config/${name}` }), CONFIG);
  return key.data && { name, items: {}, tag: String(key.data.mod_revision), isDamaged: true };
}

/** @param {Seen} seen @param {JsonObject | undefined} all @param {Version | undefined} last */
function actions(seen, all, last) {
  return [
    all && button(t('Export'), () => exportFile(seen.name, isSecret(all))),
    may() && [
      button(t('Import'), () => importFile(seen)),
      seen.tag !== MISSING && button(t('Delete'), () => remove(seen), { kind: 'danger' }),
      button(t('Edit'), () => edit(seen, (seen.isDamaged && last?.items) || seen.items), { kind: 'primary' }),
    ],
  ];
}

/** @param {Seen} seen @param {Version | undefined} last */
function readerProblem(seen, last) {
  const key = `/config/${seen.name}`;
  const text = seen.isDamaged
    ? t('The key of this set is not a JSON object, so programs cannot read it. Edit the set, or roll back.')
    : last &&
      skipsHistory(seen, last) &&
      t('The key of this set was changed directly, so it differs from version {number}.', { number: last.version });
  return text && warning(text, ' ', link('key', { key }, key));
}

/** @param {View} view @param {Seen | undefined} seen @param {JsonObject} items @param {Live<Override[]>} overrides */
function itemList(view, seen, items, overrides) {
  const wanted = view.text('item');
  const rows = [...leaves(items)].filter(([item]) => item.toLowerCase().includes(wanted.toLowerCase()));
  // The item that a link names comes first.
  rows.sort(([one], [other]) => Number(other === wanted) - Number(one === wanted));
  const buttons = may() && seen && [button(t('Override'), () => override(seen, items)), button(t('Add item'), () => editItem(seen, items))];
  const rest = rows.length - ITEMS_MAX;
  return [
    h(
      'div.toolbar',
      {},
      filter(view, 'item', t('Find an item…')),
      h('div.inline', {}, wanted && h('a', { href: view.with({ item: null }) }, t('All items')), buttons),
    ),
    rows.length > 0
      ? itemTable(rows.slice(0, ITEMS_MAX), seen, items, overrides)
      : empty(wanted ? t('No item matches.') : t('This set has no items.')),
    rest > 0 && h('p.pager', {}, t('Items that are not shown: {count}. Find them by name.', { count: count(rest) })),
  ];
}

/** @param {[string, Leaf][]} rows @param {Seen | undefined} seen @param {JsonObject} items @param {Live<Override[]>} overrides */
function itemTable(rows, seen, items, overrides) {
  const own = leaves(seen?.items ?? items);
  /** The set's own override takes precedence over an inherited one. @param {string} item */
  const overrideOf = (item) => {
    const found = overrides.data?.filter((one) => isWithin(item, one.item)) ?? [];
    return found.find((one) => one.set === seen?.name) ?? found.find(() => !own.has(item));
  };
  const origin = (/** @type {[string, Leaf]} */ [item]) => {
    const found = overrideOf(item);
    if (!found) return own.has(item) ? none() : h('span.muted', {}, t('inherited'));
    const bar = found.remaining_ms !== null && countdown(found.remaining_ms, found.ttl_ms ?? 0, overrides.at, true);
    return [h('div.inline', {}, badge('warn', t('overridden')), bar), found.by && h('div.muted', {}, data(found.by))];
  };
  const value = (/** @type {[string, Leaf]} */ [item, now]) => {
    const published = overrideOf(item) && own.get(item);
    return [itemValue(item, now.value), published && [' ', h('del.muted', {}, itemValue(item, published.value))]];
  };
  const buttons = (/** @type {Seen} */ seen, /** @type {string} */ item) => {
    const [found, of] = [overrideOf(item), shown(item)];
    return [
      button(t('Edit'), () => editItem(seen, items, item), { of }),
      found
        ? button(t('End override'), () => endOverride(found), { of })
        : button(t('Override'), () => override(seen, items, item), { of }),
    ];
  };
  return table(rows, ([item]) => item, [
    [t('Item'), ([item]) => data(item)],
    [t('Value'), value],
    rows.some(([item]) => !own.has(item) || overrideOf(item)) && [t('Source'), origin],
    may() && seen !== undefined && [t('Actions'), ([item]) => buttons(seen, item), 'actions'],
  ]);
}
