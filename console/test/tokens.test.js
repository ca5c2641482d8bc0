// Signing in, and what each token allows.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { attempt, cancel, gone, open, press, see, start } from './harness/index.js';
import { fill, openDialog, visit } from './harness/shop.js';

const { cluster, agent } = await start();
const shop = await fill(cluster);

test('a user signs in with a token, and out again', async (t) => {
  const page = await open(t, { url: `${agent.origin}/ui/#/locks` });
  const signIn = async (token) => {
    await page.getByLabel('Access token').fill(token);
    await press(page, 'Sign in');
  };
  await signIn('wrong 令牌');
  await see(page, 'The agent does not know this token.');
  await signIn(` ${agent.token('admin')} `);
  await see(page, 'locks/orders');
  await page.reload();
  await see(page, 'locks/orders');
  await press(page, 'Sign out');
  await see(page, 'The console needs a token.');
  assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
});

test('a token in the URL signs in, and leaves the URL', async (t) => {
  const token = agent.token('admin');
  for (const [hash, text] of [
    [`#token=${token}`, 'Needs attention'],
    [`#/locks?token=${token}&prefix=locks/o`, 'locks/orders'],
    [`#/lock?name=locks/orders&token=${token}`, 'waiter'],
  ]) {
    const page = await open(t, { url: `${agent.origin}/ui/${hash}` });
    await see(page, text);
    assert.doesNotMatch(page.url(), /token/);
    await page.close();
  }
});

test('signing out signs out all tabs', async (t) => {
  const first = await open(t, agent, 'locks');
  await see(first, 'locks/orders');
  const second = await first.context().newPage();
  await second.goto(`${agent.origin}/ui/#/locks`);
  await see(second, 'locks/orders');
  await press(first, 'Sign out');
  await see(second, 'The console needs a token.');
});

test('the console works if the browser blocks its storage', async (t) => {
  const refuse = () => Object.defineProperty(window, 'localStorage', { get: () => new Storage() });
  const page = await open(t, agent, 'locks', { prepare: (context) => context.addInitScript(refuse) });
  await see(page, 'locks/orders');
  await press(page, '中文');
  await see(page, '持有者');
});

test('the read token shows every page but the sessions, and no action', async (t) => {
  const page = await open(t, agent.as('read'));
  await see(page, 'read-only');
  for (const [view, text] of shop.pages) {
    await visit(page, [view, view.startsWith('sessions') ? 'Web sessions need the admin token' : text]);
    const actions = page.locator('.view button:not(.command *)', { hasNotText: /^(Export|Compare|Download|Show secrets)$/ });
    assert.deepEqual(await actions.allTextContents(), [], view);
  }
});

test('the agent refuses each action with the read token', async (t) => {
  const state = async () => [
    (await cluster.json('get', '--prefix', '')).kvs,
    (await cluster.json('lease', 'ls', '--on', 'locks/orders')).length,
  ];
  const before = await state();
  const page = await open(t, agent);
  const isAction = (request) => (request.method() !== 'GET' && !request.url().includes('convert=')) || request.url().endsWith('/backup');
  // The page has the admin token, so it offers the actions. Their requests get the read token.
  await page.route(/\/api\/v1\//, (route) => {
    const request = route.request();
    return route.fallback(isAction(request) ? { headers: { ...request.headers(), 'tenure-token': agent.token('read') } } : {});
  });
  for (const one of shop.dialogs) {
    await openDialog(page, one);
    const [response] = await Promise.all([
      page.waitForResponse((candidate) => isAction(candidate.request())),
      // The first step of an edit only shows the diff.
      attempt(page).then((failure) => failure || attempt(page)),
    ]);
    assert.equal(response.status(), 403, one[1]);
    await cancel(page);
  }
  const { leader } = await cluster.json('status');
  const headers = { 'Tenure-Token': agent.token('read') };
  const moved = await fetch(`${agent.origin}/api/v1/cluster/leader`, {
    method: 'PUT',
    headers,
    body: JSON.stringify({ member: leader, from: leader }),
  });
  assert.equal(moved.status, 403);
  assert.deepEqual(await state(), before);
});

test('the sessions token shows the sessions of a user', async (t) => {
  const page = await open(t, agent.as('sessions'), 'sessions?namespace=shop&user=alice');
  await page.waitForResponse(/\/summary$/);
  await see(page, shop.session.id.slice(0, 12));
  await gone(page.getByText('Not connected'));
});

test('joined tokens show the pages of each', async (t) => {
  const page = await open(t, agent.as('read,sessions'), 'sessions?namespace=shop&user=alice');
  await see(page, shop.session.id.slice(0, 12));
  await gone(page.getByText('read-only'));
  await visit(page, ['locks', 'locks/orders']);
});
