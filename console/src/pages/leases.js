// The lease table.

import { operand, quoted } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { LEASES, ROWS, SCAN, isEtcd, summary } from '../lib/reads.js';
import { url } from '../lib/url.js';
import { endedTable, liveTable } from '../ui/leases.js';
import { empty, filter, panel, tabs } from '../ui/parts.js';
import { list } from '../ui/table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Lease } from '../lib/model.js' */

/** @param {import('../lib/url.js').View} view @returns {import('../ui/parts.js').Page} */
export function leases(view) {
  const [state, holder] = [view.text('state'), view.text('holder')];
  const isEnded = ['ended', 'expired', 'revoked'].includes(state);
  // These tabs are no states: each has its own parameter and option.
  const isSwitch = ['ended', 'waiting'].includes(state);
  const query = {
    ended: isEnded,
    waiting: state === 'waiting',
    state: !isSwitch && state,
    contains: holder,
    by_time_left: !isEnded,
    limit: ROWS,
    page: view.text('page'),
  };
  /** @type {Live<Lease[]>} */
  const live = read(url('leases', query), { ...LEASES, share: 3 * SCAN.share });
  const counts = summary().data?.leases;
  const label = (/** @type {string} */ text, /** @type {number | undefined} */ number) => [
    text,
    number !== undefined && h('span.count', {}, count(number)),
  ];
  /** @type {[string, import('../lib/dom.js').Child][]} */
  const choices = [
    ['', label(t('Live'), counts ? counts.active + counts.pending + counts.late : undefined)],
    ['waiting', label(t('Waiting for a lock'), counts?.waiting)],
    ['late', label(t('Late'), counts?.late)],
    ['ended', t('Ended')],
    ['expired', t('Expired')],
  ];
  /** @type {Record<string, string>} */
  const fillings = {
    '': 'tenure lease grant 30s --holder worker-1',
    waiting: 'for i in 1 2; do tenure lock run locks/demo -- sleep 30 & done',
    late: 'tenure lease grant 1s --grace 1m',
  };
  const ifEmpty = empty(
    holder ? t('No lease matches.') : t('There are no such leases.'),
    holder ? '' : isEnded ? 'tenure lease grant 2s' : fillings[state],
  );
  const flags = isSwitch ? ` --${state}` : state && ` --state ${quoted(state)}`;
  return {
    title: t('Leases'),
    // Its option --holder takes only a whole name.
    command: `tenure lease ls${flags}${holder && ` | grep -iF ${operand(holder)}`}`,
    body: panel(
      null,
      isEtcd()
        ? h('p.note', {}, t('Holders, resources, states and ended leases need Tenure. This cluster runs etcd.'))
        : h('div.toolbar', {}, tabs(view, 'state', choices, t('State')), filter(view, 'holder', t('Holder contains…'))),
      list(live, view, ifEmpty, (rows) => (isEnded ? endedTable(rows) : liveTable(rows, live.at))),
    ),
  };
}
