// The scheduled jobs, and the runs of one.

import { quoted, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, duration, t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { ROWS, keys } from '../lib/reads.js';
import { href, path, url } from '../lib/url.js';
import { badge, data, empty, facts, filter, link, none, panel, result, time } from '../ui/parts.js';
import { list, table } from '../ui/table.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Job, JobEntry } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */
/** @import { Page, Tone } from '../ui/parts.js' */

/** The prefix of jobs and runs. A missed time changes no key. */
const JOBS = { ...keys('/cron'), every: 3000 };

/** With the name of a real job, this command would replace its schedule. */
const SAMPLE = "tenure cron run example --every '* * * * *' -- date";

/** @param {Job} job */
const runners = ({ runners }) => (runners?.length === 0 ? badge('bad', t('nobody')) : (runners?.length ?? none()));

/** @param {Job[]} rows */
export function jobTable(rows) {
  return table(rows, (one) => one.job, [
    [t('Job'), ({ job }) => link('job', { name: job }, job)],
    [t('Schedule'), (one) => [h('code', {}, data(one.every)), h('div.muted', {}, data(one.zone))]],
    [t('Last result'), (one) => (one.last_result ? badge(...result(one.last_result)) : none()), 'tight'],
    [t('Last run'), (one) => time(one.last_run && one.last_run.scheduled * 1000), 'number.tight'],
    [t('Next run'), (one) => time(one.next && one.next * 1000), 'number.tight'],
    [t('Runners'), runners, 'number.tight'],
    [t('Missed'), (one) => (one.missed_count ? badge('warn', count(one.missed_count)) : none()), 'number.tight'],
  ]);
}

/** @param {View} view @returns {Page} */
export function jobs(view) {
  const prefix = view.text('prefix');
  /** @type {Live<Job[]>} */
  const live = read(url('jobs', { prefix, limit: ROWS, page: view.text('page') }), JOBS);
  const ifEmpty = prefix || view.text('page') ? empty(t('No job matches.')) : empty(t('No job is scheduled.'), SAMPLE);
  return {
    title: t('Jobs'),
    command: 'tenure cron ls',
    body: panel(null, h('div.toolbar', {}, filter(view, 'prefix', t('Name begins with…'))), list(live, view, ifEmpty, jobTable)),
  };
}

/** @param {View} view @returns {Page} */
export function job(view) {
  const name = view.text('name');
  /** @type {Live<Job[]>} */
  const status = read(url('jobs', { prefix: name, limit: 1 }), JOBS);
  /** @type {Live<JobEntry[]>} */
  const live = read(url(path`jobs/${name}/timeline`, { limit: ROWS, page: view.text('page') }), JOBS);
  const found = status.data?.find((one) => one.job === name);
  return {
    title: shown(name),
    above: [t('Jobs'), href('jobs')],
    command: `tenure cron ls ${quoted(name)}`,
    body: [
      found &&
        panel(
          null,
          facts([
            [t('Schedule'), h('code', {}, data(found.every))],
            [t('Time zone'), data(found.zone)],
            [t('Next run'), time(found.next && found.next * 1000)],
            [t('Next run in {zone}', { zone: shown(found.zone) }), nextInOwnZone(found)],
            [t('Runners'), found.runners?.length ? data(found.runners.map((one) => one.host).join(', ')) : runners(found)],
          ]),
        ),
      panel(
        t('Runs'),
        list(live, view, empty(t('This job has not run yet.')), (rows) => [strip(rows), runTable(rows)]),
      ),
    ],
  };
}

/** The next run as the schedule means it. `null` if the browser's zone has the same time. @param {Job} job */
function nextInOwnZone({ next, zone }) {
  if (!next) return null;
  // Swedish dates have the form 2030-01-31 03:00:00.
  const text = (/** @type {string | undefined} */ timeZone) => new Date(next * 1000).toLocaleString('sv-SE', { timeZone });
  try {
    return text(zone) === text(undefined) ? null : text(zone);
  } catch {
    // The browser does not know the zone.
    return null;
  }
}

/** @param {JobEntry} entry */
const scheduled = (entry) => 1000 * (entry.kind === 'run' ? entry.scheduled : entry.first);

/** @param {JobEntry} entry @returns {[Tone, string]} */
const outcome = (entry) => (entry.kind === 'run' ? result(entry.result) : ['warn', t('missed: {count}', { count: count(entry.count) })]);

/** A bar for each run, as high as the run was long. The table has the same data. @param {JobEntry[]} entries Newest first. */
function strip(entries) {
  const took = (/** @type {JobEntry} */ entry) => (entry.kind === 'run' ? (entry.took_ms ?? 0) : 0);
  const longest = Math.max(1, ...entries.map(took));
  const bar = (/** @type {JobEntry} */ entry, /** @type {number} */ place) => {
    const height = 4 + (44 * took(entry)) / longest;
    return h(`path.${outcome(entry)[0]}`, { d: `M${(ROWS - 1 - place) * 10 + 1} 48v-${height.toFixed(1)}h8V48z` });
  };
  const newest = time(scheduled(entries[0]));
  return h(
    'div.strip',
    { 'aria-hidden': 'true' },
    h(
      'svg',
      { viewBox: `0 0 ${ROWS * 10} 48`, preserveAspectRatio: 'none' },
      h('line', { x1: 0, x2: ROWS * 10, y1: 48, y2: 48 }),
      entries.map(bar),
    ),
    h('div.axis', {}, h('span', {}, t('longest run: {time}', { time: duration(longest) })), h('span', {}, newest)),
  );
}

/** @param {JobEntry[]} entries */
function runTable(entries) {
  return table(entries, scheduled, [
    [t('Scheduled'), (entry) => time(scheduled(entry)), 'tight'],
    [t('Result'), (entry) => badge(...outcome(entry)), 'tight'],
    [t('Host'), (entry) => data(entry.kind === 'run' ? entry.host : null)],
    [t('Took'), (entry) => (entry.kind === 'run' && entry.took_ms !== null ? duration(entry.took_ms) : none()), 'number.tight'],
  ]);
}
