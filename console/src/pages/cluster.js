// The members of the cluster.

import { conflictAsChange, send, unanswered } from '../lib/api.js';
import { shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, size, t } from '../lib/i18n.js';
import { may, members, summary } from '../lib/reads.js';
import { ask, confirm } from '../ui/dialog.js';
import { download } from '../ui/download.js';
import { CLUSTER_KINDS, lasted, readEvents, recentEvents } from '../ui/events.js';
import { badge, button, data, dotted, facts, none, panel, time } from '../ui/parts.js';
import { loaded, table } from '../ui/table.js';

/** @import { Cluster, Member } from '../lib/model.js' */

/** @param {Member} member */
const memberName = ({ id, name }) => name || id;

/** @returns {import('../ui/parts.js').Page} */
export function cluster() {
  const live = members(500);
  return {
    title: t('Cluster'),
    actions: may() && button(t('Download a backup'), backup),
    command: 'tenure status',
    body: live.data
      ? details(live.data)
      : panel(
          null,
          loaded(live, () => null),
        ),
  };
}

/** @param {Cluster} cluster */
function details({ cluster_id, leader, voters, voters_reached, formats_held, members }) {
  const leading = members.find((member) => member.id === leader);
  const newest = Math.max(...members.map((member) => member.status?.raft_index ?? 0));
  const status = leading?.status ?? members.find((member) => member.status)?.status;
  const quota = status && status.db_size_quota > 0 ? status.db_size_quota : null;
  const warning = summary().data?.quota_warning;
  const outage = readEvents({ kind: 'quorum_lost', limit: 1 }).data?.entries[0];
  const action = (/** @type {Member} */ member) =>
    leading && member !== leading && member.status && !member.is_learner
      ? button(t('Make leader'), () => moveLeader(leading, member), { of: shown(memberName(member)) })
      : null;
  // Without a leader, the agent reports no lag.
  const lag = (/** @type {Member} */ { lag, status }) => (status ? count(lag ?? Math.max(0, newest - status.raft_applied_index)) : none());
  const versions = new Set(members.filter((member) => member.status).map((member) => member.version ?? member.status?.version));
  return [
    panel(
      null,
      facts([
        [t('Leader'), leading ? data(memberName(leading)) : badge('bad', t('no leader'))],
        [
          t('Voters that answer'),
          badge(voters_reached === voters ? 'good' : voters_reached > voters / 2 ? 'warn' : 'bad', `${voters_reached} / ${voters}`),
        ],
        [t('Last loss of the quorum'), outage && dotted(time(outage.at), lasted(outage))],
        [t('Revision'), status?.header.revision],
        [t('Term'), status?.header.raft_term],
        [t('Store'), status && `${size(status.db_size_in_use)}${quota ? ` / ${size(quota)}` : ''}`],
        [t('Cluster ID'), h('span.mono', {}, cluster_id)],
      ]),
      warning && h('p.note', {}, t('The store is {percent} % full.', { percent: warning.used_percent }), ' ', warning.remedy),
      versions.size > 1 && h('p.note', {}, t('The members run different versions.')),
      formats_held &&
        h(
          'p.note',
          {},
          t('The formats of the previous version are held, so new features are off.'),
          ' ',
          t('`tenure upgrade finish` releases them. After that, you cannot downgrade.'),
        ),
    ),
    panel(
      t('Members'),
      table(
        members.toSorted((one, other) => one.name.localeCompare(other.name, 'en', { numeric: true })),
        (member) => member.id,
        [
          [t('Member'), (member) => [h('strong', {}, data(memberName(member))), h('div.mono.muted', {}, data(member.endpoint))]],
          [t('Role'), role, 'tight'],
          [t('Lag'), lag, 'number.tight'],
          [t('Size'), ({ status }) => (status ? size(status.db_size) : none()), 'number.tight'],
          [t('Version'), version, 'tight'],
          [t('Alarms and errors'), problems],
          may() && [t('Actions'), action, 'actions'],
        ],
      ),
    ),
    recentEvents(CLUSTER_KINDS),
  ];
}

/** @param {Member} member */
function role({ status, is_learner }) {
  if (!status) return badge('bad', t('unreachable'));
  if (status.is_leader) return badge('good', t('leader'));
  return badge('plain', is_learner ? t('learner') : t('follower'));
}

/** etcd and older members tell only the version of the API. @param {Member} member */
function version({ version, status }) {
  if (!status) return none();
  return [version && h('div', {}, `Tenure ${version}`), h('div.muted', {}, t('etcd API {version}', { version: status.version }))];
}

/** @param {Member} member */
function problems({ status, error, disk }) {
  const hang = disk?.is_hung && t('Its disk has completed no write for {time}.', { time: duration(disk.waiting_ms) });
  const all = [hang, ...(status?.errors ?? [error])].filter(Boolean);
  return all.length > 0 ? all.map((text) => h('div.failure', {}, text)) : none();
}

/** @param {Member} from @param {Member} to */
function moveLeader(from, to) {
  const title = t('Make {name} the leader?', { name: shown(memberName(to)) });
  const words = {
    title,
    text: t('Writes pause for a moment. Leases keep their remaining time.'),
    verb: t('Make leader'),
    done: t('The leadership has moved.'),
  };
  confirm(words, () => send('PUT', 'cluster/leader', { json: { member: to.id, from: from.id } }).catch(conflictAsChange));
}

function backup() {
  ask(t('Download a backup'), {
    body: h('p', {}, t('It contains all keys, leases and users. For a large store, use `tenure snapshot save`.')),
    verb: t('Download'),
    run: async () => {
      const content = await (await send('GET', 'cluster/backup', { isLong: true })).blob().catch(unanswered);
      download(`tenure-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.backup`, content);
      return t('The backup has {size}.', { size: size(content.size) });
    },
  });
}
