// Markup, control characters and binary data stay text. The harness also checks each test for violations of the policy.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { cancel, dialog, go, open, press, see, start, submit } from './harness/index.js';

const { cluster, agent } = await start();

const MARKUP = '<img src=x><b id=injected>"\'&amp;';
const [RAW, SHOWN] = [`${MARKUP}\x1b[31m\u202eevil`, `${MARKUP}\\x1b[31m\\xe2\\x80\\xaeevil`];

async function showsAsText(page, scope, text = SHOWN) {
  await see(scope, text);
  assert.equal(await page.locator('#injected, img[src=x]').count(), 0);
  assert.doesNotMatch(`${await page.title()} ${await page.locator('body').textContent()}`.replaceAll('\n', ''), /[\p{Cc}\u202e]/u);
}

test('the agent sends a strict policy', async () => {
  const policy = (await fetch(`${agent.origin}/ui/`)).headers.get('Content-Security-Policy');
  assert.match(policy, /default-src 'none'.*frame-ancestors 'none'.*require-trusted-types-for 'script'/);
  assert.doesNotMatch(policy, /unsafe|\*|http|data:/);
});

test('keys and values stay text', async (t) => {
  await cluster.put(`text/${RAW}`, RAW);
  const page = await open(t, agent, 'keys?prefix=text/');
  await showsAsText(page, page.locator('tbody'));
  await page.locator('tbody a').click();
  await showsAsText(page, page.locator('h1'));
  await showsAsText(page, page.locator('pre'));
  await press(page, 'Delete');
  await showsAsText(page, dialog(page));
  await submit(page);
  assert.equal(await cluster.value(`text/${RAW}`), null);
});

test('spaces that are easy to miss are visible', async (t) => {
  for (const name of [' ', ' db', 'a b', 'db', 'db ']) await cluster.put(`ws/${name}`, '');
  const page = await open(t, agent, 'keys?prefix=ws/');
  assert.deepEqual(await page.locator('tbody a').allInnerTexts(), ['␣', '␣db', 'a b', 'db', 'db␣']);
  await page.getByRole('link', { name: '␣db' }).click();
  await see(page.locator('h1'), 'ws/␣db');
});

test('an action reaches exactly the key that it shows', async (t) => {
  const keys = [Buffer.from([0xff, 0, 0xfe]), '\ufeffbom', 'a+b %41&c=d#e?f', '..', 'x&token=1'].map((key) =>
    Buffer.concat([Buffer.from('odd/'), Buffer.from(key)]),
  );
  const page = await open(t, agent, '');
  for (const key of keys) {
    await cluster.put(key, key);
    await go(page, 'keys?prefix=odd/');
    await page.locator('tbody a').click();
    await press(page, 'Delete');
    await submit(page);
    assert.equal(await cluster.value(key), null, String(key));
  }
});

test('holders, locks and reasons stay text', async (t) => {
  const id = await cluster.grant('--holder', RAW, '--on', `lock${RAW}`);
  const page = await open(t, agent, 'leases');
  await showsAsText(page, page.locator('tbody'));
  await go(page, 'locks');
  await page.locator('tbody a').first().click();
  await showsAsText(page, page.locator('h1'));
  await press(page, 'Break');
  await showsAsText(page, dialog(page));
  await cancel(page);
  await cluster.json('lease', 'revoke', id, '--reason', `because ${RAW}`);
  await showsAsText(page, page.locator('.timeline'), `because ${SHOWN}`);
  await go(page, 'leases?state=ended');
  await showsAsText(page, page.locator('tbody'), `because ${SHOWN}`);
  await go(page, `lease?id=${id}`);
  await showsAsText(page, page.locator('.lead'), 'because <img src=x>');
  await press(page, '中文');
  await showsAsText(page, page.locator('.lead'), `because ${SHOWN}`);
});

test('events and the explanations of keys stay text', async (t) => {
  const { ID } = await cluster.gateway('lease/grant', { TTL: 3600 });
  const id = BigInt(ID).toString(16);
  await cluster.json('put', `gone${RAW}`, '', '--lease', id);
  await cluster.json('lease', 'revoke', id, '--reason', `because ${RAW}`);
  await cluster.grant('--on', `gone${RAW}`);
  await cluster.json('lock', 'break', `gone${RAW}`, '--reason', `stuck ${RAW}`);
  await cluster.json('config', 'set', 'gone', 'banner', RAW, '--for', '1h', '--create');
  const page = await open(t, agent);
  for (const other of ['中文', 'English']) {
    await go(page, 'events?name=gone');
    for (const text of [`gone${SHOWN}`, `because ${SHOWN}`, `stuck ${SHOWN}`, 'banner = "<img'])
      await showsAsText(page, page.locator('.events'), text);
    await go(page, `key?key=gone${encodeURIComponent(RAW)}`);
    await showsAsText(page, page.locator('.lead'), /gone<img src=x>.*because <img src=x>/);
    await press(page, other);
  }
});

test('services, configuration and sessions stay text', async (t) => {
  await cluster.register('web', 'a', '--tag', MARKUP, '--meta', `note=${MARKUP}`);
  await cluster.json('service', 'maintenance', 'web', 'a', '--reason', RAW);
  await cluster.json('config', 'set', 'shop', 'banner', RAW, '--note', RAW, '--author', MARKUP);
  await cluster.session(MARKUP, '--data', JSON.stringify({ [RAW]: RAW }));
  const page = await open(t, agent, 'service?name=web');
  await showsAsText(page, page.locator('.output'));
  await go(page, 'set?name=shop');
  await showsAsText(page, page.locator('ol'));
  await showsAsText(page, page.locator('tbody'), '<img src=x>');
  await go(page, `sessions?namespace=shop&user=${encodeURIComponent(MARKUP)}`);
  await showsAsText(page, page.locator('tbody'), '<img src=x>');
});

test('the parameters of a URL stay text', async (t) => {
  const page = await open(t, agent, '');
  const views = [
    'search?q',
    'events?name',
    'events?kind',
    'events?since',
    'lease?id',
    'leases?state',
    'leases?holder',
    'lock?name',
    'service?name',
    'set?name',
    'job?name',
    'pool?name',
    'sessions?user',
    'keys?page',
  ];
  for (const view of [...views, 'key?key=a&revision']) {
    await go(page, `${view}=${encodeURIComponent(RAW)}`);
    await showsAsText(page, page.locator('.same'), 'tenure');
  }
  for (const view of [
    'lease',
    'lock',
    'service',
    'set',
    'job',
    'pool',
    'pool?name=.',
    'key',
    'service?name=..',
    'set?name=%25',
    'lease?id=.',
  ])
    await go(page, view);
  await go(page, 'constructor');
  await see(page, 'There is no such page.');
});
