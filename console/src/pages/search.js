// Everything whose name contains a text, and what could not be searched.

import { lines, operand, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { LEASES, SCAN, isLimited, keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { explainKey, keyStory } from '../ui/explanation.js';
import { endpoint } from '../ui/instances.js';
import { endedTable, liveTable } from '../ui/leases.js';
import { data, empty, link, panel, stateBadge, why } from '../ui/parts.js';
import { table } from '../ui/table.js';
import { keyTable } from './keys.js';
import { consulLocksNote, lockTable } from './locks.js';
import { serviceTable } from './services.js';
import { namespaceTable, namespaces, userTable, usersWith } from './sessions.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Instance } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @typedef {{kind: 'denied'} | {kind: 'too_many', after: string} | {kind: 'failed', error: string}} Unsearched */
/** @typedef {{rows: any[], total: number, unsearched: ?Unsearched}} Found */

/**
 * The results of one kind.
 * @typedef {object} Section
 * @property {string} title
 * @property {boolean} isDone
 * @property {Child} rows Falsy if nothing matches.
 * @property {Child} more
 * @property {string | false | null | undefined} gap Why matches may be missing.
 */

/** How many results of each kind are shown: at first, and on request. */
const [FEW, ALL] = [5, 1000];

/** The search for users needs a read and a watch for each namespace. */
const SEARCHED_NAMESPACES_MAX = 10;

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function search(view) {
  const text = view.text('q').trim();
  if (!text) return { title: t('Search'), command: '', body: panel(null, empty(t('Search names or IDs'))) };
  const isId = /^(?!0+$)[0-9a-f]{1,16}$/i.test(text);
  const sections = view.text('only')
    ? names(view, text)
    : [
        ...(isId ? [...leases(text, true), keySection(text)] : [keySection(text), ...leases(text, false)]),
        ...names(view, text),
        ...prefixes(text),
      ];
  const [found, gaps] = [sections.filter((one) => one.rows), sections.filter((one) => one.gap)];
  const nothing = gaps.length > 0 ? t('Nothing was found in the rest.') : t('No name contains this text.');
  const reasons = [...new Set(gaps.map(({ gap }) => gap))].map((gap) => {
    const titles = gaps.filter((one) => one.gap === gap).map(({ title }) => title);
    return h('li', {}, h('strong', {}, titles.join(', ')), ' · ', gap);
  });
  return {
    title: t('Search: “{text}”', { text: shown(text) }),
    above: view.text('only') ? [t('All results'), view.with({ only: null })] : undefined,
    command: isId && text.length === 16 ? `tenure lease get ${text}` : keyCommand(text),
    body: [
      found.map(({ title, rows, more }) => h('div', { 'data-key': title }, panel(title, rows, more && h('p.pager', {}, more)))),
      gaps.length > 0 && panel(t('Not searched completely'), h('ul.rows', {}, reasons)),
      sections.every((one) => one.isDone) ? found.length === 0 && panel(null, empty(nothing)) : panel(null, empty(t('Loading…'))),
      h(
        'p.note',
        {},
        t(
          'Keys and users are found by their exact beginning, and lease IDs only whole. Values are searched only in items, unless they are masked.',
        ),
      ),
      h(
        'p.note',
        {},
        h('a', { href: href('key', { key: text }) }, t('Open this text as a key')),
        ' · ',
        h('a', { href: href('events', { name: text }) }, t('Search the events')),
      ),
      consulLocksNote(),
    ],
  };
}

/** @param {Live<unknown>} live */
const failure = ({ error }) => error && (error.status === 403 ? t('You may not list these.') : why(error));

/** @param {string} title @param {string} all Its URL. @param {Live<any[]>} live @param {(rows: any[], at: number) => Node} draw @returns {Section} */
function ofList(title, all, live, draw) {
  const [rows, hasMore] = [live.data ?? [], live.headers.has('Tenure-Next-Page')];
  return {
    title,
    isDone: Boolean(live.data ?? live.error),
    rows: rows.length > 0 && draw(rows, live.at),
    more: hasMore && h('a', { href: all }, t('Show all')),
    gap: failure(live) ?? (hasMore && rows.length === 0 && t('Only the first ones were searched.')),
  };
}

/** @param {string} key */
function keyCommand(key) {
  const hasVanished = ![undefined, 'unknown', 'exists'].includes(explainKey(key).data?.kind);
  return `tenure ${hasVanished ? 'explain --as-key' : 'get --keys-only --prefix'} ${operand(key)}`;
}

/** Most texts are not keys, so one that the user may not read is no gap. @param {string} key @returns {Section} */
function keySection(key) {
  const { data, error } = explainKey(key);
  return {
    title: t('What happened to this key'),
    isDone: Boolean(data ?? error),
    rows: data && data.kind !== 'unknown' && keyStory(data),
    more: h('a', { href: href('key', { key }) }, t('All details')),
    gap: error && error.status !== 403 && why(error),
  };
}

/** @param {string} text @param {boolean} isId @returns {Section[]} */
function leases(text, isId) {
  const options = { ...LEASES, ...SCAN };
  const byName = { contains: text, limit: FEW };
  return [
    isId && ofList(t('Lease'), '', read(url('leases', { ids: text }), LEASES), liveTable),
    isId && ofList(t('Ended'), '', read(url('leases', { ids: text, ended: true }), options), endedTable),
    ofList(t('Leases'), href('leases', { holder: text }), read(url('leases', byName), options), liveTable),
    ofList(
      t('Locks'),
      href('locks', { contains: text }),
      read(url('locks', { ...byName, dates: true }), { ...keys(''), ...SCAN }),
      lockTable,
    ),
    ofList(
      t('Ended leases'),
      href('leases', { state: 'ended', holder: text }),
      read(url('leases', { ...byName, ended: true }), options),
      endedTable,
    ),
  ].flatMap((section) =>
    section ? [{ ...section, gap: section.gap || (isLimited() && t('Only those that you may see were searched.')) }] : [],
  );
}

/** @param {View} view @param {string} q @returns {Section[]} */
function names(view, q) {
  const only = view.text('only');
  /** @type {Live<Record<string, Found>>} */
  const live = read(url('search', { q, limit: only ? ALL : FEW }), { ...keys('/'), ...SCAN });
  /** @type {(page: string) => (rows: string[]) => Node} */
  const links = (page) => (rows) =>
    h(
      'ul.rows',
      {},
      rows.map((name) => h('li', {}, link(page, { name }, name))),
    );
  /** @type {[string, string, (rows: any[]) => Node][]} */
  const kinds = [
    ['services', t('Services'), serviceTable],
    ['instances', t('Instances'), instanceTable],
    ['sets', t('Configuration'), links('set')],
    ['items', t('Items'), itemTable],
    ['jobs', t('Jobs'), links('job')],
  ];
  return kinds
    .filter(([kind]) => !only || kind === only)
    .map(([kind, title, draw]) => {
      const { rows = [], total = 0, unsearched } = live.data?.[kind] ?? {};
      const all = !only && h('a', { href: view.with({ only: kind }) }, t('Show all'));
      return {
        title,
        isDone: Boolean(live.data ?? live.error),
        rows: rows.length > 0 && draw(rows),
        more: total > rows.length && [t('{count} more', { count: count(total - rows.length) }), all],
        gap: failure(live) ?? (unsearched && reason(unsearched)),
      };
    });
}

/** @param {Unsearched} unsearched */
function reason(unsearched) {
  if (unsearched.kind === 'denied') return t('You may not list these. Only the exact name was tried.');
  if (unsearched.kind === 'failed') return lines(unsearched.error);
  return t('There are too many. Those after {name} were not searched.', { name: shown(unsearched.after) });
}

/** @param {string} prefix @returns {Section[]} */
function prefixes(prefix) {
  return [
    ...(may() ? sessionSections(prefix) : []),
    ofList(t('Keys'), href('keys', { prefix }), read(url('keys', { prefix, limit: FEW }), keys(prefix)), (rows) => keyTable(rows)),
  ];
}

/** The namespaces of web sessions, and the users in each. @param {string} prefix @returns {Section[]} */
function sessionSections(prefix) {
  const live = namespaces(SEARCHED_NAMESPACES_MAX);
  const all = live.data ?? [];
  const matches = all.filter(({ name }) => name.toLowerCase().includes(prefix.toLowerCase()));
  const usersIn = (/** @type {string} */ namespace, /** @type {string} */ title) =>
    ofList(title, href('sessions', { namespace }), usersWith(namespace, prefix, FEW), (rows) => userTable(namespace, rows));
  return [
    {
      title: t('Session namespaces'),
      isDone: Boolean(live.data ?? live.error),
      rows: matches.length > 0 && namespaceTable(matches),
      more: false,
      gap: failure(live) ?? (live.headers.has('Tenure-Next-Page') && t('Only the first ones were searched.')),
    },
    ...all.map(({ name }) => usersIn(name, t('Sessions in {namespace}', { namespace: name }))),
    usersIn('', t('Sessions')),
  ];
}

/** @param {Instance[]} rows */
function instanceTable(rows) {
  return table(rows, ({ service, id }) => [service, id], [
    [t('Instance'), ({ service, id }) => link('service', { name: service, instance: id }, id)],
    [t('Service'), ({ service }) => data(service)],
    [t('Address'), (instance) => data(endpoint(instance)), 'mono'],
    [t('State'), ({ state }) => stateBadge(state), 'tight'],
  ]);
}

/** @param {{set: string, item: string, value?: string}[]} rows */
function itemTable(rows) {
  return table(rows, (row) => row, [
    [t('Item'), ({ set, item }) => link('set', { name: set, item }, item)],
    [t('Set'), ({ set }) => data(set)],
    rows.some((row) => row.value) && [t('Value'), ({ value }) => data(value), 'mono'],
  ]);
}
