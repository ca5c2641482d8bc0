// The small parts from which all views are built.

import { lines, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { clock, t } from '../lib/i18n.js';
import { href } from '../lib/url.js';

/** @import { Refusal } from '../lib/api.js' */
/** @import { Text } from '../lib/bytes.js' */
/** @import { Child } from '../lib/dom.js' */
/** @import { Parameters, View } from '../lib/url.js' */
/** @typedef {'good' | 'bad' | 'warn' | 'info' | 'plain'} Tone */

/**
 * What a view returns.
 * @typedef {object} Page
 * @property {string} title
 * @property {[string, string]} [above] The name and URL of the list that it belongs to.
 * @property {Child} [status] Follows the title.
 * @property {Child} [actions]
 * @property {string} command Shows the same on the command line.
 * @property {Child} body
 */

export const none = () => h('span.muted', {}, '–');

/** Shows the spaces that one would miss: at an end, after another, or on one side of a slash. @param {string} text */
export const withSpaces = (text) =>
  text.replace(/^ +| {2,}| $|(?<=(?<! )\/) | (?=\/(?! ))/g, (run) => '␣'.repeat(run.length)).replaceAll('\u00a0', '⍽');

/** A longer text gets no more places for line breaks, because each costs an element. */
const WRAPPED_LENGTH_MAX = 2000;

/** Lets long names wrap after their punctuation, instead of in a word or a number. @param {string} text @returns {Child} */
export function wrapping(text) {
  const parts = text.slice(0, WRAPPED_LENGTH_MAX).split(/(?<=[\p{L}\d]["']?[/_.:@=,-]+)(?=["']?[\p{L}\d])(?!(?<=\d\.)\d)/u);
  return [parts.map((part, place) => [place > 0 && h('wbr'), part]), text.slice(WRAPPED_LENGTH_MAX)];
}

/** Data from the cluster. Its direction of writing does not affect the text around it. @param {Text | null | undefined} text */
export const data = (text) => (text ? h('bdi', {}, wrapping(withSpaces(shown(text)))) : none());

/** @param {string} page @param {Parameters} parameters @param {Text} text */
export const link = (page, parameters, text) => h('a', { href: href(page, parameters) }, data(text));

/** @param {string | null | undefined} id */
export const leaseLink = (id) => (id ? h('a.mono', { href: href('lease', { id }) }, id) : none());

/** The parts that are known, with dots between them. @param {...Child} parts @returns {Child} */
export const dotted = (...parts) => parts.filter(Boolean).map((part, place) => [place > 0 && ' · ', part]);

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h(`span.badge.${tone}`, {}, text);

/** @param {string} state Of a lease or an instance. */
export function stateBadge(state) {
  /** @type {Record<string, [Tone, string]>} */
  const states = {
    active: ['good', t('active')],
    pending: ['info', t('pending')],
    waiting: ['info', t('waiting')],
    late: ['warn', t('late')],
    expired: ['bad', t('expired')],
    revoked: ['plain', t('revoked')],
    released: ['plain', t('released')],
    healthy: ['good', t('healthy')],
    critical: ['bad', t('critical')],
    maintenance: ['info', t('maintenance')],
  };
  return badge(...(states[state] ?? ['plain', state]));
}

/** How a run of a job ended. @param {import('../lib/model.js').Outcome} outcome @returns {[Tone, string]} */
export function result({ kind, code }) {
  if (kind === 'running') return ['info', t('running')];
  if (kind === 'lost') return ['bad', t('lost contact')];
  if (kind === 'timed_out') return ['bad', t('timed out')];
  if (kind === 'skipped') return ['plain', t('skipped')];
  return code === 0 ? ['good', t('succeeded')] : ['bad', t('exit code {code}', { code: code ?? '' })];
}

/** @param {string | number | null | undefined} when A date, or milliseconds since 1970. */
export function time(when) {
  const date = new Date(when ?? NaN);
  return Number.isNaN(date.getTime()) ? none() : h('time', { datetime: date.toISOString(), title: date.toISOString() }, clock(date));
}

/** @param {string} label @param {() => unknown} onclick @param {{kind?: 'primary' | 'danger', of?: string}} [options] `of` names the row. */
export function button(label, onclick, { kind, of } = {}) {
  return h(kind ? `button.${kind}` : 'button', { type: 'button', onclick, 'aria-label': of && `${label} ${of}` }, label);
}

/** @param {Child} title @param {...Child} children */
export const panel = (title, ...children) => h('section.panel', {}, title && h('h2', {}, title), children);

/** Names with their values. Those without a value are left out. @param {[string, Child][]} pairs */
export function facts(pairs) {
  const known = pairs.filter(([, value]) => value || value === 0);
  return h(
    'dl.facts',
    {},
    known.map(([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value))),
  );
}

/** @param {string} text */
export function command(text) {
  const copy = () => navigator.clipboard.writeText(text).then(() => toast(t('Copied')));
  // Browsers offer the clipboard only with HTTPS or on this machine.
  return h('div.command', {}, h('code', {}, wrapping(text)), window.isSecureContext && button(t('Copy'), copy));
}

/** @param {string} text @param {string} [filling] The command that creates something to show. */
export const empty = (text, filling) => h('div.empty', {}, h('p', {}, wrapping(text)), filling && command(filling));

/** @param {Refusal} error */
export function why(error) {
  if (error.status === 0) return t('The agent does not answer.');
  if (error.status === 501) return t('This needs Tenure. The cluster runs etcd, or an older version.');
  if (error.status === 412) return t('Somebody has changed this since you opened it. Nothing was saved.');
  return lines(error.message);
}

/** Links that choose a parameter of the view. @param {View} view @param {string} name @param {[string, Child][]} choices @param {string} label */
export function tabs(view, name, choices, label) {
  const tab = (/** @type {[string, Child]} */ [value, text]) =>
    h('a', { href: view.with({ [name]: value }), 'aria-current': view.text(name) === value && 'true' }, text);
  return h('nav.tabs', { 'aria-label': label }, choices.map(tab));
}

/**
 * A field whose text becomes a parameter of the view. Enter also applies what the user has typed into the fields next to it.
 * @param {View} view @param {string} name @param {string} label
 * @param {(text: string, name: string) => string} [convert] Gets each of these fields.
 */
export function filter(view, name, label, convert = String) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const fields = /** @type {HTMLFormElement} */ (event.currentTarget).parentElement?.querySelectorAll('input') ?? [];
    const typed = [...fields].filter((one) => one.name === name || one.value !== one.defaultValue);
    location.hash = view.with(Object.fromEntries(typed.map((one) => [one.name, convert(one.value, one.name)])));
  };
  const attributes = { type: 'search', name, value: view.text(name), placeholder: label, 'aria-label': label };
  return h('form.filter', { onsubmit }, h('input', { ...attributes, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' }));
}

/** @type {ReturnType<typeof setTimeout> | undefined} */
let toastTimer;

/** @param {string} text */
export function toast(text) {
  const element = document.getElementById('toast');
  element?.replaceChildren(text);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => element?.replaceChildren(), 4000);
}
