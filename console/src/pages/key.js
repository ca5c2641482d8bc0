// One key: its value, its earlier versions, and what each has changed.

import { operand, quoted, shown } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { size, t } from '../lib/i18n.js';
import { isEncrypted } from '../lib/kubernetes.js';
import { read } from '../lib/live.js';
import { keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { download } from '../ui/download.js';
import { explainKey, keyStory } from '../ui/explanation.js';
import { badge, button, empty, facts, leaseLink, link, panel, tabs } from '../ui/parts.js';
import { revealButton } from '../ui/reveal.js';
import { loaded } from '../ui/table.js';
import { edit, remove, restore, setOf } from './key-actions.js';
import { SHOWN_BYTES_MAX, examine, formsOf, valueChanges } from './key-value.js';
import { folders } from './keys.js';

/** @import { Text } from '../lib/bytes.js' */
/** @import { Child } from '../lib/dom.js' */
/** @import { Live } from '../lib/live.js' */
/** @import { Key } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function key(view) {
  const [key, revision] = [view.bytes('key'), view.text('revision')];
  const live = readKey(key, revision);
  const found = live.data;
  const isMissing = !revision && live.error?.status === 404;
  const current = revision && h('a', { href: view.with({ revision: null }) }, t('Current version'));
  return {
    title: shown(key),
    above: [t('Keys'), href('keys')],
    status: revision && [badge('warn', t('earlier version')), current],
    actions: found && actions(found, Boolean(revision)),
    command: isMissing
      ? `tenure explain --as-key ${operand(key)}`
      : `tenure get ${revision && `--rev ${quoted(revision)} `}${operand(key)}`,
    body: found
      ? [details(found, view), content(found, view)]
      : [panel(null, absence(live)), isMissing && panel(t('What happened to this key'), loaded(explainKey(key), keyStory))],
  };
}

/** @param {Text} key @param {string | number} [revision] @returns {Live<Key>} */
const readKey = (key, revision) => read(url('key', { key, revision }), revision ? { every: Infinity } : keys(key));

/** Why there is no data. @param {Live<Key>} live */
function absence(live) {
  if (live.error?.reason === 'compacted') return empty(t('Older versions are not kept.'));
  return live.error?.status === 404 ? empty(t('This key does not exist.')) : loaded(live, () => null);
}

/** @param {Key} found @param {boolean} isEarlier */
function actions(found, isEarlier) {
  const changing = isEarlier
    ? button(t('Restore'), () => restore(found), { kind: 'primary' })
    : [button(t('Delete'), () => remove(found), { kind: 'danger' }), button(t('Edit'), () => edit(found), { kind: 'primary' })];
  return [button(t('Download'), () => download(shown(found.key).split('/').at(-1) || 'value', examine(found).bytes)), may() && changing];
}

/** @param {Key} found @param {View} view */
function details(found, view) {
  const { key, version, mod_revision, create_revision, lease } = found;
  const earlier = version > 1 && h('a', { href: view.with({ revision: mod_revision - 1 }) }, t('Previous version'));
  const set = setOf(key);
  return panel(
    null,
    h('div.toolbar', {}, folders(key)),
    facts([
      [t('Size'), size(examine(found).bytes.length)],
      [t('Version'), [version, earlier && [' · ', earlier]]],
      [t('Changed at revision'), mod_revision],
      [t('Created at revision'), create_revision],
      [t('Lease'), leaseLink(lease)],
      [t('Set'), set && link('set', { name: set }, set)],
    ]),
  );
}

/** The value in one of its forms, or compared with another version. @param {Key} found @param {View} view */
function content(found, view) {
  const labels = { kubernetes: 'Kubernetes', json: 'JSON', text: t('Text'), binary: t('Binary') };
  const forms = formsOf(found);
  /** @type {[string, string][]} */
  const choices = forms.map(([name]) => [name, labels[name]]);
  if (found.version > 1) choices.push(['changes', t('Changes in this version')]);
  if (view.text('revision')) choices.push(['since', t('Changes since then')]);
  const [chosen] = choices.find(([name]) => name === view.text('as')) ?? choices[0];
  // The first tab also stands for a choice that this version lacks.
  if (chosen === choices[0][0]) choices[0][0] = view.text('as');
  const framed = (/** @type {Child} */ body, other = found) => {
    const isSecret = examine(found).safe || examine(other).safe;
    return panel(null, h('div.toolbar', {}, tabs(view, 'as', choices, t('Format')), isSecret && revealButton()), body);
  };
  const form = forms.find(([name]) => name === chosen);
  if (form) return framed(value(found, form));
  const other = readKey(found.key, chosen === 'changes' ? found.mod_revision - 1 : undefined);
  if (!other.data) return framed(absence(other));
  return framed(chosen === 'changes' ? valueChanges(other.data, found) : valueChanges(found, other.data), other.data);
}

/** @param {Key} found @param {import('./key-value.js').Form} form */
function value(found, [name, text]) {
  const { bytes } = examine(found);
  if (bytes.length === 0) return empty(t('The value is empty.'));
  return [
    isEncrypted(bytes) && h('p.note', {}, t('Kubernetes has encrypted this value.')),
    (name === 'binary' ? bytes : text).length > SHOWN_BYTES_MAX &&
      h('p.note', {}, t('Only the beginning is shown. Download the whole value.')),
    h('pre.value', {}, name === 'binary' ? text : text.slice(0, SHOWN_BYTES_MAX)),
  ];
}
