// The nodes with their checks: running agents, failed agents, and external nodes.

import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { checkBadge, checkList } from '../ui/checks.js';
import { badge, data, empty, filter, leaseLink, none, panel } from '../ui/parts.js';
import { list, table } from '../ui/table.js';

/** @import { AgentNode } from '../lib/model.js' */

/** @param {import('../lib/url.js').View} view @returns {import('../ui/parts.js').Page} */
export function nodes(view) {
  const prefix = view.text('prefix');
  /** @type {import('../lib/live.js').Live<AgentNode[]>} */
  const live = read(url('nodes', { prefix, all: true, limit: ROWS, page: view.text('page') }), { every: 2000 });
  const ifEmpty = empty(prefix ? t('No node matches.') : t('Agents appear here once a node has a check or a Consul session.'));
  const draw = (/** @type {AgentNode[]} */ rows) =>
    table(rows, (one) => one.name, [
      [t('Node'), (one) => [data(one.name), h('div.mono.muted', {}, data(one.address))]],
      [t('State'), (one) => (one.state === 'failed' ? badge('bad', t('agent failed')) : checkBadge(one.status)), 'tight'],
      [t('Checks'), (one) => checkList(one.checks, one.name === prefix ? undefined : view.with({ prefix: one.name })) ?? none()],
      [t('Version'), (one) => (one.state === 'external' ? t('external node') : data(one.version)), 'tight'],
      [t('Lease'), (one) => leaseLink(one.lease), 'tight'],
    ]);
  return {
    title: t('Nodes'),
    above: [t('Services'), href('services')],
    command: 'tenure get /consul/node --prefix',
    body: panel(null, h('div.toolbar', {}, filter(view, 'prefix', t('Name begins with…'))), list(live, view, ifEmpty, draw)),
  };
}
