// Instances in tables: those that are registered, with their actions, and those that were removed.

import { conflictAsChange, get, send } from '../lib/api.js';
import { lines, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { may } from '../lib/reads.js';
import { href, path, url } from '../lib/url.js';
import { checkBadge, checkList } from './checks.js';
import { confirm } from './dialog.js';
import { badge, button, data, leaseLink, link, none, stateBadge, time } from './parts.js';
import { table } from './table.js';

/** @import { Instance, Removed } from '../lib/model.js' */

/** The agent keeps what only Consul's API needs in this field of the metadata. */
const CONSUL_DETAILS = 'consul-details';

/** @param {Instance[]} rows @param {boolean} isBrief Whether long lists of checks are shortened. */
export function instanceTable(rows, isBrief) {
  return table(rows, (one) => one.id, [
    [t('Instance'), (one) => [link('key', { key: keyOf(one) }, one.id), h('div.mono.muted', {}, data(endpoint(one))), labels(one)]],
    [t('State'), state, 'tight'],
    [t('In this state since'), (one) => time(one.since), 'tight'],
    [t('Checks'), (one) => findings(one, isBrief)],
    may('app') && [t('Actions'), actions, 'actions'],
  ]);
}

/** @param {Removed[]} rows @param {boolean} hasService Whether the rows are the last instances of different services. */
export function removedTable(rows, hasService) {
  return table(rows, (one) => [one.service, one.id], [
    hasService && [t('Service'), ({ service }) => link('service', { name: service }, service)],
    [hasService ? t('Last instance') : t('Instance'), (one) => data(one.id)],
    [t('Reason'), whyRemoved],
    [t('Removed at'), (one) => time(one.end.at), 'tight'],
    [t('Lease'), (one) => leaseLink(one.lease), 'tight'],
  ]);
}

/** @param {Instance} instance @param {boolean} isBrief */
function findings({ service, id, state, maintenance, unconfirmed, checks = [] }, isBrief) {
  const all = [
    maintenance && h('div.output', {}, lines(maintenance)),
    (state === 'late' || unconfirmed) && h('div.output', {}, t('Its lease is not renewed, so its checks may be out of date.')),
    checkList(checks, isBrief ? href('service', { name: service, instance: id }) : undefined),
  ];
  return all.some(Boolean) ? all : none();
}

/** @param {Removed} removed */
function whyRemoved({ why, end: { reason, revoked_by, exited_on, released } }) {
  if (why === 'expired') return badge('bad', t('lease expired'));
  if (why === 'checks_failed') return badge('bad', t('critical for too long'));
  if (exited_on) return badge('bad', t('its process exited on {machine}', { machine: shown(exited_on) }));
  if (why === 'process_failed') return badge('bad', t('its process has failed'));
  const user = revoked_by && [' – ', data(revoked_by)];
  if (why === 'deregistered') return released ? t('deregistered by its process or agent') : [t('deregistered'), user];
  return [t('lease revoked'), reason && [' ', h('q', {}, data(reason))], user];
}

/** @param {Instance} instance */
function state({ state, unconfirmed, checks }) {
  if (unconfirmed) return badge('warn', t('unconfirmed'));
  return state === 'healthy' && checks?.some((one) => one.status === 'warning') ? checkBadge('warning') : stateBadge(state);
}

/** @param {Instance} instance */
export function endpoint({ address, port }) {
  return port ? `${address.includes(':') && !address.startsWith('[') ? `[${address}]` : address}:${port}` : address;
}

/** @param {Instance} instance */
function labels({ tags, meta }) {
  const pairs = Object.entries(meta).filter(([key]) => key !== CONSUL_DETAILS);
  return [...tags, ...pairs.map(([key, value]) => `${key}=${value}`)].map((label) => h('span.tag', {}, data(label)));
}

/** @param {Instance} instance */
const keyOf = ({ service, id }) => `/services/${service}/${id}`;

/** @param {Instance} instance */
function actions(instance) {
  const [name, route] = [shown(instance.id), path`services/${instance.service}/${instance.id}`];
  /** @type {(words: Parameters<typeof confirm>[0], method: string, below: string) => () => void} */
  const act = (words, method, below) => () => {
    // The agent refuses if another process has taken the place of this one since the dialog opened.
    const seen = get(url('key', { key: keyOf(instance) })).then(
      ({ data }) => data.lease,
      () => null,
    );
    confirm(words, async (reason) =>
      send(method, url(route + below, { lease: await seen }), { json: reason ? { reason } : undefined }).catch(conflictAsChange),
    );
  };
  const start = {
    title: t('Start the maintenance of {name}?', { name }),
    text: t('It gets no requests until you end the maintenance, even if it restarts.'),
    verb: t('Start maintenance'),
    done: t('The instance is in maintenance.'),
    hasReason: true,
  };
  const end = {
    title: t('End the maintenance of {name}?', { name }),
    text: t('It gets requests again if its checks pass.'),
    verb: t('End maintenance'),
    done: t('The instance is in service again.'),
  };
  const leave = {
    title: t('Deregister {name}?', { name }),
    text: instance.unconfirmed
      ? t(
          'It leaves the list. If its lease has expired, its process registers it again when it reconnects. To keep it out of service, use maintenance.',
        )
      : t('It leaves the list. Its process keeps running, and does not register it again.'),
    verb: t('Deregister'),
    done: t('The instance was deregistered.'),
  };
  return [
    instance.maintenance === undefined
      ? button(start.verb, act(start, 'PUT', '/maintenance'), { of: name })
      : button(end.verb, act(end, 'DELETE', '/maintenance'), { of: name }),
    button(leave.verb, act(leave, 'DELETE', ''), { of: name }),
  ];
}
