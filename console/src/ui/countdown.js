// Bars that count down. They use the remaining time from the server and the time of its receipt, never the browser's date.

import { h } from '../lib/dom.js';
import { duration } from '../lib/i18n.js';

/** @param {number} leftMs @param {number} wholeMs @param {number} at When `leftMs` arrived, as `performance.now()`. @param {boolean} [isLate] */
export function countdown(leftMs, wholeMs, at, isLate = false) {
  const times = { 'data-at': Math.round(at), 'data-left': leftMs, 'data-whole': Math.max(wholeMs, leftMs, 1) };
  return h(isLate ? 'span.countdown.late' : 'span.countdown', times, h('span.bar', {}, h('span')), h('span', {}, text(leftMs)));
}

/** @param {number} left */
function text(left) {
  return left < 60_000 ? `${(Math.floor(left / 100) / 10).toFixed(1)}s` : duration(left);
}

/** Moves all bars on. While the data is out of date, they show the time that was read, because the leases may have been renewed. */
export function tick() {
  const isStale = document.querySelector('main.stale') !== null;
  for (const element of document.querySelectorAll('.countdown')) {
    const [at, read, whole] = ['data-at', 'data-left', 'data-whole'].map((name) => Number(element.getAttribute(name)));
    const left = Math.max(0, isStale ? read : at + read - performance.now());
    const [fill, label] = [element.firstElementChild?.firstElementChild, element.lastElementChild?.firstChild];
    if (fill instanceof HTMLElement) fill.style.transform = `scaleX(${(left / whole).toFixed(3)})`;
    if (label && label.nodeValue !== text(left)) label.nodeValue = text(left);
  }
}
