// What needs attention, what the cluster is doing, and which leases have just expired.

import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, size, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { COPY, LEASES, isEtcd, keys, summary } from '../lib/reads.js';
import { href } from '../lib/url.js';
import { chart } from '../ui/chart.js';
import { leaseBar } from '../ui/leases.js';
import { badge, data, empty, leaseLink, link, panel, time } from '../ui/parts.js';
import { list, table } from '../ui/table.js';
import { memberName, members } from './cluster.js';
import { JOBS, result } from './jobs.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Job, Lease, Lock, Service } from '../lib/model.js' */
/** @typedef {{tone: import('../ui/parts.js').Tone, kind: string, href: string, name: string, detail: Child}} Concern */

/** How many concerns of one kind are shown. */
const SHOWN = 5;

/** A queue of this length needs attention. */
const LONG_QUEUE = 3;

/** @returns {import('../ui/parts.js').Page} */
export function overview() {
  const expired = isEtcd() ? null : /** @type {Live<Lease[]>} */ (read('leases?state=expired&limit=6', LEASES));
  const charts = [!isEtcd() && [chart('grants', t('Grants')), chart('expiries', t('Expiries'))], chart('writes', t('Writes'))];
  return {
    title: t('Overview'),
    command: 'tenure status',
    body: [
      tiles(),
      h('div.charts', {}, charts),
      h('div.columns', {}, panel(t('Needs attention'), attention()), expired && panel(t('Recently expired'), recent(expired))),
      isEtcd() && h('p.note', {}, t('Locks, late leases, grants and expiries need Tenure. This cluster runs etcd.')),
    ],
  };
}

function tiles() {
  const [status, cluster] = [summary().data, members(2000).data];
  const leases = status?.leases;
  const tile = (/** @type {string} */ target, /** @type {string} */ name, /** @type {Child} */ value) =>
    h('a.panel.tile', { href: target }, h('span', {}, name), h('strong', {}, value ?? '–'));
  return h(
    'div.tiles',
    {},
    !isEtcd() && [
      tile(href('leases'), t('Active leases'), leases && count(leases.active)),
      tile(href('leases', { state: 'pending' }), t('Pending'), leases && count(leases.pending)),
      tile(href('leases', { state: 'late' }), t('Late'), leases && count(leases.late)),
    ],
    tile(
      href('cluster'),
      t('Members'),
      cluster && [cluster.members.filter((one) => one.status).length, h('small', {}, ` / ${cluster.members.length}`)],
    ),
    tile(
      href('keys'),
      t('Store'),
      status && [size(status.db_size_in_use), status.db_size_quota ? h('small', {}, ` / ${size(status.db_size_quota)}`) : null],
    ),
  );
}

function attention() {
  /** @type {Live<Service[]>} */
  const services = read(`services?unhealthy&limit=${SHOWN}`, COPY);
  /** @type {Live<Job[]>} */
  const jobs = read('jobs?limit=1000', JOBS);
  const late = isEtcd() ? null : /** @type {Live<Lease[]>} */ (read(`leases?state=late&limit=${SHOWN}`, LEASES));
  const locks = isEtcd() ? null : /** @type {Live<Lock[]>} */ (read(`locks?contended&limit=${SHOWN}`, keys('')));
  const concerns = [
    ...ofCluster(),
    ...(services.data ?? []).map(ofService),
    ...(jobs.data ?? []).flatMap(ofJob).slice(0, SHOWN),
    ...(late?.data ?? []).map((lease) => ofLease(lease, late?.at ?? 0)),
    ...(locks?.data ?? []).filter((lock) => lock.waiting >= LONG_QUEUE).map(ofLock),
  ];
  const reads = [summary(), services, jobs, late, locks].filter((live) => live !== null);
  const unknown =
    reads.some((live) => live.error && live.data === undefined) &&
    h('p.note', {}, t('Some of the data cannot be read, so this list may be incomplete.'));
  if (concerns.length === 0) return unknown || empty(reads.every((live) => live.data) ? t('Nothing needs attention.') : t('Loading…'));
  const row = (/** @type {Concern} */ { tone, kind, href, name, detail }) =>
    h(
      'li.inline',
      { 'data-key': kind + href + name },
      h('span.kind', {}, badge(tone, kind)),
      h('a.grow', { href }, h('bdi', {}, name)),
      h('span.muted', {}, detail),
    );
  return [h('ul.rows', {}, concerns.map(row)), unknown];
}

/** @returns {Concern[]} */
function ofCluster() {
  const { alarms = [], quota_warning } = summary().data ?? {};
  const cluster = members(2000).data;
  const silent = cluster?.members.filter((member) => !member.status) ?? [];
  /** @type {(tone: Concern['tone'], kind: string, name: string, detail?: string) => Concern} */
  const concern = (tone, kind, name, detail) => ({ tone, kind, href: href('cluster'), name, detail });
  return [
    ...(cluster && !cluster.members.some((member) => member.status?.is_leader) ? [concern('bad', t('Cluster'), t('no leader'))] : []),
    ...alarms.map((alarm) => concern('bad', t('Alarm'), alarm)),
    ...silent.map((member) => concern('bad', t('Member'), shown(memberName(member)), t('unreachable'))),
    ...(quota_warning ? [concern('warn', t('Store'), t('The store is {percent} % full.', { percent: quota_warning.used_percent }))] : []),
  ];
}

/** @param {Service} service @returns {Concern} */
function ofService({ service, healthy, critical, late, maintenance }) {
  const detail = t('{healthy} of {all} healthy', { healthy, all: healthy + critical + late + maintenance });
  return {
    tone: critical || !healthy ? 'bad' : 'warn',
    kind: t('Service'),
    href: href('service', { name: service }),
    name: shown(service),
    detail,
  };
}

/** @param {Job} job @returns {Concern[]} */
function ofJob({ job, last_result, missed_count, runners }) {
  const [tone, failure] = last_result ? result(last_result) : [];
  const missed = missed_count > 0 && t('missed: {count}', { count: count(missed_count) });
  const detail = runners?.length === 0 ? t('nobody runs it') : tone === 'bad' ? failure : missed;
  return detail
    ? [{ tone: detail === missed ? 'warn' : 'bad', kind: t('Job'), href: href('job', { name: job }), name: shown(job), detail }]
    : [];
}

/** @param {Lease} lease @param {number} at @returns {Concern} */
function ofLease(lease, at) {
  return {
    tone: 'warn',
    kind: t('Late'),
    href: href('lease', { id: lease.id }),
    name: shown(lease.holder ?? lease.id),
    detail: leaseBar(lease, at),
  };
}

/** @param {Lock} lock @returns {Concern} */
function ofLock({ name, waiting }) {
  return {
    tone: 'info',
    kind: t('Queue'),
    href: href('lock', { name }),
    name: shown(name),
    detail: t('{count} waiting', { count: count(waiting) }),
  };
}

/** @param {Live<Lease[]>} live */
function recent(live) {
  if (!live.data?.length)
    return list(live, null, empty(t('No lease has expired yet.'), 'tenure lease grant 2s --holder worker-1'), () => null);
  return table(live.data, (lease) => [lease.id, lease.end?.at], [
    [t('Holder'), (lease) => (lease.holder ? link('lease', { id: lease.id }, lease.holder) : leaseLink(lease.id)), 'clip'],
    [t('Resource'), (lease) => data(lease.claims?.[0]?.resource ?? lease.keys?.[0]), 'wide.clip'],
    [t('Ended at'), (lease) => time(lease.end?.at), 'number.tight'],
  ]);
}
