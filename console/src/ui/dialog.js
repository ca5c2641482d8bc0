// Dialogs for actions. If an action fails, its dialog stays open with the reason and with what the user has typed.

import { Refusal } from '../lib/api.js';
import { h, patch } from '../lib/dom.js';
import { t } from '../lib/i18n.js';
import { refresh } from '../lib/live.js';
import { button, toast, why } from './parts.js';

/** @import { Child } from '../lib/dom.js' */

/**
 * @typedef {object} Step
 * @property {Child} body Its fields keep their text from step to step if they have the same place.
 * @property {string} verb
 * @property {boolean} [isDangerous]
 * @property {(field: (name: string) => string) => Promise<string | Step>} run Returns the message for its success, or the next step.
 * @property {[string, () => Promise<Step> | Step]} [other] A second button, which leads to another step.
 * @property {[string, () => Promise<Step>]} [ifChanged] The same, but only after a refusal because the data has changed.
 */

/** @param {string} title @param {Step} first @param {{isWide?: boolean}} [options] */
export function ask(title, first, { isWide = false } = {}) {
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
        toast(result);
      } else step = result;
    } catch (error) {
      failure = error instanceof Error ? error : new Error(String(error));
    }
    isBusy = false;
    refresh();
    draw();
  }

  /** @param {SubmitEvent} event */
  function onsubmit(event) {
    event.preventDefault();
    // `FormData` would change line breaks in some browsers.
    const field = (/** @type {string} */ name) => /** @type {HTMLInputElement} */ (dialog.querySelector(`[name="${name}"]`)).value;
    attempt(() => step.run(field));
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
        { onsubmit, oninput: () => void (isEdited = true) },
        h('h2', { id: 'dialog-title' }, title),
        h('div.fields', {}, step.body),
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

/** @param {string} name @param {string} label @param {{value?: string, type?: string, required?: boolean}} [attributes] */
export function input(name, label, attributes = {}) {
  return h('label', {}, label, h('input', { name, autocomplete: 'off', spellcheck: 'false', ...attributes }));
}

/** @param {string} name @param {string} label @param {string} text @param {boolean} [isHidden] */
export function editor(name, label, text, isHidden = false) {
  return h('label', { hidden: isHidden }, label, h('textarea', { name, rows: 14, spellcheck: 'false', autocapitalize: 'off' }, text));
}

/**
 * Asks before an action that cannot be undone.
 * @param {{title: string, text: string, verb: string, done: string, hasReason?: boolean}} words
 * @param {(reason: string) => Promise<unknown>} run
 */
export function confirm({ title, text, verb, done, hasReason = false }, run) {
  ask(title, {
    body: [h('p', {}, text), hasReason && input('reason', t('Reason'))],
    verb,
    isDangerous: true,
    run: (field) => run(hasReason ? field('reason') : '').then(() => done),
  });
}
