// Tables, their pages, and what a view shows until its data has arrived.

import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { why } from './parts.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { View } from '../lib/url.js' */

/**
 * A heading, the content of a cell, and its classes. Text wraps, unless the column is `tight`, a `timer` or has `actions`. `false` stands for
 * a column that is left out.
 * @template T
 * @typedef {[string, (row: T) => Child, string?] | false} Column
 */

/** @template T @param {T[]} rows @param {(row: T) => unknown} key @param {Column<T>[]} all */
export function table(rows, key, all) {
  const columns = all.filter((column) => column !== false);
  const tag = (/** @type {string} */ name, /** @type {string | undefined} */ classes) => (classes ? `${name}.${classes}` : name);
  const headings = columns.map(([heading, , classes]) =>
    h(tag('th', classes), { scope: 'col' }, classes?.includes('actions') ? h('span.hidden', {}, heading) : heading),
  );
  const row = (/** @type {T} */ one) =>
    h(
      'tr',
      { 'data-key': JSON.stringify(key(one)) },
      columns.map(([heading, content, classes]) => {
        const cell = h(tag('td', classes), { 'data-label': heading }, content(one));
        cell.classList.toggle('blank', !cell.firstChild || cell.textContent === '–');
        return cell;
      }),
    );
  return h('table', {}, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows.map(row)));
}

/** The width of the window at which a table did not fit. @type {WeakMap<Element, number>} */
const tooWideAt = new WeakMap();

/** Shows rows as cards if their columns do not fit side by side. Call it after each drawing. */
export function fitTables() {
  const tables = [...document.querySelectorAll('table')];
  // On a phone, `innerWidth` grows with content that is too wide.
  const width = document.documentElement.clientWidth;
  // They stay cards while the width is the same, because measuring them again would make a scrolled page jump.
  const apply = () => tables.forEach((one) => one.classList.toggle('cards', tooWideAt.get(one) === width));
  apply();
  tables.filter((one) => one.offsetWidth > (one.parentElement?.clientWidth ?? 0) + 1).forEach((one) => tooWideAt.set(one, width));
  apply();
}

/** The content once the data has arrived, or else why it has not. @template T @param {Live<T>} live @param {(data: T) => Child} draw */
export function loaded(live, draw) {
  if (live.data !== undefined) return draw(live.data);
  return live.error ? h('div.empty', {}, h('p', {}, why(live.error))) : h('div.empty.loading', {}, h('p', {}, t('Loading…')));
}

/** The agent names only the next page of a list. This has the way back for each that the user has opened. @type {Map<string, string>} */
const previousPages = new Map();

/**
 * A page of a list, with links to other pages.
 * @template T
 * @param {Live<T[]>} live
 * @param {View | null} view `null` if the view shows only the first page.
 * @param {Child} ifEmpty
 * @param {(rows: T[]) => Child} draw
 */
export function list(live, view, ifEmpty, draw) {
  return loaded(live, (rows) => {
    const next = live.headers.get('Tenure-Next-Page');
    return [rows.length > 0 ? draw(rows) : ifEmpty, view ? pager(view, next) : next && h('p.pager', {}, t('There are more.'))];
  });
}

/** @param {View} view @param {string | null} [next] */
export function pager(view, next) {
  const [here, there] = [view.with({ page: view.text('page') }), view.with({ page: next })];
  const previous = previousPages.get(here);
  const links = [
    view.text('page') && h('a', { href: view.with({}) }, t('First page')),
    previous && h('a', { href: previous, rel: 'prev' }, t('Previous page')),
    next && h('a', { href: there, rel: 'next', onclick: () => previousPages.set(there, here) }, t('Next page')),
  ];
  return links.some(Boolean) && h('nav.pager', { 'aria-label': t('Pages') }, links);
}
