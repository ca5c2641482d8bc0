// An editor for files. It has line numbers, because errors name lines.

import { h } from '../lib/dom.js';
import { editor } from './dialog.js';

/** @param {string} text */
const numbersOf = (text) => Array.from(text.split('\n'), (_, index) => index + 1).join(' ');

/** A redraw knows only the first text, but keeps styles. So later numbers are a style. @param {{target: HTMLTextAreaElement}} event */
function renumber({ target }) {
  target.parentElement?.style.setProperty('--numbers', `"${numbersOf(target.value)}"`);
}

/** @type {typeof editor} */
export function lineEditor(name, label, text, options) {
  const field = editor(name, label, text, options);
  const area = /** @type {HTMLTextAreaElement} */ (field.lastChild);
  const gutter = h('span.gutter', { 'aria-hidden': 'true', 'data-numbers': numbersOf(text) });
  area.wrap = 'off';
  area.addEventListener('scroll', () => (gutter.scrollTop = area.scrollTop));
  field.append(h('span.numbered', { oninput: renumber }, gutter, area));
  return field;
}
