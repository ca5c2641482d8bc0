// The timeline, and the events of one of its groups.

import { quoted } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { ROWS, isLimited } from '../lib/reads.js';
import { CLUSTER_KINDS, eventList, gapNote, readEvents } from '../ui/events.js';
import { filter, panel, tabs } from '../ui/parts.js';
import { loaded, pager } from '../ui/table.js';

/** @import { View } from '../lib/url.js' */

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function events(view) {
  const { since, until, kind, name, group, after, before, page } = view.parameters;
  const filters = group ? { kind: group, name } : { since, until, kind, name };
  const query = { ...filters, after, before };
  const live = readEvents({ ...query, ungrouped: Boolean(group), limit: ROWS, page });
  const summary = group && readEvents({ ...query, limit: 1 }).data?.entries[0];
  const period = summary && { since: summary.at, until: new Date(summary.last_at_unix_ms).toISOString() };
  const flags = Object.entries({ ...filters, ...period }).map(([flag, value]) => (value ? ` --${flag}=${quoted(value)}` : ''));
  return {
    title: group ? t('Events of a group') : t('Events'),
    above: group ? [t('Events'), view.with({ group: null, after: null, before: null })] : undefined,
    command: `tenure events${flags.join('')}${group ? ' --ungrouped' : ''}`,
    body: [
      summary && panel(null, eventList([summary], view)),
      panel(
        null,
        !group && toolbars(view),
        loaded(live, ({ entries, next_page }) => [eventList(entries, view), pager(view, next_page)]),
      ),
      live.data?.gaps.map(gapNote),
      isLimited() && h('p.note', {}, t('Only those that you may see were searched.')),
    ],
  };
}

/** @param {View} view */
function toolbars(view) {
  /** @type {[string, string][]} */
  const kinds = [
    ['', t('All')],
    ['expired', t('Expired')],
    ['late,recovered', t('Late')],
    ['revoked,released', t('Revoked or released')],
    ['lock_broken', t('Locks')],
    ['job_failed', t('Jobs')],
    ['override_set,override_ended', t('Configuration')],
    [CLUSTER_KINDS, t('Cluster')],
  ];
  const labels = { name: t('Name contains…'), since: t('Since: 1h or 2030-01-31 08:00'), until: t('Until') };
  const convert = (/** @type {string} */ text, /** @type {string} */ field) => (field === 'name' ? text : inUtc(text));
  const fields = Object.entries(labels).map(([field, label]) => filter(view, field, label, convert));
  return [h('div.toolbar', {}, tabs(view, 'kind', kinds, t('Events'))), h('div.toolbar.packed', {}, fields)];
}

/** Users type dates in the browser's time zone, but a shared URL must mean the same everywhere. @param {string} text */
function inUtc(text) {
  const [, day, time = '00:00'] = /^(\d{4}-\d\d-\d\d)(?:[ T]([\d:]+))?$/.exec(text.trim()) ?? [];
  // JavaScript would turn February 30 into a day in March.
  const isDay = day && new Date(day).toJSON()?.startsWith(day);
  return (isDay && new Date(`${day}T${time}`).toJSON()) || text.trim();
}
