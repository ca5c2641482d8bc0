// Measures each page of the console against its performance targets. Run it with `scripts/console.sh bench`, on Linux.

import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';

import { launch } from './harness/browser.js';
import { Cluster, base64 } from './harness/cluster.js';
import { grantAll, numbers } from './harness/crowd.js';
import { DEADLINE_MS, stopAll, until } from './harness/processes.js';

const USAGE = `usage: scripts/console.sh bench [OPTION…]

  --leases N     leases in the cluster [100000]
  --keys N       keys in the cluster, in 1,000 folders [1000000]
  --rounds N     loads and changes of each page [5]
  --seconds N    how long the CPU time of each page is measured [10]
  --writes N     locks per second in the background, whose leases expire [0]

The exit code is 1 if a page misses a target.`;

const TARGETS = { firstMs: 300, searchMs: 500, changeMs: 250, serverPercent: 2 };
const DEFAULTS = { leases: 100_000, keys: 1_000_000, rounds: 5, seconds: 10, writes: 0 };

function settings() {
  try {
    const options = Object.fromEntries(Object.keys(DEFAULTS).map((name) => [name, { type: 'string' }]));
    const { values } = parseArgs({ options: { ...options, help: { type: 'boolean', short: 'h' } } });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    for (const [name, text] of Object.entries(values)) {
      if (!/^\d+$/.test(text) || (Number(text) === 0 && name !== 'writes')) throw new Error(`--${name} needs a positive number`);
    }
    return { ...DEFAULTS, ...Object.fromEntries(Object.entries(values).map(([name, text]) => [name, Number(text)])) };
  } catch (error) {
    console.error(`error: ${error.message}\n\n${USAGE}`);
    process.exit(2);
  }
}

const { leases, keys, rounds, seconds, writes } = settings();
const cluster = await Cluster.start({ flags: ['--max-txn-ops=1000', '--quota-backend-bytes=-1'] });

async function times(count, width, work) {
  let next = 0;
  const worker = async () => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: width }, worker));
}

/** The changes grant leases with lower IDs, and with less time left. */
const FIRST_ID = 1_000_000;
const hex = (id) => id.toString(16).padStart(16, '0');

/** Each lease has a holder, a lock and one of the first keys. As many leases have ended. */
async function fill() {
  const lease = (number) => ({
    id: FIRST_ID + number,
    ttl_ms: 86_400_000,
    holder: `orders-api@node-${number}`,
    resource: `shards/orders-${number}`,
  });
  await times(Math.ceil(leases / 1000), 2, async (batch) => {
    const from = (first) => numbers(Math.min(1000, leases - batch * 1000)).map((place) => lease(first + batch * 1000 + place));
    await cluster.gateway('leases/revoke', { ids: await grantAll(cluster, from(leases)) });
    await grantAll(cluster, from(0));
  });
  const put = (number) => ({
    request_put: {
      key: base64(`data/${number % 1000}/${number}`),
      value: base64('x'.repeat(100)),
      lease: number < leases ? FIRST_ID + number : 0,
    },
  });
  const batch = (start) => Array.from({ length: Math.min(1000, keys - start) }, (_, place) => put(start + place));
  await times(Math.ceil(keys / 1000), 4, (number) => cluster.gateway('kv/txn', { success: batch(number * 1000) }));
  cluster.spawn('cron', 'run', 'report', '--every', '0 3 * * *', '--', 'true');
  await Promise.all([
    cluster.grant('--id', hex(FIRST_ID - 1), '--holder', 'worker', '--on', 'locks/orders'),
    cluster.register('web', 'web-1'),
    cluster.json('config', 'set', 'shop', 'workers', '4'),
    cluster.json('cache', 'allow', 'cached/'),
    cluster.session('alice'),
    until('the job', async () => (await cluster.json('cron', 'ls')).length > 0),
  ]);
}

/** The clock of the browser's `performance.timeOrigin`. */
const now = () => performance.timeOrigin + performance.now();

/** Each change returns when the cluster has confirmed it. The page then shows `mark`. */
const put = (key) => (mark) => cluster.put(key(mark), mark);
const instance = (service) => async (mark) => {
  const value = await cluster.value('/services/web/web-1');
  await cluster.put(`/services/${service(mark)}/${mark}`, value);
};
const command = (args) => (mark, number) => cluster.spawn('-o', 'json', ...args(mark, number)).prints(/\}/);
const grant = (...flags) =>
  command((mark, number) => [
    'lease',
    'grant',
    '1h',
    '--id',
    hex(number),
    '--holder',
    mark,
    ...flags.map((flag) => flag.replace('*', mark)),
  ]);
const job = (mark) => cluster.spawn('cron', 'run', mark, '--every', '0 3 * * *', '--', 'true').prints(/runs next/);

async function queue(mark) {
  for (let place = 0; place < 3; place++) await cluster.grant('--on', `locks/${mark}`);
  await grant('--on', 'locks/*')(mark, changeCount);
  // The overview shows only a few queues.
  return () => cluster.json('del', '--prefix', `locks/${mark}/`);
}

/** The view, its first rows, and a change that it shows. */
const PAGES = [
  ['', '.tile strong small', queue],
  ['search?q=data', 'tbody tr', put((mark) => `data-${1e6 - changeCount}-${mark}`)],
  ['events', '.events li', command((mark) => ['config', 'set', mark, 'a', '1', '--for', '1h', '--create'])],
  ['leases', 'tbody tr', grant()],
  [`lease?id=${hex(FIRST_ID)}`, '.facts', (mark) => cluster.gateway('kv/put', { key: base64(mark), lease: FIRST_ID })],
  ['locks', 'tbody tr', grant('--on', 'locks/*')],
  ['lock?name=locks/orders', 'tbody tr', grant('--on', 'locks/orders')],
  ['services', 'tbody tr', instance((mark) => mark)],
  ['service?name=web', 'tbody tr', instance(() => 'web')],
  ['config', 'tbody tr', command((mark) => ['config', 'set', mark, 'a', '1'])],
  ['set?name=shop', 'tbody tr', command((mark) => ['config', 'set', 'shop', 'workers', mark, '--change-type'])],
  ['jobs', 'tbody tr', job],
  [
    'job?name=report',
    '.facts',
    (mark) => cluster.spawn('cron', 'run', 'report', '--every', '0 3 * * *', '--host', mark, '--', 'true').prints(/runs next/),
  ],
  [
    'sessions?namespace=shop&user=alice',
    'tbody tr',
    command((mark) => ['session', 'create', 'alice', '--namespace=shop', '--data', JSON.stringify({ mark })]),
  ],
  ['keys', 'tbody tr', put((mark) => mark)],
  ['keys?prefix=data/', 'tbody tr', put((mark) => `data/${mark}`)],
  ['key?key=data/0/0', 'pre', put(() => 'data/0/0')],
  ['caches', 'tbody tr', null],
  ['clients', 'tbody tr', null],
  ['cluster', 'tbody tr', null],
];
let changeCount = 0;

/** Runs in the browser. `when(condition)` resolves to the time of the first change of the page that meets it. */
function observe(selector) {
  globalThis.when = (condition) =>
    new Promise((resolve) => {
      const observer = new MutationObserver(() => condition() && (observer.disconnect(), resolve(performance.now())));
      observer.observe(document, { subtree: true, childList: true, characterData: true });
    });
  globalThis.firstRows = globalThis.when(() => document.querySelector(selector));
}

/** Runs in the browser. Leaves the view, which drops its data, and returns how long it takes to come back. */
async function follow([view, selector]) {
  location.hash = '#/nowhere';
  await globalThis.when(() => !document.querySelector(selector));
  const started = performance.now();
  location.hash = `#/${view}`;
  return (await globalThis.when(() => document.querySelector(selector))) - started;
}

function within(what, promise) {
  const deadline = pause(DEADLINE_MS, null, { ref: false }).then(() => Promise.reject(new Error(`timed out waiting for ${what}`)));
  return Promise.race([promise, deadline]);
}

/** Percent of a core, for each process. */
async function cpu(...processes) {
  // User and system time in ticks of 10 ms. Unlike the times of threads, they include threads that have ended.
  const fields = ({ pid }) => readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ');
  const nanoseconds = (process) =>
    fields(process)
      .slice(11, 13)
      .reduce((sum, ticks) => sum + Number(ticks) * 1e7, 0);
  const [before, started] = [processes.map(nanoseconds), now()];
  await pause(seconds * 1000);
  return processes.map((process, place) => (nanoseconds(process) - before[place]) / 1e4 / (now() - started));
}

async function timeChange(page, view, change) {
  // Its first character comes before those of the other names.
  const mark = `0-${++changeCount}-mark`;
  await page.evaluate(
    (text) => void (globalThis.changed = globalThis.when(() => document.querySelector('.view').textContent.includes(text))),
    mark,
  );
  const undo = await change(mark, changeCount);
  const confirmed = now();
  const shown = await within(
    `a change of #/${view}`,
    page.evaluate(async () => performance.timeOrigin + (await globalThis.changed)),
  );
  if (typeof undo === 'function') await undo();
  return Math.max(0, shown - confirmed);
}

/** Each load has an empty cache. */
async function measure([view, selector, change]) {
  const result = { first: [], link: [], change: [] };
  for (let round = 1; round <= rounds; round++) {
    const context = await browser.newContext({ locale: 'en-US' });
    await context.addInitScript(observe, selector);
    const page = await context.newPage();
    await page.goto(`${agent.origin}/ui/#/${view}${view.includes('?') ? '&' : '?'}token=${agent.token('admin')}`);
    result.first.push(
      await within(
        `the rows of #/${view}`,
        page.evaluate(() => globalThis.firstRows),
      ),
    );
    // The other reads of the page end, and the changes meet different phases of its polling.
    await pause(1000 + 17 * round);
    result.bytes = await page.evaluate(() => performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0));
    result.link.push(await within(`a link to #/${view}`, page.evaluate(follow, [view, selector])));
    await pause(1000);
    if (change) result.change.push(await timeChange(page, view, change));
    if (round === rounds) result.cpu = await cpu(...measured);
    await context.close();
  }
  return result;
}

/** Runs in the browser. Returns how long it takes until all kinds have been searched. */
async function searchFor(text) {
  const started = performance.now();
  location.hash = `#/search?q=${text}`;
  const shown = () => document.querySelector('.view')?.textContent ?? '';
  return (await globalThis.when(() => shown().includes(text) && !shown().includes('Loading…'))) - started;
}

/** The times of renewals, one after another, until the work is done. */
async function renewalsDuring(work) {
  const [took, done] = [[], Symbol('done')];
  const ended = work.then(() => done);
  do {
    const started = now();
    await cluster.gateway('lease/keepalive', { ID: FIRST_ID });
    took.push(now() - started);
  } while ((await Promise.race([ended, pause(5)])) !== done);
  return took;
}

/** Each text has at most one match, so the server looks at all names. */
async function measureSearch() {
  const page = await browser.newPage({ locale: 'en-US' });
  await page.addInitScript(observe, 'h1');
  await page.goto(agent.url);
  const [alone, took] = [await renewalsDuring(pause(3000)), []];
  const searches = times(4 * rounds, 1, async (number) => took.push(await page.evaluate(searchFor, `NODE-${leases - 1 - number}`)));
  const beside = await renewalsDuring(searches);
  console.log(`\nA complete search, ms (${TARGETS.searchMs}): ${spread(took, TARGETS.searchMs)}.`);
  console.log(`A renewal, ms: ${spread(alone, Infinity)} alone, ${spread(beside, Infinity)} during searches.`);
}

const median = (values) => values.toSorted((one, other) => one - other)[Math.floor(values.length / 2)];
const line = (cells) => console.log(`| ${cells.join(' | ')} |`);

function figure(value, target, digits = 0) {
  if (value > target) process.exitCode = 1;
  return value.toFixed(digits) + (value > target ? ' ✗' : '');
}

const spread = (values, target) => (values.length > 0 ? `${figure(median(values), target)} (${Math.max(...values).toFixed(0)})` : '–');

console.error(`writing ${leases} leases and ${keys} keys`);
await fill();
const [agent, browser] = [await cluster.agent(), await launch()];
const measured = [cluster.members[0].process, agent.process];
const background = writes > 0 && setInterval(() => grantAll(cluster, [{ resource: '~background', ttl_ms: 100 }]), 1000 / writes);
// The checkpoint of the new data must not count as idle time.
await pause(6000);

console.log(
  `${leases} leases, ${keys} keys, ${writes} writes/s. Times: median (maximum) of ${rounds}. CPU: percent of a core, minus idle. ✗: target missed.\n`,
);
line([
  'page',
  `first rows in a new browser, ms (${TARGETS.firstMs})`,
  `after a link, ms (${TARGETS.firstMs})`,
  `change, ms (${TARGETS.changeMs})`,
  `server CPU (${TARGETS.serverPercent})`,
  'agent CPU',
  'KiB in the first second',
]);
line(['---', '--:', '--:', '--:', '--:', '--:', '--:']);
const idle = await cpu(...measured);
for (const page of PAGES) {
  const result = await measure(page);
  const [server, own] = result.cpu.map((percent, place) => percent - idle[place]);
  const cells = [spread(result.first, TARGETS.firstMs), spread(result.link, TARGETS.firstMs), spread(result.change, TARGETS.changeMs)];
  line([`\`#/${page[0]}\``, ...cells, figure(server, TARGETS.serverPercent, 2), own.toFixed(2), (result.bytes / 1024).toFixed(0)]);
}
await measureSearch();
console.log(`\nIdle: server ${idle[0].toFixed(2)}, agent ${idle[1].toFixed(2)}.`);
clearInterval(background);
await Promise.all([browser.close(), stopAll()]);
