// Leases and locks.

import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { test } from 'node:test';

import { api } from './harness/api.js';
import { CHANGED, attempt, dialog, field, go, gone, open, press, row, see, start, submit, until } from './harness/index.js';

const { cluster, agent } = await start();

const holders = async (lock) => (await cluster.json('lock', 'who', lock)).map((lease) => lease.holder);

test('a lease is revoked with a reason, which its page then explains', async (t) => {
  const id = await cluster.grant('--holder', 'stuck');
  await cluster.json('put', 'of-stuck', 'x', '--lease', id);
  const page = await open(t, agent, 'leases');
  await press(page, `Revoke ${id}`);
  await submit(page, { reason: 'it hangs' });
  assert.equal((await cluster.ended(id)).end.reason, 'it hangs');
  assert.equal(await cluster.value('of-stuck'), null);
  await gone(row(page, id));
  await go(page, `lease?id=${id}`);
  await see(page.locator('.lead'), 'it hangs');
});

test('a refused revocation keeps the reason', async (t) => {
  const id = await cluster.grant();
  const page = await open(t, agent, `lease?id=${id}`);
  await press(page, 'Revoke');
  assert.match(await attempt(page, { reason: 'x'.repeat(300) }), /256/);
  assert.equal(await cluster.ended(id), undefined);
  await cluster.json('lease', 'revoke', id, '--reason', 'first');
  assert.match(await attempt(page, { reason: 'second' }), /not found|ended/);
  assert.equal(await field(page, 'reason').inputValue(), 'second');
  assert.equal((await cluster.ended(id)).end.reason, 'first');
});

test('IDs of 64 bits stay exact', async (t) => {
  // As floating-point numbers, they are all equal.
  const [before, id, after] = ['7ffffffffffffffd', '7ffffffffffffffe', '7fffffffffffffff'];
  for (const one of [before, id, after]) await cluster.grant('--id', one);
  const page = await open(t, agent, 'leases');
  await page.getByRole('link', { name: id }).click();
  await see(page.locator('h1'), id);
  await press(page, 'Revoke');
  await submit(page);
  const live = (await cluster.json('lease', 'ls')).map((lease) => lease.id);
  assert.deepEqual(live.filter((one) => one.startsWith('7fffffffffff')).sort(), [before, after]);
});

test('a broken lock passes to the next in its queue', async (t) => {
  const ann = cluster.spawn('lock', 'run', 'locks/a', '--holder', 'ann', '--ttl', '10m', '--', 'sh', '-c', 'echo holding; exec sleep 600');
  await ann.prints(/holding/);
  await cluster.grant('--on', 'locks/a', '--holder', 'bob');
  const page = await open(t, agent, 'lock?name=locks/a');
  await press(page, 'Break');
  await submit(page, { reason: 'ann is on leave' });
  assert.deepEqual(await holders('locks/a'), ['bob']);
  assert.equal(await ann.ended(), 75);
  assert.match(ann.stderr, /ann is on leave/);
  await see(row(page, 'bob'), 'holds');
  await see(page.locator('.timeline'), 'ann');
});

test('the pages of a lease and its lock say that its process exited, and where', async (t) => {
  const script = 'echo holding; exec sleep 600';
  const holder = cluster.spawn('lock', 'run', 'locks/crash', '--ttl', '10m', '--', 'sh', '-c', script);
  await holder.prints(/holding/);
  const [{ id }] = await cluster.json('lock', 'who', 'locks/crash');
  process.kill(holder.pid, 'SIGKILL');
  const text = `its process exited on ${hostname()}`;
  const page = await open(t, agent, `lease?id=${id}`);
  await see(page.locator('.lead'), text);
  await go(page, 'lock?name=locks/crash');
  await see(page.locator('.timeline'), text);
  await go(page, 'events');
  await see(page.locator('main'), text);
});

test('a lock is not broken if it has another holder by then', async (t) => {
  const id = await cluster.grant('--on', 'locks/b', '--holder', 'carl');
  await cluster.grant('--on', 'locks/b', '--holder', 'dora');
  const page = await open(t, agent, 'locks');
  await press(page, 'Break locks/b');
  await cluster.json('lease', 'revoke', id);
  await see(row(page, 'locks/b'), 'dora');
  await see(dialog(page), 'carl');
  assert.equal(await attempt(page, { reason: 'too slow' }), CHANGED);
  assert.equal(await field(page, 'reason').inputValue(), 'too slow');
  assert.deepEqual(await holders('locks/b'), ['dora']);
});

test('leases are sorted by their time left', async (t) => {
  for (const [id, ttl] of [
    ['a1', '3h'],
    ['a2', '1h'],
    ['a3', '2h'],
  ])
    await cluster.json('lease', 'grant', ttl, '--id', id, '--holder', `sorted-${ttl}`);
  const page = await open(t, agent, 'leases?holder=ORTED');
  assert.deepEqual(await page.locator('td:first-child').allTextContents(), ['sorted-1h', 'sorted-2h', 'sorted-3h']);
});

test('a lock is held since its handover, and earlier turns have times and reasons', async (t) => {
  const first = await cluster.grant('--on', 'locks/timed', '--holder', 'erin');
  for (const holder of ['fred', 'gina']) await cluster.grant('--on', 'locks/timed', '--holder', holder);
  const page = await open(t, agent, 'locks?contains=TIMED');
  await see(row(page, 'erin').locator('[data-label="Held for"]'), /^([2-9]|\d\d)s$/);
  await cluster.json('del', `locks/timed/${first.replace(/^0+/, '')}`);
  const before = Date.now();
  await cluster.json('lock', 'break', 'locks/timed', '--reason', 'stuck');
  const listed = async (site) => (await api(site, 'locks?contains=timed&dates')).data[0];
  const { since, or_earlier } = await listed(agent);
  assert.ok(Date.parse(since) > before - 1000 && !or_earlier, since);
  await go(page, 'lock?name=locks/timed');
  await see(page.locator('.timeline'), /fred · broken: stuck · .*:\d\d UTC.* · held for/);
  await see(page.locator('.timeline'), /erin · released · .*:\d\d UTC.* · held for/);

  await cluster.json('compact', (await cluster.put('later', '')).header.revision);
  assert.equal((await listed(await cluster.agent())).or_earlier, true);
});

test('a long list comes in pages', async (t) => {
  const names = Array.from({ length: 70 }, (_, number) => `many/${100 + number}`);
  await Promise.all(names.map((name) => cluster.put(name, '')));
  const page = await open(t, agent, 'keys?prefix=many/');
  const shown = async () => (await page.locator('tbody a').allTextContents()).map((name) => `many/${name}`);
  assert.deepEqual(await shown(), names.slice(0, 50));
  await page.getByRole('link', { name: 'Next page' }).click();
  await see(page.locator('tbody a'), '169');
  assert.deepEqual(await shown(), names.slice(50));
  await page.getByRole('link', { name: 'Previous page' }).click();
  await see(page.locator('tbody a'), '100');
});

test('countdowns ignore the date of the browser', async (t) => {
  const { id } = await cluster.json('lease', 'grant', '59m');
  const seconds = async (page) => {
    const [, minutes, rest = 0] = /^(\d+)m(?:(\d+)s)?$/.exec(await page.locator('.countdown').innerText());
    return 60 * minutes + Number(rest);
  };
  const left = async () => (await cluster.json('lease', 'get', id)).left;
  for (const date of ['1999-01-01', '2099-01-01']) {
    const before = await left();
    const prepare = (context) => context.addInitScript(wrongDate, Date.parse(date) - Date.now());
    const page = await open(t, agent, `lease?id=${id}`, { prepare });
    assert.equal(await page.evaluate(() => new Date().getUTCFullYear()), Number(date.slice(0, 4)));
    const first = await seconds(page);
    assert.ok(first <= before + 60, `${first} s of ${before} s`);
    await until('the time that the server reports', async () => Math.abs((await seconds(page)) - (await left())) < 30);
    await until('a lower number', async () => (await seconds(page)) < first);
  }
});

/** Runs in the browser. */
function wrongDate(offset) {
  const { now } = Date;
  globalThis.Date = class extends Date {
    static now = () => now() + offset;
    constructor(...parts) {
      super(...(parts.length > 0 ? parts : [now() + offset]));
    }
  };
}

test('the table shows who waits for a lock, and who has a strict cache', async (t) => {
  await cluster.grant('--on', 'locks/busy', '--holder', 'in-front');
  const waiter = cluster.spawn('lock', 'run', 'locks/busy', '--holder', 'behind', '--ttl', '10m', '--', 'true');
  t.after(() => waiter.stop());
  await cluster.strictAgent();
  const page = await open(t, agent, 'leases?state=waiting');
  await see(row(page, 'behind'), 'waiting');
  await see(row(page, 'behind'), '(1 ahead)');
  await gone(row(page, 'in-front'));
  await see(page.locator('.same'), 'tenure lease ls --waiting');
  await go(page, 'leases?holder=agent');
  await see(page.locator('tbody'), '/sessions/ (cache)');
});

test('the page of a lock says how long it is held after a compaction', async (t) => {
  await cluster.grant('--holder', 'veteran', '--on', 'locks/old');
  await cluster.put('later', '1');
  await cluster.gateway('kv/compaction', { revision: (await cluster.put('later', '2')).header.revision });
  await see(row(await open(t, agent, 'lock?name=locks/old'), 'veteran'), /^≥ \d+s$/);
});
