// Bars that count down. They use the remaining time from the server and the time of its receipt, never the browser's date.

import { h } from '../lib/dom.js';
import { duration } from '../lib/i18n.js';

/** @param {number} leftMs @param {number} wholeMs @param {number} at When `leftMs` arrived, as `performance.now()`. @param {boolean} [isLate] */
export function countdown(leftMs, wholeMs, at, isLate = false) {
  const times = { 'data-end': Math.round(at + leftMs), 'data-whole': Math.max(wholeMs, leftMs, 1) };
  return h(isLate ? 'span.countdown.late' : 'span.countdown', times, h('span.bar', {}, h('span')), h('span', {}, text(at + leftMs)));
}

/** @param {number} end */
function text(end) {
  const left = Math.max(0, end - performance.now());
  return left < 60_000 ? `${(Math.floor(left / 100) / 10).toFixed(1)}s` : duration(left);
}

/** Moves all bars on. */
export function tick() {
  for (const element of document.querySelectorAll('.countdown')) {
    const [end, whole] = ['data-end', 'data-whole'].map((name) => Number(element.getAttribute(name)));
    const [fill, label] = [element.firstElementChild?.firstElementChild, element.lastElementChild?.firstChild];
    if (fill instanceof HTMLElement) fill.style.transform = `scaleX(${(Math.max(0, end - performance.now()) / whole).toFixed(3)})`;
    if (label && label.nodeValue !== text(end)) label.nodeValue = text(end);
  }
}
