// The search finds any part of a name, and says what it has not searched.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { numbers, register } from './harness/crowd.js';
import { Cluster, go, open, see, start } from './harness/index.js';

const { cluster, agent } = await start();

const section = (page, title) => page.locator(`.panel:has(> h2:text-is("${title}"))`);
const gaps = (page) => section(page, 'Not searched completely');

test('each kind is found by a part of its name in any case, and leases by their ID', async (t) => {
  const id = await cluster.grant('--holder', 'my-Zoo-keeper', '--on', 'my-Zoo-gate');
  cluster.spawn('cron', 'run', 'my-Zoo-feeding', '--every', '0 3 * * *', '--', 'true');
  await Promise.all([
    register(agent, 'my-Zoo-shop', 'my-Zoo-till', 'passing', { Address: '127.4.5.6' }),
    cluster.json('config', 'set', 'my-Zoo-hours', 'winter.my-Zoo-opens', 'at-sunrise'),
    cluster.json('config', 'set', 'vault', 'password', 'never-found'),
    cluster.json('lease', 'grant', '100ms', '--holder', 'Émile', '--on', 'my-Zoo-cage'),
    cluster.put('zOO-map', 'x'),
  ]);
  const page = await open(t, agent, '');
  const search = async (text) => {
    await page.locator('[name=q]').fill(text);
    await page.keyboard.press('Enter');
    await see(page.locator('h1'), `Search: “${text.trim()}”`);
  };
  await search(' zOO ');
  const found = {
    Leases: 'keeper',
    Locks: 'gate',
    'Ended leases': 'cage',
    Services: 'shop',
    Instances: 'till',
    Configuration: 'hours',
    Items: 'opens',
    Jobs: 'feeding',
    Keys: 'map',
  };
  for (const [title, name] of Object.entries(found)) await see(section(page, title), `zoo-${name}`);
  assert.equal(await gaps(page).count(), 0);
  for (const [text, result] of [
    [id, 'keeper'],
    ['4.5.6:80', 'till'],
    ['éMI', 'cage'],
    ['SUNRISE', 'at-sunrise'],
    ['never-found', 'No name contains this text.'],
  ]) {
    await search(text);
    await see(page.locator('.panel'), result);
  }
});

test('it counts the results that it does not show, and names where it has stopped', async (t) => {
  const value = JSON.stringify({ needle: 'x'.repeat(270_000) });
  for (const number of numbers(130)) await cluster.put(`/config/big-${100 + number}`, value);
  const page = await open(t, agent, 'search?q=needle');
  await see(gaps(page), 'Those after big-227 were not searched.');
  await see(section(page, 'Items'), '123 more');
  await section(page, 'Items').getByRole('link', { name: 'Show all' }).click();
  await see(section(page, 'Items'), 'big-227');
  await go(page, 'search?q=G-229');
  await see(section(page, 'Configuration'), 'big-229');
});

test('a limited user finds their set, learns what was not searched, and finds no hidden lease', async (t) => {
  const secured = await Cluster.start();
  const setup = `tenure config set shop workers 4; tenure config set shop-secret a 1; tenure role allow shop --config shop
    tenure lease grant 1h --holder shop-secret --on shop-secret; tenure lease grant 100ms --holder shop-secret --on shop-secret
    tenure user add ann:ann-password --role shop; tenure user add root:root-password; tenure auth enable`;
  await secured.shell(`set -e; ${setup}`).output();
  const page = await open(t, await secured.console('--user', 'ann:ann-password'), 'search?q=shop');
  await see(section(page, 'Configuration'), 'shop');
  await see(gaps(page), 'You may not list these. Only the exact name was tried.');
  await see(gaps(page), 'Only those that you may see were searched.');
  assert.doesNotMatch(await page.locator('.view').innerText(), /secret/);
});

test('an IPv6 address has brackets, and the results lead to Consul’s locks', async (t) => {
  await register(agent, 'six', 'six', 'passing', { Address: '::1' });
  const page = await open(t, agent, 'search?q=[::1]:80');
  await see(section(page, 'Instances'), '[::1]:8080');
  await page.getByRole('link', { name: 'Consul’s locks' }).click();
  await see(page.locator('[aria-current]'), 'Consul sessions');
});
