// Charts of the cluster's activity in the last two minutes. The browser collects their samples while the console is open.

import { h } from '../lib/dom.js';
import { count, t } from '../lib/i18n.js';

/** @import { Live } from '../lib/live.js' */
/** @import { Summary } from '../lib/model.js' */
/** @typedef {'grants' | 'renewals' | 'expiries' | 'writes'} Series */

const SPAN_MS = 120_000;

/** A chart begins with this span, which grows with its samples. */
const SPAN_MIN_MS = 15_000;

/** The rates are averages over this many samples. */
const SMOOTHING = 3;

/** A restore makes the revision jump by more than any cluster writes. */
const RATE_MAX = 1e7;

/** @type {({at: number, member: string} & Record<Series, number>)[]} */
let samples = [];

/** @param {Live<Summary>} summary */
export function sample({ data, at }) {
  if (!data || samples.at(-1)?.at === at) return;
  const { member_id: member, revision: writes, totals } = data;
  samples.push({ at, member, writes, grants: totals?.granted ?? 0, renewals: totals?.renewed ?? NaN, expiries: totals?.expired ?? 0 });
  samples = samples.filter((one) => one.at > at - SPAN_MS - 5000);
}

/** Each member counts from its own start, so no rate spans two of them. @param {Series} series */
function rates(series) {
  return samples.slice(1).flatMap((last, place) => {
    const first = samples[Math.max(0, place + 1 - SMOOTHING)];
    const rate = ((last[series] - first[series]) * 1000) / (last.at - first.at);
    return first.member === last.member && rate >= 0 && rate < RATE_MAX ? [{ at: last.at, rate }] : [];
  });
}

/** @param {Series} series @param {string} title */
export function chart(series, title) {
  const points = rates(series);
  const last = points.at(-1);
  const top = Math.max(1, ...points.map(({ rate }) => rate));
  const shown = (/** @type {number} */ rate) => (rate < 10 ? rate.toFixed(1) : count(Math.round(rate)));
  const span = Math.max(SPAN_MIN_MS, last ? last.at - points[0].at : 0);
  const x = (/** @type {number} */ at) => (300 * (1 - ((last?.at ?? 0) - at) / span)).toFixed(1);
  const line = points.map(({ at, rate }, place) => `${place ? 'L' : 'M'}${x(at)} ${(62 - (58 * rate) / top).toFixed(1)}`).join('');
  return h(
    `figure.panel.chart.${series}`,
    {},
    h('figcaption', {}, h('span', {}, title), h('strong', {}, last ? shown(last.rate) : '–', h('small', {}, t('/s')))),
    h(
      'svg',
      { viewBox: '0 0 300 64', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      h('line', { x1: 0, x2: 300, y1: 62, y2: 62 }),
      last && [h('path.area', { d: `${line}V62H${x(points[0].at)}Z` }), h('path', { d: line })],
    ),
    h(
      'div.axis',
      {},
      h('span', {}, t('last {seconds} s', { seconds: Math.round(Math.min(SPAN_MS, span) / 5000) * 5 })),
      h('span', {}, last && t('peak {rate}/s', { rate: shown(Math.max(...points.map(({ rate }) => rate))) })),
    ),
  );
}
