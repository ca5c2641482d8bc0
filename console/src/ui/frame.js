// What surrounds each view: the navigation, the search, the state of the connection, and the settings.

import { setToken, token } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { duration, isChinese, switchLanguage, t } from '../lib/i18n.js';
import { oldestFailed, refresh } from '../lib/live.js';
import { agent, members, summary } from '../lib/reads.js';
import { saveSetting, setting } from '../lib/settings.js';
import { View, href } from '../lib/url.js';
import { input } from './dialog.js';
import { outageBox, outageOf } from './outage.js';
import { badge, button, command, filter, panel, why, withSpaces, wrapping } from './parts.js';

/** @import { Page } from './parts.js' */

/** The summary is read every second. */
const STALE_AFTER_MS = 3500;

/** The pages of each section, its name, and the path of its icon. @returns {[string[], string, string][]} */
const sections = () => [
  [[''], t('Overview'), 'M3 10h3l2.5-6 3 12L14 10h3'],
  [['events'], t('Events'), 'M4 5h.1M8 5h9M4 10h.1M8 10h9M4 15h.1M8 15h9'],
  [['leases', 'lease'], t('Leases'), 'M10 3a7 7 0 1 0 0 14a7 7 0 0 0 0-14M10 6v4l2.5 2'],
  [['locks', 'lock'], t('Locks'), 'M5 9h10v8H5zM7 9V6a3 3 0 0 1 6 0v3'],
  [['pools', 'pool'], t('Pools'), 'M3 3h5.5v5.5H3zM11.5 3H17v5.5h-5.5zM3 11.5h5.5V17H3zM11.5 11.5H17V17h-5.5z'],
  [['services', 'service'], t('Services'), 'M3 4h14v5H3zM3 11h14v5H3zM6 6.5h.1M6 13.5h.1'],
  [['config', 'set'], t('Configuration'), 'M3 6h14M3 14h14M7 3.5v5M13 11.5v5'],
  [['jobs', 'job'], t('Jobs'), 'M3 5h14v12H3zM3 9h14M7 3v3M13 3v3'],
  [['sessions'], t('Sessions'), 'M10 3a3 3 0 1 0 0 6a3 3 0 0 0 0-6M4 17a6 5 0 0 1 12 0'],
  [['keys', 'key'], t('Keys'), 'M4 3v11h5M4 7h5M11 5h6v4h-6zM11 12h6v4h-6z'],
  [['caches'], t('Caches'), 'M7 7h10v10H7zM13 4V3H3v10h1'],
  [['clients'], t('Clients'), 'M3 4h14v10H3zM7 17h6M6.5 11V9M10 11V7M13.5 11V8'],
  [['cluster'], t('Cluster'), 'M8 3h4v4H8zM3 13h4v4H3zM13 13h4v4h-4zM10 7v3M5 13v-3h10v3'],
];

export function applySettings() {
  const root = document.documentElement;
  root.lang = isChinese() ? 'zh-CN' : 'en';
  root.dataset.theme = setting('theme') ?? '';
}

function switchTheme() {
  const isDark = matchMedia('(prefers-color-scheme: dark)').matches;
  // The second click returns to the theme of the system.
  saveSetting('theme', setting('theme') ? null : isDark ? 'light' : 'dark');
}

/** How old the data is and why, or `null` if it is up to date. */
export function staleness() {
  const [status, failed] = [summary(), oldestFailed()];
  const isLate = status.data !== undefined && performance.now() - status.at > STALE_AFTER_MS && !document.hidden;
  const oldest = failed ?? (isLate ? status : null);
  const age = oldest ? performance.now() - oldest.at : 0;
  return (
    oldest && {
      age: duration(Math.max(1000, Math.floor(age / 1000) * 1000)),
      why: oldest.error ? why(oldest.error) : t('Waiting for an answer.'),
    }
  );
}

/** @param {View} view @param {Page} page @param {() => void} redraw */
export function frame(view, page, redraw) {
  const who = agent().data;
  const stale = who?.role ? staleness() : null;
  const isInDoubt = () => view.page === '' || stale || (!summary().data && summary().error?.status !== 403);
  const outage = who?.role && isInDoubt() ? outageOf(members(2000)) : null;
  const link = (/** @type {[string[], string, string]} */ [pages, name, icon]) =>
    h(
      'a',
      { href: href(pages[0]), 'aria-current': pages.includes(view.page) && 'page' },
      h('svg', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, h('path', { d: icon })),
      name,
    );
  const changing = (/** @type {() => void} */ change) => () => {
    change();
    applySettings();
    redraw();
  };
  const signOut = () => {
    setToken(null);
    location.reload();
  };
  return [
    h('button.skip', { type: 'button', onclick: () => document.querySelector('h1')?.focus() }, t('Skip to content')),
    h(
      'header.side',
      {},
      h('a.brand', { href: href('') }, h('img', { src: 'icon.svg', alt: '', width: 22, height: 22 }), 'Tenure'),
      h('nav.sections', { 'aria-label': t('Sections') }, sections().map(link)),
      h(
        'div.settings',
        {},
        h(
          'button',
          { type: 'button', lang: isChinese() ? 'en' : 'zh-CN', onclick: changing(switchLanguage) },
          isChinese() ? 'English' : '中文',
        ),
        button(t('Theme'), changing(switchTheme)),
        token() && button(t('Sign out'), signOut),
      ),
    ),
    h(
      stale ? 'main.stale' : 'main',
      {},
      h(
        'div.top',
        { 'data-key': 'top', role: 'search' },
        filter(new View(href('search', { q: view.page === 'search' && view.text('q') })), 'q', t('Search names or IDs')),
        who?.roles?.join() === 'read' && badge('plain', t('read-only')),
        who?.role && (outage ? h('span.connection.bad', { role: 'status' }, outage.title) : connection(Boolean(stale))),
      ),
      outage && outageBox(outage),
      stale &&
        h(
          'p.banner',
          { 'data-key': 'stale' },
          h('strong', {}, t('This data is {age} old.', { age: stale.age })),
          ' ',
          !outage && wrapping(stale.why),
        ),
      h('div.view', { 'data-key': `view ${view.page}` }, heading(page), page.body, page.command && footer(page.command)),
      h('p.frozen-note', { 'data-key': 'frozen' }, t('The order is frozen while the pointer or the focus is in this list.')),
    ),
  ];
}

/** @param {boolean} isStale */
function connection(isStale) {
  const { data, error } = summary();
  // The tokens for sessions and for applications may not read the summary.
  if (isStale || (error && error.status !== 403)) return h('span.connection.bad', { role: 'status' }, t('Not connected'));
  return h(
    'span.connection.good',
    { role: 'status' },
    data ? (data.is_tenure ? t('Connected') : `${t('Connected')} · etcd ${data.version}`) : '',
  );
}

/** @param {Page} page */
function heading({ title, above, status, actions }) {
  return h(
    'div.heading',
    {},
    h(
      'div.grow',
      {},
      above && h('a.above', { href: above[1] }, above[0]),
      h('div.inline', {}, h('h1', { tabindex: -1 }, wrapping(withSpaces(title))), status),
    ),
    h('div.buttons', {}, actions),
  );
}

/** @param {string} text */
const footer = (text) => h('div.same', { 'data-key': 'same' }, h('span.muted', {}, t('On the command line')), command(text));

/** @returns {Page} */
export function signIn() {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    setToken(String(new FormData(/** @type {HTMLFormElement} */ (event.currentTarget)).get('token')).trim());
    refresh();
  };
  const form = h(
    'form.fields.narrow',
    { onsubmit },
    h(
      'p',
      {},
      t(
        'The console needs a token. Open the whole URL that `tenure console` has printed, or paste the admin token or the read token of the agent.',
      ),
    ),
    input('token', t('Access token'), { required: true, type: 'password' }),
    h('p.failure', { role: 'alert' }, token() && t('The agent does not know this token.')),
    h('div', {}, h('button.primary', {}, t('Sign in'))),
  );
  return { title: t('Sign in'), command: '', body: panel(null, form) };
}
