// Everything whose name begins with a text.

import { operand, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { COPY, LEASES, isEtcd, keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { endedTable, liveTable } from '../ui/leases.js';
import { empty, panel } from '../ui/parts.js';
import { CONFIG, setTable } from './config.js';
import { JOBS, jobTable } from './jobs.js';
import { keyTable } from './keys.js';
import { lockTable } from './locks.js';
import { serviceTable } from './services.js';
import { userTable, usersWith } from './sessions.js';

/** @import { Live } from '../lib/live.js' */

const limit = 5;

/** @param {import('../lib/url.js').View} view @returns {import('../ui/parts.js').Page} */
export function search(view) {
  const prefix = view.text('q');
  /** @type {Live<any[]>[]} */
  const reads = [];
  /** @type {(title: string, more: string, live: Live<any[]>, draw: (rows: any[], at: number) => Node) => Node | false} */
  const section = (title, more, live, draw) => {
    reads.push(live);
    const link = live.headers.has('Tenure-Next-Page') && h('p.pager', {}, h('a', { href: more }, t('Show all')));
    return (
      live.data !== undefined &&
      live.data.length > 0 &&
      h('div', { 'data-key': title + more }, panel(title, draw(live.data, live.at), link))
    );
  };
  const isId = /^[0-9a-f]{16}$/i.test(prefix);
  const sections = prefix && [
    isId && section(t('Lease'), '', read(url('leases', { ids: prefix }), LEASES), liveTable),
    !isEtcd() && [
      isId && section(t('Ended'), '', read(url('leases', { ids: prefix, ended: true }), LEASES), endedTable),
      section(t('Leases'), href('leases', { holder: prefix }), read(url('leases', { holder_prefix: prefix, limit }), LEASES), liveTable),
      section(t('Locks'), href('locks', { prefix }), read(url('locks', { prefix, limit }), keys(prefix)), lockTable),
    ],
    section(t('Services'), href('services', { prefix }), read(url('services', { prefix, limit }), COPY), serviceTable),
    section(t('Configuration'), href('config', { prefix }), read(url('config', { prefix, limit }), CONFIG), setTable),
    section(t('Jobs'), href('jobs', { prefix }), read(url('jobs', { prefix, limit }), JOBS), jobTable),
    may() && section(t('Sessions'), href('sessions'), usersWith(prefix, limit), userTable),
    section(t('Keys'), href('keys', { prefix }), read(url('keys', { prefix, limit }), keys(prefix)), (rows) => keyTable(rows)),
  ];
  const isDone = reads.every((live) => live.data || live.error);
  const nothing = isDone
    ? t('Nothing begins with this text. Search matches the beginnings of holders, names and keys, and whole lease IDs.')
    : t('Loading…');
  return {
    title: t('Search: {text}', { text: shown(prefix) }),
    command: isId ? `tenure lease get ${prefix}` : `tenure get --keys-only --prefix ${operand(prefix)}`,
    body: [sections, !reads.some((live) => live.data?.length) && panel(null, empty(nothing))],
  };
}
