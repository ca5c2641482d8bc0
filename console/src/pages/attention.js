// The problems that the agent has found, worst first.

import { lines } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { href } from '../lib/url.js';
import { lasted } from '../ui/events.js';
import { leaseBar } from '../ui/leases.js';
import { badge, data, dotted, panel, result, time, wrapping } from '../ui/parts.js';
import { loaded } from '../ui/table.js';

/** @import { Child } from '../lib/dom.js' */
/** @import { Fact, Problems } from '../lib/model.js' */
/** @typedef {{area: string, target: string, title?: string, detail?: Child}} Wording `title` replaces the problem's name. */

/** How many problems are shown at first. */
const SHOWN = 8;

/** @param {import('../lib/url.js').View} view */
export function attention(view) {
  /** @type {import('../lib/live.js').Live<Problems>} The agent shares one result among all readers. */
  const live = read('problems', { every: 500, isCheap: true });
  const { problems = [], total = 0, total_is_exact: isExact, unchecked = [] } = live.data ?? {};
  const rows = (view.text('all') ? problems : problems.slice(0, SHOWN)).map((problem) => row(problem, live.at));
  const rest = { count: count(total - rows.length) };
  const all = rows.length < problems.length && h('a', { href: view.with({ all: 1 }) }, t('Show all'));
  const verdict =
    unchecked.length > 0
      ? h('p.note', {}, t('No problem was found.'))
      : h('p.verdict.good', {}, t('All is well. Nothing needs attention.'));
  return panel(
    [t('Needs attention'), rows.length > 0 && badge(toneOf(problems[0]), count(total) + (isExact ? '' : '+'))],
    loaded(live, () => (rows.length > 0 ? h('ul.rows.concerns', {}, rows) : verdict)),
    total > rows.length && h('p.pager', {}, isExact ? t('{count} more', rest) : t('over {count} more', rest), all),
    notes(unchecked),
  );
}

/** @param {Fact} problem */
const toneOf = ({ severity }) => (severity === 'critical' ? 'bad' : severity === 'warning' ? 'warn' : 'info');

/** @param {Fact} problem @param {number} readAt */
function row(problem, readAt) {
  const { kind, name, at, lease } = problem;
  const { area, target, title, detail } = WORDINGS[kind](problem, readAt);
  return h(
    'li',
    { 'data-key': JSON.stringify([kind, name, lease?.id ?? lease, at]) },
    h('span', {}, badge(toneOf(problem), area)),
    h('a', { href: target }, title ?? data(name)),
    h('span.muted', {}, dotted(detail, at && time(at))),
  );
}

/** @param {string} area @param {Child} [detail] */
const ofCluster = (area, detail) => ({ area, target: href('cluster'), detail });

/** @param {Fact} problem @param {Child} detail */
const ofService = ({ name }, detail) => ({ area: t('Service'), target: href('service', { name }), detail });

/** @param {Fact} problem */
const ofHealth = (problem) =>
  ofService(problem, t('{healthy} of {all} healthy', { healthy: problem.healthy ?? 0, all: problem.instances }));

/** @param {Fact} problem @param {Child} detail */
const ofJob = ({ name }, detail) => ({ area: t('Job'), target: href('job', { name }), detail });

/** @param {Fact} problem @param {Child} detail */
const ofPool = ({ name, slot, lease }, detail) => ({
  area: t('Pool'),
  target: href('pool', { name, slot: slot?.toString(), worker: lease }),
  detail,
});

/** @param {Fact} problem */
const slotCounts = (problem) => ({ count: count(problem.count), all: count(problem.slots) });

/** @param {Fact} one */
const ofExpiries = (one) => ({
  area: t('Leases'),
  target: href('events', { group: 'expired', after: one.after, before: one.before }),
  title: t('{count} leases expired together', { count: count(one.count) }),
  detail: one.name && data(one.name),
});

/** @type {Record<string, (problem: Fact, readAt: number) => Wording>} */
const WORDINGS = {
  no_leader: () => ({ ...ofCluster(t('Cluster')), title: t('no leader') }),
  alarm: ({ name }) =>
    ofCluster(
      t('Alarm'),
      name === 'NOSPACE' && t('The store is full, so writes and new locks fail. Delete keys and compact, or raise the quota.'),
    ),
  member_unreachable: () => ofCluster(t('Member'), t('unreachable')),
  disk_hung: () => ofCluster(t('Member'), t('its disk hangs')),
  store_nearly_full: (one) => ({ ...ofCluster(t('Store')), title: t('The store is {percent} % full.', { percent: one.used_percent }) }),
  quorum_lost: (one) => ({ ...ofCluster(t('Cluster'), lasted(one)), title: t('quorum lost') }),
  service_lost: (one) =>
    ofService(
      one,
      one.remaining
        ? t('lost {lost} of {all} instances', { lost: one.lost, all: one.lost + one.remaining })
        : t('its last instance has failed'),
    ),
  service_down: ofHealth,
  service_failing: ofHealth,
  service_cut_off: (one) => ofService(one, t('{late} instances may have lost the cluster', { late: count(one.late) })),
  catalog_large: ({ instances }) => ({
    area: t('Service'),
    target: href('services'),
    detail: t('{instances} instances: agents keep only the services that they use', { instances: count(instances) }),
  }),
  service_late: ofHealth,
  service_in_maintenance: (one) => ofService(one, t('maintenance')),
  service_warning: (one) => ofService(one, t('a check warns')),
  node_failing: ({ name, check }) => ({
    area: t('Node'),
    target: href('services', { tab: 'nodes', prefix: name }),
    detail: dotted(t('critical'), data(check)),
  }),
  node_down: () => ({ area: t('Node'), target: href('services', { tab: 'nodes' }), detail: t('unreachable') }),
  job_failed: (one) => ofJob(one, result(one.result)[1]),
  job_without_runner: (one) => ofJob(one, t('nobody runs it')),
  job_hung: (one) => ofJob(one, t('a run hangs')),
  job_missed: (one) => ofJob(one, t('missed: {count}', { count: count(one.count) })),
  job_unreadable: (one) => ofJob(one, t('unreadable')),
  slots_unheld: (one) => ofPool(one, dotted(t('{count} of {all} slots have no holder', slotCounts(one)), !one.workers && t('no worker'))),
  slots_reserved: (one) => ofPool(one, t('{count} of {all} slots wait for a worker that has left', slotCounts(one))),
  slot_stuck: (one) =>
    ofPool(
      one,
      dotted(
        data(one.holder || one.lease),
        t('has not stopped its work on slot {slot}', { slot: one.slot }),
        one.count > 1 && t('{count} more', { count: count(one.count - 1) }),
      ),
    ),
  set_unreadable: ({ name }) => ({ area: t('Set'), target: href('set', { name }), detail: t('unreadable') }),
  mass_expiry: ofExpiries,
  expiry_burst: ofExpiries,
  lease_late: ({ lease }, readAt) => ({ area: t('Late'), target: href('lease', { id: lease.id }), detail: leaseBar(lease, readAt) }),
  long_queue: ({ name, waiting }) => ({
    area: t('Queue'),
    target: href('lock', { name }),
    detail: t('{count} waiting', { count: count(waiting) }),
  }),
};

/** One note for all areas with the same reason. @param {Fact[]} unchecked */
function notes(unchecked) {
  /** @type {Record<string, string>} */
  const areas = {
    cluster: t('Cluster'),
    services: t('Services'),
    nodes: t('Nodes'),
    jobs: t('Jobs'),
    pools: t('Pools'),
    config: t('Configuration'),
    leases: t('Leases'),
    locks: t('Locks'),
    events: t('Events'),
  };
  return [...new Set(unchecked.map(reason))].map((text) => {
    const names = unchecked.filter((one) => reason(one) === text).map(({ area }) => areas[area]);
    return h('p.note', {}, dotted(t('Not checked completely: {areas}', { areas: names.join(', ') }), wrapping(text)));
  });
}

/** @param {Fact} unchecked */
function reason({ kind, checked, error, text }) {
  if (kind === 'denied') return t('You may not list these.');
  if (kind === 'unsupported') return t('This needs Tenure. The cluster runs etcd, or an older version.');
  if (kind === 'limited') return t('Only those that you may see were checked.');
  if (kind === 'truncated') return t('Only the first {count} were checked.', { count: count(checked) });
  return kind === 'gap' ? t('The timeline has a gap.') : lines(error ?? text);
}
