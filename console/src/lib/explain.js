// What happened to a lease or key, in the user's language. The agent sends the English sentences, and the facts for the Chinese ones.

import { lines, shown } from './bytes.js';
import { clock, duration, isChinese } from './i18n.js';

/** @import { Explanation, Fact, KeyExplanation } from './model.js' */
/** @typedef {Record<string, (fact: any) => string>} Phrases */

/** @param {{id: string, holder?: string}} lease */
const name = ({ id, holder }) => (holder ? `${shown(holder)} 的租约 ${id}` : `租约 ${id}`);

/** @param {any} holder */
const holder = ({ lease, key }) => (lease ? name(lease) : `键 ${shown(key)}`);

/** @param {?string} reason */
const because = (reason) => (reason ? `，原因是“${shown(reason)}”` : '，未说明原因');

/** @type {Phrases} */
const CAUSES = {
  revoked: ({ by, reason, released, broken }) => {
    if (released) return `已被其持有者${by ? `（用户 ${shown(by)}）` : ''}释放${reason ? because(reason) : ''}`;
    // After a break, the reason belongs to the lock.
    return `已被${by ? `用户 ${shown(by)} ` : '客户端'}撤销${broken && !reason ? '' : because(reason)}`;
  },
  exited: ({ machine }) => `已结束，因为其进程已在 ${shown(machine)} 上退出`,
  revoked_hidden: () => '已被撤销',
  lifetime_over: ({ lifetime_ms }) => `已过期，因为达到了 ${duration(lifetime_ms)} 的最长存活时间`,
  parent_ended: ({ parent }) => `已随父租约${parent ? ` ${parent} ` : ''}一同结束`,
  ended_above: ({ above, is_parent, cause, released_above }) =>
    `已随${is_parent ? '父' : '上级'}租约一同结束：${name(above)} ${phrase(CAUSES, { ...cause, released: released_above })}`,
  revoked_above: ({ by }) => `已随上级租约一同结束，该租约被用户 ${shown(by)} 撤销`,
  renewals_refused: ({ why }) => `已过期，因为续约被拒绝：${why}`,
  never_renewed: ({ ttl_ms, grace_ms, leader_changed }) =>
    `从未续约，已在 ${duration(ttl_ms)} 的 TTL ${grace_ms ? `和 ${duration(grace_ms)} 的宽限期` : ''}结束后过期${leader_changed ? '；其间发生过 Leader 切换' : ''}`,
  not_renewed: () => '已过期，因为没有及时续约',
  renewals_stopped: ({ connected, leader_changed }) =>
    `已过期，因为客户端${connected === false ? '断开了连接，' : ''}${leader_changed ? '在 Leader 切换后' : ''}没有再续约${connected ? '（当时连接未断开）' : ''}`,
};

/** @type {Phrases} */
const STANDINGS = {
  alive: () => '仍然有效',
  late: ({ late_ms }) => `没有及时续约，已进入宽限期 ${duration(late_ms)}`,
  lost_place: () => '仍然有效，但排队用的键已被删除，因此失去了队列中的位置',
  waiting: ({ resources }) => `仍然有效，正在等待 ${resources.map(shown).join('、')}`,
  claiming: ({ places }) => {
    const place = (/** @type {any} */ { resource, ahead }) =>
      ahead ? `在 ${shown(resource)} 的队列中排第 ${ahead + 1} 位` : `持有 ${shown(resource)}`;
    return `仍然有效，${places.map(place).join('，')}`;
  },
};

/** @type {Phrases} */
const EVENTS = {
  granted: ({ ttl_ms, grace_ms, lifetime_ms, parent }) =>
    [
      ttl_ms ? `授予租约，TTL 为 ${duration(ttl_ms)}` : '授予租约，没有 TTL',
      grace_ms && `宽限期为 ${duration(grace_ms)}`,
      lifetime_ms && `最长存活时间为 ${duration(lifetime_ms)}`,
      parent && `父租约为 ${parent}`,
    ]
      .filter(Boolean)
      .join('，'),
  last_renewal: () => '最后一次续约',
  became_late: () => '没有及时续约，进入宽限期',
  recovered: ({ late_ms }) => `在宽限期中 ${duration(late_ms)} 后恢复续约`,
  new_leader: () => '新的 Leader 接管集群',
  connection_closed: ({ address }) => `来自 ${address} 的客户端连接已断开`,
  connection_open: ({ address }) => `来自 ${address} 的客户端连接仍未断开`,
  ended: ({ state, key_count, released }) =>
    `${released ? '租约被释放' : state === 'revoked' ? '租约被撤销' : '租约过期'}${key_count ? `，删除了 ${key_count} 个键` : ''}`,
  became_free: ({ resource }) => `${shown(resource)} 变为空闲`,
  passed: ({ resource, to }) => `${shown(resource)} 转交给 ${holder(to)}`,
  still_held: ({ resource, by }) => `${shown(resource)} 仍由 ${holder(by)} 持有`,
  broken: ({ resource, by, reason }) => `${shown(resource)} 被${by ? `用户 ${shown(by)} ` : ''}强制释放${because(reason)}`,
};

/** @type {Phrases} */
const UNKNOWN = {
  hidden: () => '持有者等详细信息（你无权查看此租约）',
  silent_member: ({ member, why }) => `客户端是否连接过 ${member}（该成员没有响应：${why}）`,
  forgotten_connection: () => '客户端当时是否保持连接（所有成员都没有该连接的记录）',
  lateness: () => '更早是否进入过宽限期',
  next_holder: ({ resource, why }) => `此后由谁持有 ${shown(resource)}（${why}）`,
};

/** @type {Phrases} */
const FATES = {
  exists: () => '存在',
  expired: () => '已被删除，因为其租约已过期',
  revoked: ({ released }) => `已被删除，因为其租约已被${released ? '释放' : '撤销'}`,
  exited: ({ machine }) => `已被删除，因为其进程已在 ${shown(machine)} 上退出`,
  deleted: ({ by_request }) => `已被${by_request ? '客户端' : ''}删除`,
  lock_broken: (fact) => `已被删除，因为锁 ${EVENTS.broken(fact)}`,
  unknown: () => '不存在，也没有关于它的记录',
};

/** @type {Phrases} */
const GAPS = {
  date: () => '确切时间',
  deleter: () => '由谁删除（请查看审计日志）',
  revoker: () => '由谁撤销（请查看审计日志）',
  cause_of_deletion: () => '它是被客户端删除，还是随租约删除',
  history: ({ before_revision }) => `修订号 ${before_revision} 之前此键是否存在（无法读取更早的历史）`,
  later_changes: ({ before_revision }) => `此后到修订号 ${before_revision} 之间是否再次写入（历史已压缩）`,
  ended_leases: ({ before }) => `${clock(new Date(before))} 之前结束的租约`,
  old_server: () => '更多细节（集群运行的是 etcd 或较旧的版本）',
  slow_history: () => '此键的历史（服务器没有及时响应）',
};

/** @param {Phrases} phrases @param {Fact} fact */
const phrase = (phrases, fact) => phrases[fact.kind](fact);

/** @param {Explanation} explanation */
export function sentence({ explanation, lease, cause, outlook, released, released_above }) {
  const { broken } = lease;
  const lost = broken ? `${cause ? '此前，' : ''}它的锁 ${phrase(EVENTS, { ...broken, kind: 'broken' })}。` : '';
  if (isChinese() && cause) return `${name(lease)} ${phrase(CAUSES, { ...cause, released, released_above, broken })}。${lost}`;
  if (!isChinese() || !outlook) return lines(explanation);
  const end = outlook.ends_with ? `它将随父租约 ${outlook.ends_with} 一同结束` : `如不续约，将在 ${duration(outlook.expires_in_ms)} 后过期`;
  return `${name(lease)} ${phrase(STANDINGS, outlook)}；${end}。${lost}`;
}

/** @param {Explanation['timeline'][number]} moment @param {Explanation} explanation */
export const event = (moment, { released }) => (isChinese() ? phrase(EVENTS, { ...moment, released }) : lines(moment.event));

/** @param {Explanation} explanation */
export const unknown = ({ unknown, unknown_details }) => (isChinese() ? unknown_details.map((fact) => phrase(UNKNOWN, fact)) : unknown);

/** The agent writes dates in UTC, but pages show the browser's time zone. @param {KeyExplanation} fate */
export function keySentence(fate) {
  if (isChinese()) return `键 ${shown(fate.key)} ${phrase(FATES, fate)}。`;
  const dates = [fate.at, fate.not_before, fate.not_after].filter(Boolean);
  return lines(dates.reduce((text, date) => text.replace(` ${date}`, ` ${clock(new Date(date))}`), fate.text));
}

/** @param {KeyExplanation} explanation */
export const keyGaps = ({ unknown, unknown_details }) => (isChinese() ? unknown_details.map((gap) => phrase(GAPS, gap)) : unknown);
