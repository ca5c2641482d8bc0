// Tables, their pages, and what a view shows until its data has arrived.

import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { why } from './parts.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { View } from '../lib/url.js' */

/**
 * A heading, the content of a cell, and its classes. `wide` hides the column on phones. `clip` keeps a cell on one line, and shows its
 * whole text as a tooltip. `false` stands for a column that is left out.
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
  const td = (/** @type {Child} */ content, /** @type {string | undefined} */ classes) => {
    const cell = h(tag('td', classes), {}, content);
    if (classes?.includes('clip')) cell.setAttribute('title', cell.textContent);
    return cell;
  };
  const row = (/** @type {T} */ one) =>
    h(
      'tr',
      { 'data-key': JSON.stringify(key(one)) },
      columns.map(([, cell, classes]) => td(cell(one), classes)),
    );
  return h('table', {}, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows.map(row)));
}

/** The content once the data has arrived, or else why it has not. @template T @param {Live<T>} live @param {(data: T) => Child} draw */
export function loaded(live, draw) {
  if (live.data !== undefined) return draw(live.data);
  return live.error ? h('div.empty', {}, h('p', {}, why(live.error))) : h('div.empty.loading', {}, h('p', {}, t('Loading…')));
}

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
    const links = view && [
      view.text('page') && h('a', { href: view.with({}) }, t('First page')),
      next && h('a', { href: view.with({ page: next }), rel: 'next' }, t('Next page')),
    ];
    const pager = links
      ? links.some(Boolean) && h('nav.pager', { 'aria-label': t('Pages') }, links)
      : next && h('p.pager', {}, t('There are more.'));
    return [rows.length > 0 ? draw(rows) : ifEmpty, pager];
  });
}
