// The map of a pool's slots, its workers, and its problems.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { numbers } from './harness/crowd.js';
import { go, gone, open, press, row, see, start, submit } from './harness/index.js';
import { poolInAllStates } from './harness/pool.js';

const { cluster, agent } = await start();

const answering = (route, json) => ({ prepare: (context) => context.route(`**/v1/${route}`, (one) => one.fulfill({ json })) });
const details = (page) => page.locator('.selection').first();
const isSelected = (page, slot) => page.getByRole('option', { name: new RegExp(`^${slot}\\b`), selected: true }).waitFor();

test('a slot shows its holder as text, and leads to its lock', async (t) => {
  const [markup, text] = ['<img src=x>\u202e', '<img src=x>\\xe2\\x80\\xae'];
  await poolInAllStates(cluster, 'a&b #1', markup);
  const page = await open(t, agent, 'pools');
  await page.getByRole('link', { name: 'a&b #1' }).click();
  await page.getByRole('option', { name: '1 · held' }).click();
  const { token, lease } = (await cluster.json('pool', 'show', 'a&b #1')).slots[1];
  for (const fact of [`steady ${text}`, `steady-name ${text}`, `steady:80 ${text}`, new RegExp(`^${token}$`)])
    await see(details(page), fact);
  assert.equal(await page.getByRole('link', { name: lease }).first().getAttribute('href'), `#/lease?id=${lease}`);
  assert.equal(await page.locator('img[src=x], .view .badge.bad').count(), 0, 'a free ID is no problem');

  for (const [key, fact] of [
    ['ArrowRight', `away-name ${text}`],
    ['ArrowRight', 'Free slots are normal'],
    ['End', 'A resize has removed this slot'],
    ['Home', `operator ${text}`],
  ]) {
    await page.keyboard.press(key);
    await see(details(page), fact);
  }
  await page.getByRole('link', { name: '/pools/a&b #1/slots/0' }).click();
  await press(page, 'Break');
  await submit(page);
  await page.goBack();
  await isSelected(page, '0 · free');
  await cluster.json('lease', 'revoke', lease);
  await page.getByRole('option', { name: '1 · reserved' }).waitFor();
  await go(page, 'pool?name=missing');
  await see(page, 'There is no such pool.');
});

test('each slot and each worker of the largest pool can be reached', async (t) => {
  const lease = (number) => (number + 1).toString(16).padStart(16, '0');
  const workers = numbers(1000).map((one) => ({ lease: lease(one), holder: `pod-${one}`, address: '', state: 'active', slot_count: 65 }));
  const slots = numbers(65_536).map((slot) => ({ slot, state: 'held', lease: lease(Math.floor(slot / 65) % 1000), token: 7 }));
  slots[40_000].state = 'stopping';
  const counts = { slot_count: 65_536, held_count: 65_536, reserved_count: 0, worker_count: 1000 };
  const page = await open(t, agent, 'pool?name=large', answering('pools/large', { name: 'large', ...counts, workers, slots }));
  assert.ok((await page.locator('.view *').count()) < 2000, 'the number of elements does not grow with the pool');

  await page.getByRole('link', { name: 'stopping' }).click();
  await isSelected(page, 40_000);
  await page.getByRole('listbox').focus();
  for (const key of ['PageDown', 'ArrowDown', 'ArrowLeft']) await page.keyboard.press(key);
  await isSelected(page, 40_000 + 128 + 16 - 1);
  const { width } = await page.locator('.slot-overview').boundingBox();
  await page.locator('.slot-overview').click({ position: { x: (width * 64) / 512, y: (width * 100.5) / 512 } });
  await see(page, 'Slots 51200 to 51327');

  await page.getByRole('link', { name: 'Next page' }).click();
  await row(page, 'pod-64').getByRole('link').first().click();
  await see(page, 'Slots 4096 to 4223');
  const highlighted = await page.locator('.slot.highlighted').allTextContents();
  assert.deepEqual(
    highlighted,
    numbers(64).map((one) => String(64 * 65 + one)),
  );
  await page.getByRole('link', { name: 'Its next slot' }).click();
  await isSelected(page, 64 * 65);
  await page.getByRole('link', { name: 'Show all' }).click();
  await gone(page.locator('.highlighted'));
  await page.locator('[name=contains]').fill('POD-999');
  await page.keyboard.press('Enter');
  await see(page.locator('tbody'), 'pod-999');
});

test('the problems of a pool lead to its slots', async (t) => {
  const problems = [
    { kind: 'slots_unheld', count: 4, slots: 4, workers: 0 },
    { kind: 'slot_stuck', slot: 0, count: 3, lease: '0a', holder: 'ann' },
    { kind: 'slot_stuck', slot: 5, count: 1, lease: '0b', holder: 'bob' },
    { kind: 'slots_reserved', count: 2, slots: 8 },
  ].map((one) => ({ ...one, name: 'orders', severity: 'critical' }));
  const json = { problems, total: 4, total_is_exact: true, unchecked: [{ area: 'pools', kind: 'denied' }] };
  const page = await open(t, agent, '', answering('problems', json));
  await see(page, 'Not checked completely: Pools');
  assert.deepEqual(await page.locator('.concerns .muted').allTextContents(), [
    '4 of 4 slots have no holder · no worker',
    'ann · has not stopped its work on slot 0 · 2 more',
    'bob · has not stopped its work on slot 5',
    '2 of 8 slots wait for a worker that has left',
  ]);
  assert.deepEqual(
    await page.locator('.concerns a').evaluateAll((links) => links.map((one) => one.hash)),
    ['', '&slot=0&worker=0a', '&slot=5&worker=0b', ''].map((rest) => `#/pool?name=orders${rest}`),
  );
});
