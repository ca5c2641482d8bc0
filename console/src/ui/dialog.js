// Dialogs for actions. If an action fails, its dialog stays open with the reason and with what the user has typed.

import { Refusal } from '../lib/api.js';
import { toBytes } from '../lib/bytes.js';
import { h, patch } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { refresh } from '../lib/live.js';
import { releaseLists } from '../lib/steady.js';
import { button, toast, why, wrapping } from './parts.js';

/** @import { Attributes, Child } from '../lib/dom.js' */

/** @typedef {(name: string) => string} Field The text of a field. It is empty until the field is drawn. */
/** @typedef {{field: Field, go: (work: () => Promise<Step> | Step) => void}} Form `go` leads to another step. */

/**
 * @typedef {object} Step
 * @property {Child | ((form: Form) => Child)} body A function is called again after each input. Fields keep their text from step to step.
 * @property {string} verb
 * @property {boolean} [isDangerous]
 * @property {(field: Field) => Promise<string | Step>} run Returns the message for its success, or the next step.
 * @property {[string, () => Promise<Step> | Step]} [other] A second button, which leads to another step.
 * @property {[string, () => Promise<Step> | Step]} [ifChanged] The same, but only after a refusal because the data has changed.
 */

/** The agent's limit for reasons, notes and names. */
const TEXT_BYTES_MAX = 256;

/**
 * @param {string} title @param {Step} first
 * @param {{isWide?: boolean, isReadOnly?: boolean, shared?: (form: Form, step: Step) => Child}} [options] `shared` precedes each body.
 */
export function ask(title, first, { isWide = false, isReadOnly = false, shared } = {}) {
  const dialog = /** @type {HTMLDialogElement} */ (h(isWide ? 'dialog.large' : 'dialog', { 'aria-labelledby': 'dialog-title' }));
  let [step, isBusy, isEdited] = [first, false, false];
  /** @type {Error | undefined} */
  let failure;

  /** @param {() => Promise<string | Step> | Step} work */
  async function attempt(work) {
    if (isBusy) return;
    [isBusy, failure] = [true, undefined];
    draw();
    try {
      const result = await work();
      if (typeof result === 'string') {
        dialog.close();
        releaseLists();
        toast(result);
      } else step = result;
    } catch (error) {
      failure = error instanceof Error ? error : new Error(String(error));
    }
    isBusy = false;
    refresh();
    draw();
  }

  /** `FormData` would change line breaks in some browsers. @type {Field} */
  const field = (name) => /** @type {HTMLInputElement | null} */ (dialog.querySelector(`[name="${name}"]`))?.value ?? '';
  const form = { field, go: attempt };

  /** @param {SubmitEvent} event */
  function onsubmit(event) {
    event.preventDefault();
    attempt(() => {
      dialog.querySelectorAll('input').forEach(check);
      return step.run(field);
    });
  }

  function oninput() {
    isEdited = !isReadOnly;
    if (shared || typeof step.body === 'function') draw();
  }

  function draw() {
    const refusal = failure instanceof Refusal ? failure : undefined;
    const other = refusal?.status === 412 && step.ifChanged ? step.ifChanged : step.other;
    const submit = h(
      step.isDangerous ? 'button.danger.filled' : 'button.primary',
      { 'data-key': 'submit', 'aria-busy': String(isBusy) },
      step.verb,
    );
    patch(
      dialog,
      h(
        'form',
        { onsubmit, oninput, novalidate: true },
        h('h2', { id: 'dialog-title' }, wrapping(title)),
        h('div.fields', {}, shared?.(form, step), typeof step.body === 'function' ? step.body(form) : step.body),
        h('p.failure', { role: 'alert' }, refusal ? why(refusal) : failure?.message),
        h(
          'div.buttons',
          {},
          button(t('Cancel'), () => dialog.close()),
          other && button(other[0], () => attempt(other[1])),
          submit,
        ),
      ),
    );
  }

  // The first Escape must not discard a long edit.
  dialog.oncancel = (event) => {
    if (!isWide || !isEdited) return;
    event.preventDefault();
    [isEdited, failure] = [false, new Error(t('Press Escape again to discard your changes.'))];
    draw();
  };
  const open = new AbortController();
  addEventListener('beforeunload', (event) => isWide && isEdited && event.preventDefault(), { signal: open.signal });
  addEventListener('hashchange', () => isEdited || dialog.close(), { signal: open.signal });
  dialog.onclose = () => {
    open.abort();
    dialog.remove();
  };
  draw();
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * For a wide dialog whose first step needs data.
 * @param {string} title @param {Promise<Step>} first @param {{isReadOnly?: boolean}} [options]
 */
export function askWhenReady(title, first, options) {
  const { hash } = location;
  return first.then(
    (step) => location.hash === hash && !document.querySelector('dialog') && ask(title, step, { isWide: true, ...options }),
    (error) => toast(why(error)),
  );
}

/** The browser and the agent would not report these mistakes in the console's language. @param {HTMLInputElement} one */
function check(one) {
  const isTooLong = one.hasAttribute('data-short') && toBytes(one.value).length > TEXT_BYTES_MAX;
  if (!isTooLong && !one.validity.valueMissing) return;
  one.focus();
  const words = { label: one.closest('label')?.textContent ?? '', max: TEXT_BYTES_MAX };
  throw new Error(isTooLong ? t('"{label}" can have at most {max} bytes.', words) : t('Fill in "{label}".', words));
}

/** @param {string} name @param {string} label @param {Attributes} [attributes] */
export function input(name, label, attributes = {}) {
  return h('label', { 'data-key': name }, label, h('input', { name, autocomplete: 'off', spellcheck: 'false', ...attributes }));
}

/** For a reason, a note or a name. @param {string} name @param {string} label @param {Attributes} [attributes] */
export const shortInput = (name, label, attributes) => input(name, label, { 'data-short': true, ...attributes });

/** @param {string} name @param {string} label @param {string[][]} choices Values with their texts. @param {string} [chosen] */
export function select(name, label, choices, chosen) {
  const options = choices.map(([value, text]) => h('option', { value, selected: value === chosen }, text));
  return h('label', { 'data-key': name }, label, h('select', { name }, options));
}

/**
 * @param {string} name @param {string} label @param {string} text
 * @param {{rows?: number, edition?: number}} [options] With another `edition`, the text replaces what the user has typed.
 */
export function editor(name, label, text, { rows = 14, edition = 0 } = {}) {
  const area = h('textarea', { name, rows, spellcheck: 'false', autocapitalize: 'off' }, text);
  return h('label', { 'data-key': `${name} ${edition}` }, label, area);
}

/** @param {...Child} text */
export const warning = (...text) => h('p.warning', { role: 'status' }, text);

/**
 * Asks before an action that cannot be undone.
 * @param {{title: string, text: string, verb: string, done: string, hasReason?: boolean}} words
 * @param {(reason: string) => Promise<unknown>} run
 */
export function confirm({ title, text, verb, done, hasReason = false }, run) {
  ask(title, {
    body: [h('p', {}, wrapping(text)), hasReason && shortInput('reason', t('Reason'))],
    verb,
    isDangerous: true,
    run: (field) => run(hasReason ? field('reason') : '').then(() => done),
  });
}
