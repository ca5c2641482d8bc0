// What happened to a lease or a key.

import { h } from '../lib/dom.js';
import { event, keyGaps, keySentence, sentence, unknown } from '../lib/explain.js';
import { t } from '../lib/i18n.js';
import { read } from '../lib/live.js';
import { keys } from '../lib/reads.js';
import { url } from '../lib/url.js';
import { facts, leaseLink, link, time, wrapping } from './parts.js';

/** @import { Explanation, KeyExplanation } from '../lib/model.js' */

/** @param {string} what */
const unknownNote = (what) => h('p.note', {}, wrapping(t('Unknown: {what}', { what })));

/** @param {Explanation} explanation */
export function timeline(explanation) {
  const moments = explanation.timeline.map((moment) =>
    h(moment.kind === 'ended' ? 'li.marked' : 'li', {}, time(moment.at), h('span', {}, wrapping(event(moment, explanation)))),
  );
  return [h('ol.timeline', {}, moments), unknown(explanation).map(unknownNote)];
}

/** @param {import('../lib/bytes.js').Text} key @returns {import('../lib/live.js').Live<KeyExplanation>} */
export const explainKey = (key) => read(url('explanation', { key }), keys(key));

/** @param {KeyExplanation} explanation */
export function keyStory(explanation) {
  const { key, kind, at, not_before, not_after, revision, written_revision, lease_id, lease, last_loss } = explanation;
  const when = at
    ? time(at)
    : (not_before || not_after) && [not_before && ['≥ ', time(not_before), ' '], not_after && ['≤ ', time(not_after)]];
  return [
    h('p.lead', {}, wrapping(keySentence(explanation)), lease && [' ', wrapping(sentence(lease))]),
    kind !== 'unknown' &&
      facts([
        [kind === 'exists' ? t('Changed at') : t('Removed at'), when],
        [t('Revision'), revision],
        [t('Lease'), lease_id && leaseLink(lease_id)],
        [t('Last deleted with a lease'), last_loss && [time(last_loss.at), ' · ', leaseLink(last_loss.lease_id)]],
        [t('Value'), written_revision && link('key', { key, revision: written_revision }, t('Previous version'))],
      ]),
    lease && timeline(lease),
    keyGaps(explanation).map(unknownNote),
  ];
}
