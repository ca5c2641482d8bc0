// The services, and the instances of one.

import { conflictAsChange, get, send } from '../lib/api.js';
import { lines, quoted, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { COPY, ROWS, may } from '../lib/reads.js';
import { href, path, url } from '../lib/url.js';
import { confirm } from '../ui/dialog.js';
import { badge, button, data, empty, filter, link, none, panel, stateBadge } from '../ui/parts.js';
import { list, table } from '../ui/table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Instance, Service } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @import { Page, Tone } from '../ui/parts.js' */

/** @param {string} name */
const filling = (name) => `tenure service register ${quoted(name)} --port 8080 --check tcp -- python3 -m http.server -b 127.0.0.1 8080`;

/** @param {Service[]} rows */
export function serviceTable(rows) {
  const cell = (/** @type {Tone} */ tone, /** @type {number} */ number) => (number ? badge(tone, count(number)) : none());
  return table(rows, (one) => one.service, [
    [t('Service'), ({ service }) => link('service', { name: service }, service)],
    [t('Instances'), health, 'wide'],
    [t('Healthy'), (one) => cell('good', one.healthy), 'number.tight'],
    [t('Critical'), (one) => cell('bad', one.critical), 'number.tight'],
    [t('Late'), (one) => cell('warn', one.late), 'number.tight'],
    [t('Maintenance'), (one) => cell('info', one.maintenance), 'wide.number.tight'],
  ]);
}

/** A square for each instance, or for a share of them. @param {Service} service */
function health({ healthy, critical, late, maintenance }) {
  const all = healthy + critical + late + maintenance;
  const squares = Object.entries({ good: healthy, bad: critical, warn: late, info: maintenance }).map(([tone, number]) =>
    Array.from({ length: Math.ceil(number * Math.min(1, 20 / all)) }, () => h(`span.square.${tone}`)),
  );
  return h('span.squares', { role: 'img', 'aria-label': t('{healthy} of {all} healthy', { healthy, all }) }, squares);
}

/** @param {View} view @returns {Page} */
export function services(view) {
  const prefix = view.text('prefix');
  /** @type {Live<Service[]>} */
  const live = read(url('services', { prefix, limit: ROWS, page: view.text('page') }), COPY);
  const ifEmpty = prefix ? empty(t('No service matches.')) : empty(t('No service is registered.'), filling('web'));
  return {
    title: t('Services'),
    command: 'tenure service ls',
    body: panel(null, h('div.toolbar', {}, filter(view, 'prefix', t('Name begins with…'))), list(live, view, ifEmpty, serviceTable)),
  };
}

/** @param {View} view @returns {Page} */
export function service(view) {
  const name = view.text('name');
  /** @type {Live<Instance[]>} */
  const live = read(url(path`services/${name}`, { limit: ROWS, page: view.text('page') }), COPY);
  const endpoint = (/** @type {Instance} */ { address, port }) =>
    port ? `${address.includes(':') && !address.startsWith('[') ? `[${address}]` : address}:${port}` : address;
  const labels = (/** @type {Instance} */ { tags, meta }) =>
    [...tags, ...Object.entries(meta).map(([key, value]) => `${key}=${value}`)].map((label) => h('span.tag', {}, data(label)));
  const draw = (/** @type {Instance[]} */ rows) =>
    table(rows, (one) => one.id, [
      [t('Instance'), (one) => [link('key', { key: keyOf(one) }, one.id), h('div.mono.muted', {}, data(endpoint(one)))], 'instance'],
      [t('State'), (one) => stateBadge(one.state), 'tight'],
      [t('Tags'), labels, 'wide'],
      [t('Check output'), (one) => h('div.output', {}, lines(one.maintenance || one.output) || none()), 'wide.check'],
      may('app') && [t('Actions'), actions, 'actions'],
    ]);
  return {
    title: shown(name),
    above: [t('Services'), href('services')],
    command: `tenure service get ${quoted(name)}`,
    body: panel(null, list(live, view, empty(t('This service has no instances.'), filling(name)), draw)),
  };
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
    text: t('It leaves the list. Its process keeps running, and does not register it again.'),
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
