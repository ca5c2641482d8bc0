// Leases, locks and the search.

import assert from 'node:assert/strict';
import { test } from 'node:test';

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

test('the search finds each kind by its prefix, and leases by their ID', async (t) => {
  const id = await cluster.grant('--holder', 'zoo-keeper', '--on', 'zoo-gate');
  cluster.spawn('cron', 'run', 'zoo-feeding', '--every', '0 3 * * *', '--', 'true');
  await Promise.all([
    cluster.register('zoo-shop', 'one'),
    cluster.json('config', 'set', 'zoo-hours', 'open', '9'),
    cluster.put('zoo-map', 'x'),
  ]);
  const page = await open(t, agent, '');
  const search = async (text) => {
    await page.locator('[name=q]').fill(text);
    await page.keyboard.press('Enter');
    await see(page.locator('h1'), `Search: ${text}`);
  };
  await search('zoo');
  const found = { Leases: 'keeper', Locks: 'gate', Services: 'shop', Configuration: 'hours', Jobs: 'feeding', Keys: 'map' };
  for (const [title, name] of Object.entries(found)) await see(page.locator(`.panel:has(> h2:text-is("${title}"))`), `zoo-${name}`);
  await search(id);
  await see(page, 'zoo-keeper');
  await search('keeper');
  await see(page, 'Nothing begins with this text.');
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
  await cluster.grant('--on', 'locks/busy', '--holder', 'ahead');
  const waiter = cluster.spawn('lock', 'run', 'locks/busy', '--holder', 'behind', '--ttl', '10m', '--', 'true');
  t.after(() => waiter.stop());
  await cluster.json('cache', 'allow', '/sessions/');
  await cluster.agent('--strict-sessions');
  const page = await open(t, agent, 'leases?state=waiting');
  await see(row(page, 'behind'), 'waiting');
  await gone(row(page, 'ahead'));
  await see(page.locator('.same'), 'tenure lease ls --waiting');
  await go(page, 'leases?holder=agent');
  await see(page.locator('tbody'), '/sessions/ (cache)');
});
