// The entries of the timeline, as the overview, the cluster's page and the page of events show them.

import { lines } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { clock, count, duration, t } from '../lib/i18n.js';
import { stringify } from '../lib/json.js';
import { read } from '../lib/live.js';
import { SCAN } from '../lib/reads.js';
import { View, href, url } from '../lib/url.js';
import { cause } from './leases.js';
import { badge, data, dotted, empty, link, panel, result, time, wrapping } from './parts.js';
import { loaded } from './table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Entry, Fact, Gap, Timeline } from '../lib/model.js' */

export const CLUSTER_KINDS = 'leader_changed,quorum_lost,alarm_raised,alarm_cleared';

const VALUE_LENGTH_MAX = 200;

/** The tone and label of each kind, and the view of its subject. @returns {Record<string, [import('./parts.js').Tone, string, string]>} */
const kinds = () => ({
  late: ['warn', t('late'), 'lease'],
  recovered: ['good', t('recovered'), 'lease'],
  expired: ['bad', t('expired'), 'lease'],
  revoked: ['plain', t('revoked'), 'lease'],
  released: ['plain', t('released'), 'lease'],
  lock_broken: ['warn', t('lock broken'), 'lock'],
  job_failed: ['bad', t('job failed'), 'job'],
  override_set: ['info', t('override set'), 'set'],
  override_ended: ['plain', t('override ended'), 'set'],
  leader_changed: ['info', t('new leader'), 'cluster'],
  quorum_lost: ['bad', t('quorum lost'), 'cluster'],
  alarm_raised: ['bad', t('alarm raised'), 'cluster'],
  alarm_cleared: ['good', t('alarm cleared'), 'cluster'],
});

/** @param {string} kind */
const label = (kind) => kinds()[kind]?.[1] ?? kind;

/** Grouping is expensive, so a cheap read asks whether there are newer events. @param {import('../lib/url.js').Parameters} query */
export function readEvents(query) {
  /** @type {Live<Timeline>} */
  const live = read(url('events', query), { every: 30_000, share: 3 * SCAN.share });
  if (!live.data || query.page || query.before) return live;
  /** @type {Live<Timeline>} */
  const newer = read(url('events', { ...query, after: live.data.position, ungrouped: true, limit: 1 }), { every: 300, isLater: true });
  if (newer.data?.entries.length) live.outdated = live.data;
  return live;
}

/** Nothing if the cluster has no timeline. @param {string} [kind] */
export function recentEvents(kind) {
  const live = readEvents({ kind, limit: 5 });
  const all = href('events', { kind });
  if (live.error?.status === 501) return null;
  const body = loaded(live, ({ entries }) => eventList(entries, new View(all)));
  return panel(t('Recent events'), body, h('p.pager', {}, h('a', { href: all }, t('All events'))));
}

/** @param {Entry[]} entries @param {View} view Its filters also apply in a group. */
export function eventList(entries, view) {
  const rows = entries.map((entry) => row(entry, view));
  return rows.length > 0 ? h('ol.rows.events', {}, rows) : empty(t('No such event is recorded.'));
}

/** @param {Entry} entry @param {View} view */
function row(entry, view) {
  const [tone, text, page] = kinds()[entry.kind] ?? ['plain', entry.kind];
  const content = page ? (entry.count > 1 ? group(entry, view) : single(entry, page)) : lines(entry.text);
  return h('li', { 'data-key': `${entry.kind} ${entry.after}` }, time(entry.at), h('span', {}, badge(tone, text)), h('p', {}, content));
}

/** @param {Entry} entry @param {View} view */
function group({ kind, after, before, count: all, shared, leases }, view) {
  /** @type {Record<string, string>} */
  const names = {
    machine: t('Host'),
    prefix: t('Prefix'),
    holder: t('Holder'),
    user: t('User'),
    parent: t('Parent'),
    reason: t('Reason'),
    outage: t('Preceded by'),
  };
  const fact = (/** @type {Fact} */ one) => [
    h('span.muted.whole', {}, names[one.kind] ?? one.kind),
    ' ',
    one.kind === 'outage' ? label(one.value) : data(one.value),
    one.count < all && ` (${count(one.count)}/${count(all)})`,
  ];
  const examples = [...leases.map((lease) => data(lease.name)), all > leases.length && '…'];
  const opener = h('a', { href: view.with({ group: kind, after, before }) }, t('{count} leases', { count: count(all) }));
  return dotted(opener, ...(all === leases.length || shared.length === 0 ? examples : []), ...shared.map(fact));
}

/** @param {Entry} entry @param {string} page */
function single(entry, page) {
  const { name, leases, run, previous, reason, user } = entry;
  const lease = leases[0] && link('lease', { id: leases[0].id }, leases[0].name);
  const period = lasted(entry);
  if (page === 'lease') return dotted(lease, period || (leases[0]?.end && cause(leases[0].end)));
  return dotted(
    link(page, { name: page !== 'cluster' && name }, name || t('Cluster')),
    page === 'set' ? override(entry) : entry.kind !== 'quorum_lost' && reason && h('q', {}, data(reason)),
    page === 'lock' && lease && [t('Holder'), ' ', lease],
    run && dotted(result({ kind: run.timed_out ? 'timed_out' : run.lost ? 'lost' : 'exited', code: run.exit_code })[1], data(run.host)),
    previous && [t('Previous leader'), ' ', data(previous)],
    period,
    user && [t('User'), ' ', data(user)],
  );
}

/** @param {Fact} fact An event or a problem. */
export const lasted = ({ duration_ms, reason, at_most }) =>
  duration_ms && t('for {time}', { time: (at_most || reason === 'at_most' ? '≤ ' : '') + duration(rounded(duration_ms)) });

/** An override starts just after its lease, so one for an hour would show as 59m59s. @param {number} ms */
const rounded = (ms) => (ms < 9500 ? ms : Math.round(ms / 1000) * 1000);

/** The agent has masked its secrets. @param {Entry} entry */
function override({ item, value, reason }) {
  /** @type {Record<string, string>} */
  const ends = { expired: t('expired'), ended_early: t('ended early'), replaced: t('replaced') };
  const text = value === undefined ? t('(too large, or no longer known)') : lines(stringify(value));
  const excerpt = [wrapping(text.slice(0, VALUE_LENGTH_MAX)), text.length > VALUE_LENGTH_MAX && '…'];
  return dotted(h('code', {}, data(item), ' = ', h('bdi', {}, excerpt)), ends[reason]);
}

/** @param {Gap} gap */
export function gapNote({ cause, kinds, since_unix_ms, until_unix_ms }) {
  /** @type {Record<string, string>} */
  const causes = {
    dropped: t('Newer events took their place.'),
    not_recorded: t('A member ran an older version.'),
    restored: t('The data was restored or replaced.'),
  };
  const [since, until] = [since_unix_ms, until_unix_ms].map((ms) => clock(new Date(ms)));
  const period = since_unix_ms
    ? t('Events from {since} to {until} may be missing.', { since, until })
    : t('Events before {until} may be missing.', { until });
  return h('p.warning', {}, period, ' ', causes[cause], kinds.length > 0 && h('small', {}, ` (${kinds.map(label).join(', ')})`));
}
