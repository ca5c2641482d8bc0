// The commands that open the console, with clusters that are secured, missing, full or etcd.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Cluster, attempt, cancel, dialog, field, freePort, go, open, press, row, see, submit, until } from './harness/index.js';

const actions = (page) => page.locator('.view button:not(.command *)').allTextContents();

test('tenure dev prints the URL of its console', async (t) => {
  const port = await freePort();
  const cluster = new Cluster([{ url: `http://127.0.0.1:${port}` }]);
  const dev = cluster.spawn('dev', '--port', port, '--agent-port', await freePort(), '--dns-port', await freePort());
  const [url] = await dev.prints(/http:\S+\/ui\//);
  const page = await open(t, { url }, 'key?key=greeting');
  t.after(() => dev.stop('SIGTERM'));
  await cluster.put('greeting', 'hello');
  await press(page, 'Delete');
  await submit(page);
  assert.equal(await cluster.value('greeting'), null);
});

test('with TLS and a limited user, the console can do only what the user can', async (t) => {
  await new Cluster([]).spawn('cert', 'init', '--dir', 'tls', 'n1=127.0.0.1').output();
  const flags = ['--cert-file=tls/n1.pem', '--key-file=tls/n1.key'];
  const cluster = await Cluster.start({ scheme: 'https', flags, env: { TENURE_CACERT: 'tls/ca.pem' } });
  const setup = `tenure put shop/motto old; tenure put shared/motto old; tenure put private/plan secret
    tenure role add shop; tenure role grant-permission shop readwrite shop/ --prefix; tenure role grant-permission shop read shared/ --prefix
    tenure user add ann:ann-password --role shop; tenure user add root:root-password; tenure auth enable`;
  await cluster.shell(`set -e; ${setup}`).output();
  const value = async (key) => (await cluster.json('--user', 'root:root-password', 'get', key)).kvs[0].value;
  const site = await cluster.console('--user', 'ann:ann-password');

  const page = await open(t, site, 'key?key=shop/motto');
  await press(page, 'Edit');
  await submit(page, { value: 'new' });
  await go(page, 'key?key=shared/motto');
  await press(page, 'Edit');
  assert.match(await attempt(page, { value: 'new' }), /permission/);
  await cancel(page);
  assert.deepEqual([await value('shop/motto'), await value('shared/motto')], ['new', 'old']);
  await go(page, 'key?key=private/plan');
  await see(page, /permission/);
  for (const view of ['', 'events', 'leases', 'locks', 'services', 'config', 'jobs', 'sessions', 'keys', 'cluster']) await go(page, view);
  await see(page, /^Connected$/);

  const stranger = await open(t, { url: site.url.split('#')[0] });
  await see(stranger, 'The console needs a token.');
});

test('with --read-only, there are no actions', async (t) => {
  const cluster = await Cluster.start();
  await cluster.put('kept', 'x');
  const site = await cluster.console('--read-only');
  const page = await open(t, site, 'key?key=kept');
  await see(page, 'read-only');
  assert.deepEqual(await actions(page), ['Download']);
  assert.equal((await fetch(new URL('../api/v1/key?key=kept', site.url), { method: 'DELETE' })).status, 403);
  assert.notEqual(await cluster.value('kept'), null);
});

test('with a wrong endpoint, the command names it', async () => {
  const address = `127.0.0.1:${await freePort()}`;
  const process = new Cluster([{ url: address }]).spawn('console', '--listen', await freePort(), '--command-timeout', '1s');
  assert.equal(await process.ended(), 69);
  assert.ok(process.stderr.includes(address), process.stderr);
});

test('a full store needs attention, refuses an edit, and allows a deletion', async (t) => {
  const cluster = await Cluster.start({ flags: ['--quota-backend-bytes=1048576'] });
  await cluster.put('small', 'x');
  const page = await open(t, await cluster.console(), '');
  let number = 0;
  await until('a full store', () =>
    cluster.put(`large/${number++}`, Buffer.alloc(100_000)).then(
      () => false,
      (error) => /space/.test(error.message),
    ),
  );
  await see(page.locator('li'), 'NOSPACE');
  await go(page, 'key?key=small');
  await press(page, 'Edit');
  const text = 'y'.repeat(100).concat('\n').repeat(20);
  assert.match(await attempt(page, { value: text }), /space|full/);
  assert.equal(await field(page, 'value').inputValue(), text);
  await cancel(page);
  await press(page, 'Delete');
  await submit(page);
  assert.equal(await cluster.value('small'), null);
});

test('on etcd, the console works, and says which details need Tenure', async (t) => {
  const cluster = await Cluster.start({ etcd: true });
  const { ID } = await cluster.gateway('lease/grant', { TTL: 3600, ID: '9223372036854775807' });
  const id = BigInt(ID).toString(16);
  await cluster.json('put', 'greeting', 'hello', '--lease', id);
  await cluster.json('config', 'set', 'shop', 'workers', '4');
  const page = await open(t, await cluster.console(), '');
  await see(page, /Connected · etcd 3\./);
  for (const view of ['', 'events', 'leases', `lease?id=${id}`, 'locks', 'pools', 'sessions']) {
    await go(page, view);
    await see(page.locator('.view'), /needs? Tenure/);
  }
  for (const [view, text] of [
    ['services', 'No service'],
    ['jobs', 'No job'],
    ['cluster', '1 / 1'],
    ['search?q=gr', 'greeting'],
  ]) {
    await go(page, view);
    await see(page.locator('.view'), text);
  }
  await go(page, 'set?name=shop');
  await press(page, 'Edit');
  await submit(page, { items: '{"workers": 5}' });
  await submit(page);
  assert.deepEqual(await cluster.json('config', 'get', 'shop'), { workers: 5 });
  await go(page, 'key?key=greeting');
  await cluster.json('put', 'greeting', 'changed', '--lease', id);
  await see(page.locator('pre'), 'changed');
  await press(page, 'Edit');
  await submit(page, { value: 'edited' });
  assert.equal(String(await cluster.value('greeting')), 'edited');
  await go(page, 'leases');
  await press(row(page, id), `Revoke ${id}`);
  await see(dialog(page), 'Its first key is greeting.');
  assert.equal(await dialog(page).locator('input').count(), 0, 'etcd keeps no reason');
  await submit(page);
  assert.equal(await cluster.value('greeting'), null);
  await go(page, 'key?key=greeting');
  await see(page.locator('.lead'), 'deleted');
});
