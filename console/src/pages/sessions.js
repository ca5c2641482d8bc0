// The namespaces of web sessions, their users, and the sessions of a user. Consul's sessions are another tab of this page.

import { send } from '../lib/api.js';
import { operand, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { duration, t } from '../lib/i18n.js';
import { stringify } from '../lib/json.js';
import { read } from '../lib/live.js';
import { ROWS, SCAN, isEtcd, keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { countdown } from '../ui/countdown.js';
import { confirm } from '../ui/dialog.js';
import { button, data, empty, filter, link, panel, tabs, time } from '../ui/parts.js';
import { list, table } from '../ui/table.js';
import { consulSessions } from './consul-sessions.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Folder, Session, SessionNamespace } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */

const NAMESPACES = '/web-sessions/';

/** The agent's largest page. */
const NAMESPACES_MAX = 1000;

/** The agent cannot check all names, because browsers remove `.` and `..` from paths. */
const VALID_NAMESPACE = /^[A-Za-z0-9][\w.-]{0,63}$/;

/** The start of a namespace's keys. In this file, the empty name means no namespace. @param {string} namespace */
const root = (namespace) => namespace && NAMESPACES + namespace;

/** @param {string} namespace */
const index = (namespace) => `${root(namespace)}/sessions-by-user/`;

/** @param {string} namespace */
const route = (namespace) => (namespace ? `namespaces/${namespace}/sessions` : 'sessions');

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function sessions(view) {
  const user = view.text('user');
  const page = { title: t('Sessions'), command: 'tenure session namespaces' };
  if (isEtcd()) return { ...page, body: panel(null, empty(t('This needs Tenure. The cluster runs etcd, or an older version.'))) };
  if (view.text('tab') === 'consul') {
    return { ...page, command: "tenure lease ls | grep 'consul session'", body: panel(null, toolbar(view), consulSessions(view)) };
  }
  if (!may('sessions'))
    return { ...page, body: panel(null, toolbar(view), empty(t('Web sessions need the admin token or the sessions token.'))) };
  const namespace = view.text('namespace');
  if (namespace && !VALID_NAMESPACE.test(namespace))
    return { ...page, body: panel(null, toolbar(view), empty(t('This is not the name of a namespace.'))) };
  if (namespace || user)
    page.command = `tenure session ls ${operand(user || 'USER')} ${namespace ? `--namespace ${namespace}` : '--no-namespace'}`;
  if (user) return { ...page, ...ofUser(view, namespace, user) };
  if (!namespace) return { ...page, ...directory(view) };
  return {
    ...page,
    title: t('Sessions in {namespace}', { namespace }),
    above: [t('Sessions'), href('sessions')],
    body: panel(null, toolbar(view), users(view, namespace)),
  };
}

/** The namespaces, and the users of sessions without one. Only the users have pages. @param {View} view */
function directory(view) {
  const live = namespaces(NAMESPACES_MAX);
  if (!live.data?.length) {
    const note = live.error && h('p.note', {}, t('The namespaces cannot be listed. Enter the name of one.'));
    return { body: [panel(null, toolbar(view), users(view, '')), note] };
  }
  const hasOthers = may() && Boolean(usersWith('', '', ROWS, view.text('page')).data?.length);
  return {
    body: [
      panel(null, toolbar(view), list(live, null, null, namespaceTable)),
      hasOthers && panel(t('Without a namespace'), users(view, '')),
    ],
  };
}

/** @param {View} view @param {string} namespace @param {string} user @returns {Omit<import('../ui/parts.js').Page, 'command'>} */
function ofUser(view, namespace, user) {
  /** @type {Live<Session[]>} */
  const live = read(url(route(namespace), { user, limit: ROWS, page: view.text('page') }), {
    ...keys(`${root(namespace)}/sessions/`),
    every: 1000,
  });
  const ifEmpty = empty(namespace ? t('This user has no session.') : t('Enter the name of a namespace.'));
  return {
    above: namespace ? [namespace, href('sessions', { namespace })] : undefined,
    title: t('Sessions of {user}', { user: shown(user) }),
    actions: Boolean(live.data?.length) && button(t('End all'), () => endAll(namespace, user), { kind: 'danger' }),
    body: panel(
      null,
      toolbar(view),
      list(live, view, ifEmpty, (rows) => sessionTable(namespace, rows, live.at)),
    ),
  };
}

/** @param {View} view */
function toolbar(view) {
  /** @type {[string, string][]} */
  const kinds = [
    ['', t('Web sessions')],
    ['consul', t('Consul sessions')],
  ];
  const hasUsers = may('sessions') && view.text('tab') !== 'consul';
  return h(
    'div.toolbar',
    {},
    may('read') && tabs(view, 'tab', kinds, t('Sessions')),
    hasUsers && filter(view, 'namespace', t('Namespace')),
    hasUsers && filter(view, 'user', t('Name of the user')),
  );
}

/** @param {number} limit @returns {Live<SessionNamespace[]>} */
export const namespaces = (limit) => read(url('namespaces', { limit }), { ...(may() ? keys(NAMESPACES) : { every: 1000 }), ...SCAN });

/** @param {SessionNamespace[]} rows */
export function namespaceTable(rows) {
  return table(rows, (row) => row.name, [
    [t('Namespace'), ({ name }) => link('sessions', { namespace: name }, name)],
    [t('Sessions'), (row) => row.session_count, 'number.tight'],
  ]);
}

/** The users who have sessions, from the keys of the index. @param {View} view @param {string} namespace */
function users(view, namespace) {
  if (!may()) return empty(t('Enter the name of a user.'));
  const ifEmpty = empty(t('No user has a session.'), namespace ? undefined : 'tenure session create example --namespace example');
  return list(usersWith(namespace, '', ROWS, view.text('page')), view, ifEmpty, (rows) => userTable(namespace, rows));
}

/**
 * The users whose names have this prefix.
 * @param {string} namespace @param {string} start @param {number} limit @param {string} [page] @returns {Live<Folder[]>}
 */
export function usersWith(namespace, start, limit, page) {
  const prefix = index(namespace) + start.replaceAll('%', '%25').replaceAll('/', '%2F');
  return read(url('keys', { prefix, separator: '/', limit, page }), keys(prefix));
}

/** @param {string} namespace @param {Folder[]} rows */
export function userTable(namespace, rows) {
  const name = (/** @type {Folder} */ { prefix }) =>
    String(prefix).slice(index(namespace).length, -1).replaceAll('%2F', '/').replaceAll('%25', '%');
  return table(
    rows.filter((row) => typeof row.prefix === 'string'),
    name,
    [
      [t('User'), (row) => link('sessions', { namespace, user: name(row) }, name(row))],
      [t('Sessions'), (row) => row.count, 'number.tight'],
    ],
  );
}

/** @param {string} namespace @param {Session[]} rows @param {number} at */
function sessionTable(namespace, rows, at) {
  const excerpt = (/** @type {string} */ text) => (text.length > 200 ? `${text.slice(0, 200)}…` : text);
  return table(rows, (one) => one.id, [
    [t('Session'), (one) => h('span.mono', { title: one.id }, link('lease', { id: one.lease }, one.id.slice(0, 12))), 'tight'],
    [t('Created'), (one) => time(one.created_at), 'tight'],
    [t('Time left'), (one) => countdown(one.left_ms, one.idle_ms, at), 'timer'],
    [t('Idle timeout'), (one) => duration(one.idle_ms), 'number.tight'],
    [t('Data'), (one) => h('code', {}, data(excerpt(stringify(one.data))))],
    [t('Actions'), (one) => button(t('End'), () => end(namespace, one), { of: one.id }), 'actions'],
  ]);
}

/** @param {string} namespace @param {Session} session */
function end(namespace, { id, user }) {
  const text = t('{user} must sign in again on this device.', { user: shown(user) });
  confirm({ title: t('End this session?'), text, verb: t('End'), done: t('The session has ended.') }, () =>
    send('DELETE', `${route(namespace)}/${id}`),
  );
}

/** @param {string} namespace @param {string} user */
function endAll(namespace, user) {
  const text = t('{user} must sign in again on all devices.', { user: shown(user) });
  const words = { title: t('End all sessions?'), text, verb: t('End all'), done: t('The sessions have ended.') };
  confirm(words, () => send('DELETE', url(route(namespace), { user })));
}
