// One lease: what happened to it, its keys and its tree.

import { quoted, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { sentence } from '../lib/explain.js';
import { count, duration, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { LEASES, ROWS, isEtcd, may } from '../lib/reads.js';
import { href, path, url } from '../lib/url.js';
import { timeline } from '../ui/explanation.js';
import { holderOrKey, leaseBar, leaseBars, leaseState, resources, revoke, ttlMs } from '../ui/leases.js';
import { button, data, empty, facts, leaseLink, link, panel, wrapping } from '../ui/parts.js';
import { list, loaded, table } from '../ui/table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Explanation, Lease } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function lease(view) {
  const id = view.text('id');
  /** @type {Live<Lease>} */
  const live = read(url(path`leases/${id}`, { limit: ROWS }), { ...LEASES, every: 500 });
  const found = live.data;
  return {
    title: t('Lease {id}', { id: shown(id) }),
    above: [t('Leases'), href('leases')],
    status: found?.state && leaseState(found),
    actions: found && !found.end && may() && button(t('Revoke'), () => revoke(found), { kind: 'danger' }),
    command: `tenure lease ${isEtcd() ? 'get' : 'explain'} ${quoted(id)}`,
    body: found
      ? details(found, live.at, view)
      : panel(
          null,
          loaded(live, () => null),
        ),
  };
}

/** @param {Lease} lease @param {number} at @param {View} view */
function details(lease, at, view) {
  const { keys = [], key_count = keys.length } = lease;
  const optional = (/** @type {number | undefined} */ ms) => (ms ? duration(ms) : null);
  // The explanation of an ended lease does not change, and asks all members.
  /** @type {Live<Explanation> | null} */
  const story = lease.state ? read(`leases/${lease.id}/explanation?${lease.state}`, { every: lease.end ? Infinity : 1000 }) : null;
  return [
    panel(
      null,
      h(
        'p.lead',
        {},
        story
          ? story.data && wrapping(sentence(story.data))
          : t('Holders, trees and the causes of ends need Tenure. This cluster runs etcd.'),
      ),
      facts([
        [t('Holder'), holderOrKey(lease)],
        [t('Resource'), (lease.claims || lease.cache_prefix || lease.broken) && resources(lease)],
        [t('Time left'), !lease.end && leaseBar(lease, at)],
        [t('TTL'), optional(ttlMs(lease))],
        [t('Grace period'), optional(lease.grace_ms)],
        [t('Lifetime'), optional(lease.lifetime_ms)],
        [t('Parent'), lease.parent && leaseLink(lease.parent)],
        [t('Renewed from'), lease.renewed_from],
        [t('Reserved for'), lease.reserved_for && data(lease.reserved_for)],
        [t('Renewals'), lease.holder_only && t('only with its secret')],
      ]),
    ),
    h(
      'div.columns',
      {},
      story && panel(t('Timeline'), loaded(story, timeline)),
      panel(
        lease.end ? t('Deleted keys') : t('Keys'),
        key_count === 0 && empty(t('No key is attached to this lease.')),
        keys.length > 0 &&
          h(
            'ul.rows',
            {},
            keys.map((key) => h('li.mono', {}, link('key', { key }, key))),
          ),
        key_count > keys.length && h('p.pager', {}, t('Keys that are not shown: {count}', { count: count(key_count - keys.length) })),
      ),
    ),
    lease.state && tree(lease, view),
  ];
}

/** The leases below this one, each after its parent. @param {Lease} root @param {View} view */
function tree(root, view) {
  /** @type {Live<Lease[]>} */
  const live = read(url('leases', { parent: root.id, ended: Boolean(root.end), limit: ROWS, page: view.text('page') }), LEASES);
  if (!live.data?.length) return null;
  const all = live.data;
  /** @type {(lease: Lease, depth: number) => {lease: Lease, depth: number}[]} */
  const below = (lease, depth) => [
    { lease, depth },
    ...all.filter((one) => one.parent === lease.id).flatMap((one) => below(one, depth + 1)),
  ];
  const rows = all.filter((lease) => !all.some((one) => one.id === lease.parent)).flatMap((lease) => below(lease, 0));
  const bar = root.end ? null : leaseBars(all, live.at);
  return panel(
    t('Children'),
    list(live, view, null, () =>
      table(rows, ({ lease }) => lease.id, [
        [
          t('Lease'),
          ({ lease, depth }) => [h('span.branch', { 'aria-hidden': 'true' }, `${'  '.repeat(Math.min(depth, 8))}└ `), leaseLink(lease.id)],
          'tight',
        ],
        [t('Holder'), ({ lease }) => holderOrKey(lease)],
        [t('State'), ({ lease }) => leaseState(lease), 'tight'],
        bar !== null && [t('Time left'), ({ lease }) => bar(lease), 'timer'],
      ]),
    ),
  );
}
