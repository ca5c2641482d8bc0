// Configuration sets.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { CHANGED, attempt, dialog, field, go, gone, open, press, row, see, start, submit } from './harness/index.js';

const { cluster, agent } = await start();

const items = (set) => cluster.json('config', 'get', set);
const change = (...args) => cluster.json('config', 'set', ...args);
const diff = (page) => dialog(page).locator('del, ins').allTextContents();
const newest = async (set) => (await cluster.json('config', 'history', set)).sort((one, other) => other.version - one.version)[0];

async function openSet(t, name) {
  await change(name, 'workers', '4');
  return open(t, agent, `set?name=${name}`);
}

test('an edit is published only after its diff', async (t) => {
  const page = await openSet(t, 'edited');
  await press(page, 'Edit');
  await submit(page, { items: '{"workers": 8, "db": {"host": "a"}}', note: 'more load' });
  assert.deepEqual(await diff(page), ['+ db.host = "a"', '− workers = 4', '+ workers = 8']);
  assert.deepEqual(await items('edited'), { workers: 4 });
  await press(page, 'Back');
  assert.equal(await field(page, 'items').inputValue(), '{"workers": 8, "db": {"host": "a"}}');
  await submit(page);
  await submit(page);
  const version = await newest('edited');
  assert.deepEqual([version.version, version.note, version.items], [2, 'more load', { workers: 8, db: { host: 'a' } }]);
  await see(page, 'Version 2');
});

test('an edit creates a set', async (t) => {
  const page = await open(t, agent, 'set?name=created');
  await press(page, 'Edit');
  await submit(page, { items: '{"a": 1}' });
  await submit(page);
  assert.deepEqual(await items('created'), { a: 1 });
  await see(page, 'Version 1');
});

test('invalid items are refused, and their text is kept', async (t) => {
  const page = await openSet(t, 'invalid');
  await press(page, 'Edit');
  for (const text of ['{"workers": ', '[1]', '{"workers": 1, "workers": 2}']) {
    assert.ok((await attempt(page, { items: text })) || (await attempt(page)), text);
    assert.equal(await field(page, 'items').inputValue(), text);
  }
  assert.deepEqual(await items('invalid'), { workers: 4 });
});

test('an edit of an old version is refused, and can be compared with the newest', async (t) => {
  const page = await openSet(t, 'raced');
  await press(page, 'Edit');
  await submit(page, { items: '{"workers": 8}' });
  await change('raced', 'workers', '6');
  assert.equal(await attempt(page), CHANGED);
  assert.deepEqual(await items('raced'), { workers: 6 });
  await press(page, 'Compare with the newest version');
  await see(dialog(page), '− workers = 6');
  await submit(page);
  assert.deepEqual(await items('raced'), { workers: 8 });
});

test('an edit keeps the digits of the numbers and the texts that it does not touch', async (t) => {
  const numbers = {
    big: '9007199254740993',
    max: '18446744073709551615',
    min: '-9223372036854775808',
    whole: '1.0',
    tenth: '0.1',
    tiny: '1e-7',
  };
  const text = `{${Object.entries(numbers).map(([name, digits]) => `"${name}":${digits}`)},"text":"a\\r\\n\\u0000\\u2028\\ufeff 1.0","workers":4}`;
  await cluster.shell(`printf %s '${text}' | tenure config import exact --format json`).output();
  const stored = () => cluster.spawn('-o', 'json', 'config', 'get', 'exact').output();
  const before = await stored();
  const page = await open(t, agent, 'set?name=exact');
  await see(row(page, 'big'), numbers.big);
  await press(page, 'Edit');
  await submit(page, { items: (await field(page, 'items').inputValue()).replace('"workers": 4', '"workers": 777') });
  assert.deepEqual(await diff(page), ['− workers = 4', '+ workers = 777']);
  await submit(page);
  assert.equal(await stored(), before.replace(/("workers": ?)4/, '$1777'));
  for (const name of ['big', 'max', 'min', 'whole']) assert.ok(before.includes(numbers[name]), name);
});

test('a rollback publishes an old version, unless the set has changed', async (t) => {
  for (const workers of ['1', '2']) await change('rolled', 'workers', workers);
  const page = await open(t, agent, 'set?name=rolled');
  await press(page, 'Roll back Version 1');
  assert.deepEqual(await diff(page), ['− workers = 2', '+ workers = 1']);
  await change('rolled', 'workers', '3');
  assert.equal(await attempt(page), CHANGED);
  assert.deepEqual(await items('rolled'), { workers: 3 });
  await press(page, 'Compare with the newest version');
  await see(dialog(page), '− workers = 3');
  await submit(page);
  assert.deepEqual([await items('rolled'), (await newest('rolled')).version], [{ workers: 1 }, 4]);
});

test('an override applies until it is ended', async (t) => {
  const page = await openSet(t, 'overridden');
  await press(page, 'Override workers');
  assert.ok(await attempt(page, { value: '16', for: 'soon', note: 'sale' }));
  await submit(page, { for: '2h' });
  assert.deepEqual(await items('overridden'), { workers: 16 });
  const { kvs } = await cluster.json('get', '/config-overrides/overridden/workers');
  const lease = await cluster.json('lease', 'get', kvs[0].lease);
  assert.equal(lease.ttl, 7200);
  assert.match(lease.holder, /sale/);
  await row(page, 'overridden').locator('.countdown').waitFor();
  await press(page, 'End override workers');
  await submit(page);
  assert.deepEqual(await items('overridden'), { workers: 4 });
  await gone(page.locator('.countdown'));
});

test('an override of a text stays a text', async (t) => {
  await change('typed', 'zip', 'none');
  const page = await open(t, agent, 'set?name=typed');
  await press(page, 'Override zip');
  await submit(page, { value: '10115' });
  assert.deepEqual(await items('typed'), { zip: '10115' });
});

test('an override is refused if the set has changed', async (t) => {
  const page = await openSet(t, 'moved');
  await press(page, 'Override workers');
  await change('moved', 'workers', '5');
  assert.equal(await attempt(page, { value: '16' }), CHANGED);
  assert.deepEqual(await items('moved'), { workers: 5 });
  await press(page, 'Use the newest version');
  await gone(page.getByText('Use the newest version'));
  await submit(page);
  assert.deepEqual(await items('moved'), { workers: 16 });
});

test('an override is not ended if another has replaced it', async (t) => {
  await change('replaced', 'workers', '4');
  await change('replaced', 'workers', '5', '--for', '1h');
  const page = await open(t, agent, 'set?name=replaced');
  await press(page, 'End override workers');
  await change('replaced', 'workers', '6', '--for', '1h');
  assert.equal(await attempt(page), CHANGED);
  assert.deepEqual(await items('replaced'), { workers: 6 });
});

test('a set offers no action before its revision has arrived', async (t) => {
  for (const workers of ['1', '2']) await change('slow', 'workers', workers);
  const page = await open(t, agent, 'config');
  const held = [];
  await page.route(/config\/slow\?own/, (route) => held.push(route));
  await go(page, 'set?name=slow');
  await Promise.all([see(page, 'Version 1'), see(page.locator('tbody'), 'workers')]);
  assert.deepEqual(await page.locator('.view button:not(.command *)').allTextContents(), []);
  await page.unroute(/config\/slow\?own/);
  await Promise.allSettled(held.map((route) => route.continue()));
  await press(page, 'Roll back Version 1');
  await submit(page);
  assert.deepEqual(await items('slow'), { workers: 1 });
});
