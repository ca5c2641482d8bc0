// The commands that pages show really run.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Cluster, freePort, go, gone, open, see, start, until } from './harness/index.js';
import { fill, visit } from './harness/shop.js';

// It has no agent, whose node would be a lease with keys.
const [empty, full] = [await Cluster.start(), await start()];

test('each empty page shows a command that fills it', async (t) => {
  const page = await open(t, await empty.console());
  // Later pages must still be empty after the commands of earlier ones.
  const views = [
    'keys',
    '',
    'leases',
    'locks',
    'leases?state=waiting',
    'leases?state=late',
    'services',
    'config',
    'jobs',
    'sessions',
    'pools',
  ];
  for (const view of views) {
    await go(page, view);
    const command = page.locator('.empty .command code').first();
    // The example's web server must use a free port, and only on loopback.
    const line = (await command.textContent()).replaceAll('8080', await freePort());
    const process = empty.shell(line);
    t.after(() => process.stop('SIGTERM'));
    await gone(command).catch((cause) => assert.fail(new Error(`${line} has not filled "${view}": ${process.stderr}`, { cause })));
  }
  await until('a healthy example', async () => (await empty.instances('example'))[0].state === 'healthy');
});

test('no sample command contains a real name', async (t) => {
  const page = await open(t, await empty.console());
  for (const view of ['keys?prefix', 'key?key', 'lock?name', 'service?name', 'set?name', 'job?name', 'pool?name', 'sessions?user']) {
    await go(page, `${view}=precious`);
    assert.doesNotMatch((await page.locator('.empty .command').allTextContents()).join(), /precious/, view);
  }
});

test('each page shows a command that prints the same data', async (t) => {
  const { cluster, agent } = full;
  const { pages } = await fill(cluster);
  const odd = ["it's $HOME `x` \\ *", 'line\nbreak\u202e', '-dash'];
  for (const key of odd) await cluster.put(key, 'found-it');
  const page = await open(t, agent);
  const printed = async (view) => {
    await visit(page, view);
    return cluster.shell(await page.locator('.same code').textContent()).output();
  };
  const same = new Set(['waiter', 'crashed', 'locks/orders', 'web', 'web-1', 'shop', 'report', 'motto', 'ids', 'steady']);
  for (const [view, text] of pages) {
    const output = await printed([view, text]);
    if (same.has(text) && !view.startsWith('search')) assert.ok(output.includes(text), `${view}: ${output}`);
  }
  for (const key of odd) assert.match(await printed([`key?key=${encodeURIComponent(key)}`, 'found-it']), /found-it/);
  assert.match(await printed(['keys?prefix=-d', '-dash']), /-dash/);
  assert.match(await printed(['leases?holder=wait', 'waiter']), /waiter/);
});

test('a command can be copied', async (t) => {
  const page = await open(t, full.agent, 'cluster', { permissions: ['clipboard-read', 'clipboard-write'] });
  await page.locator('.same button').click();
  await see(page, 'Copied');
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), 'tenure status');
});
