// What needs attention, what the cluster is doing, and which leases have just expired.

import { h } from '../lib/dom.js';
import { count, size, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { LEASES, SCAN, isEtcd, members, summary } from '../lib/reads.js';
import { href } from '../lib/url.js';
import { chart } from '../ui/chart.js';
import { recentEvents } from '../ui/events.js';
import { leaseName, resources } from '../ui/leases.js';
import { data, empty, link, panel, time } from '../ui/parts.js';
import { loaded, table } from '../ui/table.js';
import { attention } from './attention.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Lease } from '../lib/model.js' */

/** How many expired leases are shown. Those with a lock can take all places but one. */
const EXPIRED = 6;

/** @param {import('../lib/url.js').View} view @returns {import('../ui/parts.js').Page} */
export function overview(view) {
  const charts = [
    !isEtcd() && [chart('grants', t('Grants')), chart('renewals', t('Renewals')), chart('expiries', t('Expiries'))],
    chart('writes', t('Writes')),
  ];
  return {
    title: t('Overview'),
    command: 'tenure status',
    body: [
      attention(view),
      tiles(),
      isEtcd()
        ? h('p.note', {}, t('Locks, late leases, grants and expiries need Tenure. This cluster runs etcd.'))
        : panel(t('Recently expired'), expired()),
      h('div.charts', {}, charts),
      recentEvents(),
    ],
  };
}

function tiles() {
  const [status, live] = [summary().data, members(2000)];
  const cluster = live.error ? undefined : live.data;
  const leases = status?.leases;
  /** @type {(target: string, name: string, value: Child, tone?: string | false) => Node} */
  const tile = (target, name, value, tone) =>
    h(tone ? `a.panel.tile.${tone}` : 'a.panel.tile', { href: target }, h('span', {}, name), h('strong', {}, value ?? '–'));
  const answering = cluster?.members.filter((one) => one.status).length;
  return h(
    'div.tiles',
    {},
    !isEtcd() && [
      tile(href('leases'), t('Active leases'), leases && count(leases.active)),
      tile(href('leases', { state: 'waiting' }), t('Waiting for a lock'), leases && count(leases.waiting)),
      tile(href('leases', { state: 'late' }), t('Late'), leases && count(leases.late), Boolean(leases?.late) && 'warn'),
    ],
    tile(
      href('cluster'),
      t('Members'),
      cluster && [answering, h('small', {}, ` / ${cluster.members.length}`)],
      cluster && answering !== cluster.members.length && (cluster.voters_reached > cluster.voters / 2 ? 'warn' : 'bad'),
    ),
    tile(
      href('keys'),
      t('Store'),
      status && [size(status.db_size_in_use), status.db_size_quota ? h('small', {}, ` / ${size(status.db_size_quota)}`) : null],
      status?.alarms.includes('NOSPACE') ? 'bad' : Boolean(status?.quota_warning) && 'warn',
    ),
  );
}

/** A lease with a lock expires if its holder has crashed. Many others are meant to expire, and must not crowd it out. */
function expired() {
  /** @type {Live<Lease[]>[]} */
  const [claiming, all] = [
    read(`leases?state=expired&with_claims&limit=${EXPIRED - 1}`, { ...LEASES, ...SCAN }),
    read(`leases?state=expired&limit=${EXPIRED}`, { ...LEASES, ...SCAN }),
  ];
  return loaded(all, (newest) => {
    const rows = [...(claiming.data ?? []), ...newest.filter((lease) => !lease.claims)].slice(0, EXPIRED);
    if (newest.length === 0) return empty(t('No lease has expired yet.'), 'tenure lease grant 2s --holder worker-1');
    return [
      table(rows, (lease) => [lease.id, lease.end?.at], [
        [t('Holder'), (lease) => link('lease', { id: lease.id }, leaseName(lease))],
        [t('Resource'), (lease) => (lease.claims ? resources(lease) : data(lease.holder && lease.keys?.[0]))],
        [t('Ended at'), (lease) => time(lease.end?.at), 'number.tight'],
      ]),
      h('p.pager', {}, h('a', { href: href('leases', { state: 'expired' }) }, t('Show all'))),
    ];
  });
}
