// The console: draws the view that the URL names, and draws it again whenever its data changes.

import { setToken } from './lib/api.js';
import { patch } from './lib/dom.js';
import { t } from './lib/i18n.js';
import { listeners, refresh, track } from './lib/live.js';
import { agent, summary } from './lib/reads.js';
import { releaseLists, watchLists } from './lib/steady.js';
import { View } from './lib/url.js';
import { caches } from './pages/caches.js';
import { clients } from './pages/clients.js';
import { cluster } from './pages/cluster.js';
import { set, sets } from './pages/config.js';
import { events } from './pages/events.js';
import { job, jobs } from './pages/jobs.js';
import { key } from './pages/key.js';
import { tree } from './pages/keys.js';
import { lease } from './pages/lease.js';
import { leases } from './pages/leases.js';
import { lock, locks } from './pages/locks.js';
import { overview } from './pages/overview.js';
import { pool, pools } from './pages/pools.js';
import { search } from './pages/search.js';
import { service, services } from './pages/services.js';
import { sessions } from './pages/sessions.js';
import { sample } from './ui/chart.js';
import { tick } from './ui/countdown.js';
import { applySettings, frame, signIn } from './ui/frame.js';
import { empty, panel } from './ui/parts.js';
import { fitTables, loaded } from './ui/table.js';

/** @import { Page } from './ui/parts.js' */

/** @type {Map<string, (view: View) => Page>} */
const PAGES = new Map(
  Object.entries({
    '': overview,
    search,
    events,
    leases,
    lease,
    locks,
    lock,
    pools,
    pool,
    services,
    service,
    config: sets,
    set,
    jobs,
    job,
    sessions,
    keys: tree,
    key,
    caches,
    clients,
    cluster,
  }),
);

const root = /** @type {HTMLElement} */ (document.getElementById('app'));
let view = new View('');
let isScheduled = false;

/** @returns {Page} */
function page() {
  const who = agent();
  if (!who.data)
    return {
      title: 'Tenure',
      command: '',
      body: panel(
        null,
        loaded(who, () => null),
      ),
    };
  if (!who.data.role) return signIn();
  sample(summary());
  return PAGES.get(view.page)?.(view) ?? { title: t('Not found'), command: '', body: panel(null, empty(t('There is no such page.'))) };
}

function draw() {
  isScheduled = false;
  track(() => {
    const current = page();
    document.title = `${current.title} · Tenure`;
    patch(root, frame(view, current, draw));
  });
  fitTables();
  tick();
}

/** Draws once for several reads that end together. */
function schedule() {
  if (!isScheduled) setTimeout(draw);
  isScheduled = true;
}

/** A token in the URL is stored, and removed from the browser's history. */
function navigate() {
  const token = /[#&?]token=([^&]*)/.exec(location.hash);
  if (token) {
    setToken(new View(`?token=${token[1]}`).text('token'));
    history.replaceState(null, '', `#${location.hash.replace(token[0], token[0][0] === '?' ? '?' : '').replace(/^[#&]/, '')}`);
    refresh();
  }
  const before = view;
  view = new View(location.hash);
  releaseLists();
  draw();
  if (before.page !== view.page || before.text('page') !== view.text('page')) scrollTo(0, 0);
  // The link that had the focus may be gone.
  if (before.page !== view.page && view.page !== 'search') document.querySelector('h1')?.focus({ preventScroll: true });
}

addEventListener('hashchange', navigate);
addEventListener('resize', draw);
addEventListener('visibilitychange', refresh);
// Another tab may have signed in or out.
addEventListener('storage', refresh);
addEventListener('keydown', (event) => {
  if (event.key !== '/' || (event.target instanceof Element && event.target.closest('input, textarea, dialog'))) return;
  event.preventDefault();
  /** @type {HTMLInputElement | null} */ (document.querySelector('[name=q]'))?.select();
});
listeners.push(schedule);
setInterval(() => document.hidden || tick(), 100);
// Ages grow even if no read ends.
setInterval(schedule, 1000);
watchLists();
applySettings();
view = new View(location.hash);
navigate();
