// The past and present overrides of a configuration set with their values, from the timeline.

import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, SCAN, keys, summary } from '../lib/reads.js';
import { path, url } from '../lib/url.js';
import { itemValue } from '../ui/diff.js';
import { data, none, panel, time } from '../ui/parts.js';
import { table } from '../ui/table.js';

/** @import { Json } from '../lib/json.js' */
/** @import { Live } from '../lib/live.js' */

/**
 * @typedef {{item: string, value?: Json, revision: number, by: ?string, end: ?string, set_at_unix_ms: ?number, ended_at_unix_ms: ?number}} Row
 * @typedef {{overrides: Row[], has_older: boolean, gaps: {until_unix_ms: number}[]}} History
 */

/** `undefined` without a timeline, as on etcd. The page masks the secrets, so that the user can reveal them. @param {string} name */
export function readOverrideHistory(name) {
  if (!summary().data?.is_tenure) return undefined;
  const route = url(path`config/${name}/history/overrides`, { limit: ROWS, show_secrets: true });
  return /** @type {Live<History>} */ (read(route, { ...keys('/config'), ...SCAN })).data;
}

/** @param {History} history */
export function overrideHistory({ overrides, has_older, gaps }) {
  const missing = gaps.map(({ until_unix_ms: until }) =>
    h('p.pager', {}, until ? [t('Overrides before this time may be missing:'), ' ', time(until)] : t('Overrides are not recorded yet.')),
  );
  const rows = overrides.length > 0 && overrideTable(overrides.toReversed());
  return (rows || gaps.length > 0) && panel(t('History of overrides'), rows, has_older && h('p.pager', {}, t('There are more.')), missing);
}

/** @param {Row[]} rows */
function overrideTable(rows) {
  /** @type {Record<string, string>} */
  const ends = { expired: t('expired'), ended_early: t('ended early'), replaced: t('replaced') };
  return table(rows, (one) => [one.revision, one.item], [
    [t('Item'), ({ item }) => data(item)],
    [t('Value'), ({ item, value }) => (value === undefined ? h('span.muted', {}, t('not recorded')) : itemValue(item, value))],
    [t('Started'), ({ set_at_unix_ms: at }) => (at ? time(at) : none())],
    [t('Ended at'), ({ ended_at_unix_ms: at, end }) => (at && end ? [time(at), ' · ', ends[end] ?? end] : none())],
    [t('Author'), ({ by }) => (by ? data(by) : none())],
  ]);
}
