// One key: its value as text, JSON or bytes, its earlier versions, and its editor.

import { find, send } from '../lib/api.js';
import { editable, hex, lines, operand, quoted, shown, toBytes } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { size, t } from '../lib/i18n.js';
import { parse, stringify } from '../lib/json.js';
import { read } from '../lib/live.js';
import { memo } from '../lib/memo.js';
import { keys, may } from '../lib/reads.js';
import { href, url } from '../lib/url.js';
import { ask, confirm, editor } from '../ui/dialog.js';
import { badge, button, empty, facts, leaseLink, panel, tabs } from '../ui/parts.js';
import { loaded } from '../ui/table.js';
import { folders } from './keys.js';

/** @import { Text } from '../lib/bytes.js' */
/** @import { Key } from '../lib/model.js' */
/** @import { View } from '../lib/url.js' */

/** Browsers become slow with more. */
const SHOWN_BYTES_MAX = 128 * 1024;

/** @param {View} view @returns {import('../ui/parts.js').Page} */
export function key(view) {
  const [key, revision] = [view.bytes('key'), view.text('revision')];
  /** @type {import('../lib/live.js').Live<Key>} */
  const live = read(url('key', { key, revision }), revision ? { every: Infinity } : keys(key));
  const found = live.data;
  const compacted = live.error?.reason === 'compacted' && empty(t('Older versions are not kept.'));
  const missing = compacted || (live.error?.status === 404 && empty(t('This key does not exist.'), `tenure put ${operand(key)} hello`));
  const current = revision && h('a', { href: view.with({ revision: null }) }, t('Current version'));
  return {
    title: shown(key),
    above: [t('Keys'), href('keys')],
    status: revision && [badge('warn', t('earlier version')), current],
    actions: found &&
      !revision &&
      may() && [button(t('Delete'), () => remove(found), { kind: 'danger' }), button(t('Edit'), () => edit(found), { kind: 'primary' })],
    command: `tenure get ${revision && `--rev ${quoted(revision)} `}${operand(key)}`,
    body: found ? details(found, view) : panel(null, missing || loaded(live, () => null)),
  };
}

/** @param {Key} found @param {View} view */
function details(found, view) {
  const { key, version, mod_revision, create_revision, lease } = found;
  const { byteCount, forms } = formsOf(found);
  const labels = { json: 'JSON', text: t('Text'), binary: t('Binary') };
  const chosen = forms.find(([name]) => name === view.text('as')) ?? forms[0];
  const earlier = version > 1 && h('a', { href: view.with({ revision: mod_revision - 1 }) }, t('Previous version'));
  /** @type {[string, string][]} */
  const choices = forms.map(([name], place) => [place === 0 && !view.text('as') ? '' : name, labels[name]]);
  return [
    panel(
      null,
      h('div.toolbar', {}, folders(key)),
      facts([
        [t('Size'), size(byteCount)],
        [t('Version'), [version, earlier && [' · ', earlier]]],
        [t('Changed at revision'), mod_revision],
        [t('Created at revision'), create_revision],
        [t('Lease'), leaseLink(lease)],
      ]),
    ),
    panel(
      null,
      h('div.toolbar', {}, tabs(view, 'as', choices, t('Format'))),
      byteCount === 0 ? empty(t('The value is empty.')) : h('pre.value', {}, chosen[1]),
      byteCount > SHOWN_BYTES_MAX && h('p.pager', {}, t('Only the beginning is shown.')),
    ),
  ];
}

/** The ways to show a value, the best first. */
const formsOf = memo((/** @type {Key} */ { value = '' }) => {
  const bytes = toBytes(value);
  /** @type {['json' | 'text' | 'binary', string][]} */
  const forms = [['binary', dump(bytes.subarray(0, SHOWN_BYTES_MAX))]];
  if (typeof value === 'string') {
    forms.unshift(['text', lines(value.slice(0, SHOWN_BYTES_MAX))]);
    try {
      if (/^\s*[[{]/.test(value) && value.length <= SHOWN_BYTES_MAX) forms.unshift(['json', lines(stringify(parse(value), 2))]);
    } catch {
      // It only begins like JSON.
    }
  }
  return { byteCount: bytes.length, forms };
});

/** @param {Uint8Array} bytes */
function dump(bytes) {
  const width = window.innerWidth < 720 ? 8 : 16;
  const line = (/** @type {unknown} */ _, /** @type {number} */ number) => {
    const part = [...bytes.subarray(number * width, (number + 1) * width)];
    const text = part.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '·')).join('');
    return `${(number * width).toString(16).padStart(5, '0')}  ${part
      .map(hex)
      .join(' ')
      .padEnd(3 * width)} ${text}`;
  };
  return Array.from({ length: Math.ceil(bytes.length / width) }, line).join('\n');
}

/** @param {Key} found */
function edit({ key, value = '', mod_revision }) {
  const { text, isEscaped, read } = editable(value);
  const label = isEscaped ? t('Value. Write \\xNN for a byte, \\r for CR and \\\\ for a backslash.') : t('Value');
  /** @param {number} revision @param {Text} [newest] The value that saving would replace. @returns {import('../ui/dialog.js').Step} */
  const step = (revision, newest) => ({
    body: [
      editor('value', label, text),
      newest !== undefined &&
        h('div', {}, h('p', {}, t('Saving replaces this newer value:')), h('pre.value', {}, editable(newest).text.slice(0, 4096))),
      revision === 0 && h('p', {}, t('The key has been deleted. Saving creates it again, without a lease.')),
    ],
    verb: t('Save'),
    ifChanged: [
      t('Compare with the newest version'),
      () => find(url('key', { key })).then((now) => step(now?.data.mod_revision ?? 0, now?.data.value)),
    ],
    run: async (field) => {
      const body = read(field('value'));
      if (!body) throw new Error(t('A backslash must begin \\xNN, \\n, \\r, \\t or \\\\.'));
      await send('PUT', url('key', { key }), { body, revision });
      return t('The key was saved.');
    },
  });
  ask(t('Edit {name}', { name: shown(key) }), step(mod_revision), { isWide: true });
}

/** @param {Key} found */
function remove({ key, mod_revision }) {
  const title = t('Delete {name}?', { name: shown(key) });
  const words = {
    title,
    text: t('Programs that watch this key see the deletion at once.'),
    verb: t('Delete'),
    done: t('The key was deleted.'),
  };
  confirm(words, () => send('DELETE', url('key', { key }), { revision: mod_revision }));
}
