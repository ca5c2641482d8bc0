// The versions of a configuration set, and the dialogs that compare them, publish one again, and delete the set.

import { get, send } from '../lib/api.js';
import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { adopt, diff, isReordered, isWithin, leaves } from '../lib/items.js';
import { read } from '../lib/live.js';
import { memo } from '../lib/memo.js';
import { path, url } from '../lib/url.js';
import { ask, askWhenReady, select } from '../ui/dialog.js';
import { changes } from '../ui/diff.js';
import { badge, button, data, time } from '../ui/parts.js';
import { explain, orderWarning, overrideWarnings, signature, signed } from './config-forms.js';
import { MISSING, newest } from './config-publish.js';

/** @import { JsonObject } from '../lib/json.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Step } from '../ui/dialog.js' */
/** @import { Seen } from './config-publish.js' */
/** @typedef {import('../lib/model.js').Version & {forgotten?: string[]}} Version */
/** @typedef {Pick<Version, 'version' | 'items' | 'forgotten'>} Content */

/** How many versions the history keeps. */
const KEPT = 100;

/** @param {number} number */
const label = (number) => t('Version {number}', { number });

/** What publishing a version again changes in these items. Items that were removed from the history keep their value. */
const rollbackChanges = memo((/** @type {Content} */ { items, forgotten = [] }) =>
  memo((/** @type {JsonObject} */ current) => {
    const kept = [...leaves(current).keys()].filter((item) => forgotten.some((name) => isWithin(item, name)));
    return diff(current, adopt(items ?? {}, current, kept));
  }),
);

/** @param {Seen} seen @param {Version} version */
function matches(seen, version) {
  if (seen.tag === MISSING || !version.items) return seen.tag === MISSING && !version.items;
  return !seen.isDamaged && rollbackChanges(version)(seen.items).length === 0;
}

/** Whether the key of the set was written without a new version. @param {Seen} seen @param {Version} last */
export function skipsHistory(seen, last) {
  if (matches(seen, last)) return false;
  // The history may have been read before the set. The tag makes this a new read; the agent ignores it.
  /** @type {Live<Version[]>} */
  const again = read(url(path`config/${seen.name}/history`, { newest_first: true, limit: 1, tag: seen.tag }), { every: 60_000 });
  return again.data?.[0]?.version === last.version;
}

/** What each version has changed, if the one before it is known. */
const diffs = memo((/** @type {Version[]} */ rows) =>
  rows.map(({ version, items }, place) => items && (version === 1 || rows[place + 1]) && diff(rows[place + 1]?.items ?? {}, items)),
);

/**
 * @param {Seen | undefined} seen @param {Version[]} rows Newest first.
 * @param {{last: Version | undefined, hasOlder: boolean, mayAct: boolean}} context `last` is the newest version, if it is on this page.
 */
export function versions(seen, rows, { last, hasOlder, mayAct }) {
  const unknown = hasOlder ? t('The version before it is on the next page.') : t('Older versions are not kept.');
  const entry = (/** @type {Version} */ version, /** @type {number} */ place) => {
    const { items, author, user, note } = version;
    const [changed, of] = [diffs(rows)[place], label(version.version)];
    const isCurrent = seen && items && version === last && matches(seen, version);
    const by = [data(author), user && user !== author && [' (', data(user), ')'], note && [' · ', data(note)]];
    const actions = seen && [
      button(t('Compare'), () => compare(seen.name, version.version), { of }),
      mayAct && button(t('Roll back'), () => rollBack(seen, version), { of }),
    ];
    return h(
      'li',
      { 'data-key': version.version },
      h('div.inline', {}, h('strong.grow', {}, of, ' ', isCurrent && badge('good', t('current'))), items && !isCurrent && actions),
      h('div.muted', {}, time(version.published_at_unix_ms), ' · ', by),
      items && isReordered(rows[place + 1]?.items ?? {}, items) && h('p.muted', {}, t('The order of the items changes.')),
      changed ? changes(changed) : h('p.muted', {}, items ? unknown : t('The set was deleted.')),
    );
  };
  return h('ol.rows', {}, rows.map(entry));
}

/** @param {string} name @param {number} version */
function compare(name, version) {
  /** A deletion has no items. @param {string} choice @returns {Promise<JsonObject>} */
  const itemsAt = async (choice) => {
    if (choice === 'now') return (await newest(name)).items;
    const found = get(url(path`config/${name}`, { version: choice }));
    return (await found.catch((refusal) => (refusal.status === 409 ? { data: {} } : Promise.reject(refusal)))).data;
  };
  /** @param {number} last @param {string} from @param {string} to @returns {Promise<Step>} */
  const step = async (last, from, to) => {
    const both = await Promise.all([itemsAt(from), itemsAt(to)]);
    const changed = diff(...both);
    const numbers = Array.from({ length: Math.min(last, KEPT) }, (_, age) => [String(last - age), label(last - age)]);
    const choices = [['now', t('Current items')], ...numbers];
    return {
      body: ({ field }) => [
        select('from', t('Old version'), choices, from),
        select('to', t('New version'), choices, to),
        (field('from') || from) === from && (field('to') || to) === to && [orderWarning(isReordered(...both)), changes(changed)],
      ],
      verb: t('Compare'),
      run: (field) => step(last, field('from'), field('to')),
    };
  };
  const first = get(path`config/${name}/history?newest_first&limit=1`).then(({ data: [last] }) =>
    step(last.version, String(version), 'now'),
  );
  askWhenReady(t('Compare versions of {name}', { name: shown(name) }), first, { isReadOnly: true });
}

/** @param {Seen} first @param {Content} old */
export function rollBack(first, old) {
  const { version } = old;
  /** @param {Seen} seen @returns {Step} */
  const step = (seen) => ({
    body: () => [
      orderWarning(isReordered(seen.items, old.items ?? {})),
      seen.tag !== MISSING && overrideWarnings(seen.name, rollbackChanges(old)(seen.items)),
      changes(rollbackChanges(old)(seen.items)),
      signature(),
    ],
    verb: t('Roll back'),
    ifChanged: [t('Compare with the newest version'), async () => step(await newest(seen.name))],
    run: async (field) => {
      const sent = send('POST', url(path`config/${seen.name}/rollback`, signed(field)), { json: { version }, revision: seen.tag });
      await sent.catch(explain({ 409: t('The set cannot extend the set that "extends" names.') }));
      return t('The set was published.');
    },
  });
  ask(t('Publish version {number} of {name} again?', { number: version, name: shown(first.name) }), step(first), { isWide: true });
}

/** @param {Seen} seen */
export function remove({ name, tag }) {
  ask(t('Delete {name}?', { name: shown(name) }), {
    body: () => [h('p', {}, t('Its items and overrides are deleted. Its history stays, so you can roll back.')), signature()],
    verb: t('Delete'),
    isDangerous: true,
    run: async (field) => {
      const sent = send('DELETE', url(path`config/${name}`, signed(field)), { revision: tag });
      await sent.catch(explain({ 409: t('Another set extends this one.') }));
      return t('The set was deleted.');
    },
  });
}
