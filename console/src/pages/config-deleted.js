// The deleted configuration sets, each with a button that restores it.

import { get } from '../lib/api.js';
import { shown } from '../lib/bytes.js';
import { t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, SCAN, keys, may } from '../lib/reads.js';
import { path, url } from '../lib/url.js';
import { button, data, link, none, panel, time, toast, why } from '../ui/parts.js';
import { list, table } from '../ui/table.js';
import { rollBack } from './config-history.js';
import { MISSING } from './config-publish.js';

/** @import { Live } from '../lib/live.js' */
/** @typedef {{set: string, version: ?number, deleted_at_unix_ms: ?number, author?: string, note?: string}} Deleted */

/** @param {string} prefix */
export function deletedSets(prefix) {
  /** @type {Live<Deleted[]>} */
  const live = read(url('config', { deleted: true, prefix, limit: ROWS }), { ...keys('/config'), ...SCAN });
  return Boolean(live.data?.length) && panel(t('Deleted sets'), list(live, null, null, deletedTable));
}

/** @param {Deleted[]} rows */
function deletedTable(rows) {
  return table(rows, (one) => one.set, [
    [t('Set'), ({ set }) => link('set', { name: set }, set)],
    [t('Deleted at'), ({ deleted_at_unix_ms: at }) => (at ? time(at) : none())],
    [t('Author'), ({ author, note }) => (author ? [data(author), note && [' · ', data(note)]] : none())],
    may() && [
      t('Actions'),
      ({ set, version }) => version && button(t('Restore'), () => restore(set, version), { of: shown(set) }),
      'actions',
    ],
  ]);
}

/** @param {string} name @param {number} version */
function restore(name, version) {
  return get(url(path`config/${name}`, { version })).then(
    ({ data: items }) => document.querySelector('dialog') || rollBack({ name, items: {}, tag: MISSING }, { version, items }),
    (error) => toast(why(error)),
  );
}
