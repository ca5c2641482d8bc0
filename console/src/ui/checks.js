// The checks of an instance or a node.

import { lines } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { badge, data, wrapping } from './parts.js';

/** @import { Check } from '../lib/model.js' */

const WORST_FIRST = ['critical', 'warning', 'passing'];

/** The agent gives this name to a check that has none. */
const DEFAULT_NAME = /^Service '.*' check$/s;

/** A row of a list shows only the worst checks, and the beginning of their output. */
const BRIEF = { checkCount: 3, characterCount: 160, lineCount: 3 };

/** @param {string} status */
export function checkBadge(status) {
  if (status === 'passing') return badge('good', t('passing'));
  return status === 'warning' ? badge('warn', t('warning')) : badge('bad', t('critical'));
}

/** @param {Check[]} checks @param {string} [whole] The URL of a view with all details. With it, the list is brief. */
export function checkList(checks, whole) {
  // An instance without checks has one that says nothing.
  const all = checks.filter((one) => !DEFAULT_NAME.test(one.name) || one.kind || one.output);
  all.sort((one, other) => WORST_FIRST.indexOf(one.status) - WORST_FIRST.indexOf(other.status));
  if (all.length === 0) return null;
  if (!whole) return all.map((one) => check(one, detail(one)));
  const isCut = all.length > BRIEF.checkCount || all.some((one) => excerpt(detail(one)) !== detail(one));
  return [
    all.slice(0, BRIEF.checkCount).map((one) => check(one, excerpt(detail(one)))),
    isCut && h('a', { href: whole }, t('All details')),
  ];
}

/** @param {Check} check */
const detail = ({ output, notes }) => `${output.trim()}\n${notes}`.trim();

/** @param {string} text */
function excerpt(text) {
  const start = [...text.split('\n', BRIEF.lineCount).join('\n')].slice(0, BRIEF.characterCount).join('');
  return start === text ? text : `${start}…`;
}

/** @param {Check} check @param {string} text */
function check({ id, name, kind, status, is_of_node }, text) {
  const label = name || id || kind;
  return h(
    'div.check-result',
    {},
    label && h('div', {}, checkBadge(status), ' ', data(label), is_of_node && [' ', h('span.muted', {}, t('(node)'))]),
    text && h('div.output', {}, wrapping(lines(text))),
  );
}
