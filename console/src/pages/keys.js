// The keys as a tree, one folder at a time.

import { send } from '../lib/api.js';
import { fromBytes, operand, shown, toBytes, unescape } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { ask, editor, input } from '../ui/dialog.js';
import { button, empty, filter, leaseLink, link, panel } from '../ui/parts.js';
import { list, table } from '../ui/table.js';

/** @import { Text } from '../lib/bytes.js' */
/** @import { Folder, Key } from '../lib/model.js' */

const SLASH = 0x2f;

/** Links to the folders above a key or a prefix. @param {Text} key */
export function folders(key) {
  const bytes = toBytes(key);
  const ends = [...bytes.keys()].filter((place) => bytes[place] === SLASH).map((place) => place + 1);
  const links = ends.map((end, place) =>
    link('keys', { prefix: fromBytes(bytes.slice(0, end)) }, fromBytes(bytes.slice(ends[place - 1] ?? 0, end))),
  );
  return h('nav.folders', { 'aria-label': t('Folders') }, h('a', { href: href('keys') }, t('All keys')), links);
}

/** @param {(Key | Folder)[]} rows @param {number} [start] How many bytes of each name to leave out. */
export function keyTable(rows, start = 0) {
  const rest = (/** @type {Text} */ name) => fromBytes(toBytes(name).slice(start)) || name;
  const name = (/** @type {Key | Folder} */ row) =>
    'key' in row
      ? link('key', { key: row.key }, rest(row.key))
      : h('strong.folder', {}, link('keys', { prefix: row.prefix }, rest(row.prefix)));
  const hasKeys = rows.some((row) => 'key' in row);
  return table(rows, (row) => ('key' in row ? shown(row.key) : [shown(row.prefix)]), [
    [t('Key'), name, 'mono'],
    rows.some((row) => 'count' in row) && [t('Count'), (row) => 'count' in row && count(row.count), 'number.tight'],
    rows.some((row) => 'lease' in row) && [t('Lease'), (row) => 'lease' in row && leaseLink(row.lease), 'wide.tight'],
    hasKeys && [t('Version'), (row) => 'key' in row && row.version, 'wide.number.tight'],
    hasKeys && [t('Revision'), (row) => 'key' in row && row.mod_revision, 'number.tight'],
  ]);
}

/** @param {import('../lib/url.js').View} view @returns {import('../ui/parts.js').Page} */
export function tree(view) {
  const prefix = view.bytes('prefix');
  /** @type {import('../lib/live.js').Live<(Key | Folder)[]>} */
  const live = read(url('keys', { prefix, separator: '/', limit: ROWS, page: view.text('page') }), keys(prefix));
  const ifEmpty = empty(
    prefix ? t('No key has this prefix.') : t('There are no keys.'),
    `tenure put ${prefix ? operand(prefix) : ''}greeting hello`,
  );
  return {
    title: t('Keys'),
    actions: may() && button(t('New key'), () => create(prefix)),
    command: `tenure get --keys-only --prefix ${operand(prefix)}`,
    body: panel(
      null,
      h('div.toolbar', {}, folders(prefix), filter(view, 'prefix', t('Key begins with…'))),
      list(live, view, ifEmpty, (rows) => keyTable(rows, toBytes(prefix).lastIndexOf(SLASH) + 1)),
    ),
  };
}

/** @param {Text} prefix */
function create(prefix) {
  /** @type {import('../ui/dialog.js').Step['run']} */
  const run = async (field) => {
    const bytes = unescape(field('key'));
    if (!bytes) throw new Error(t('A backslash must begin \\xNN, \\n, \\r, \\t or \\\\.'));
    await send('PUT', url('key', { key: fromBytes(bytes) }), { body: field('value'), revision: 0 }).catch((error) => {
      throw error.status === 412 ? new Error(t('This key exists already.')) : error;
    });
    return t('The key was saved.');
  };
  const body = [input('key', t('Key'), { value: shown(prefix), required: true }), editor('value', t('Value'), '')];
  ask(t('New key'), { body, verb: t('Save'), run }, { isWide: true });
}
