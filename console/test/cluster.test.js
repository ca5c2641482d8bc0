// A cluster of three members, with failures.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';

import { audit } from './harness/audit.js';
import { CHANGED, Cluster, attempt, button, directory, go, gone, open, press, row, see, start, submit, until } from './harness/index.js';

// With this timeout, a busy machine causes no elections.
const { cluster, agent } = await start({ size: 3, flags: ['--election-timeout=3000'] });

const others = (member) => cluster.members.filter((one) => one !== member);
const memberRow = (page, { name }) => page.locator(`tbody tr:has(strong :text-is("${name}"))`);

test('the leader moves', async (t) => {
  const [next] = others(await cluster.leader());
  const page = await open(t, agent, 'cluster');
  await button(page, `Make leader ${next.name}`).waitFor();
  assert.deepEqual(await audit(page, 'members'), []);
  await press(page, `Make leader ${next.name}`);
  assert.deepEqual(await audit(page, 'dialog'), []);
  await submit(page);
  assert.equal((await cluster.leader()).name, next.name);
  await see(memberRow(page, next), /^leader$/);
});

test('the leader does not move if another member leads by then', async (t) => {
  const [mine, theirs] = others(await cluster.leader());
  const page = await open(t, agent, 'cluster');
  await press(page, `Make leader ${mine.name}`);
  const { members } = await cluster.json('status');
  await cluster.spawn('move-leader', members.find((one) => one.name === theirs.name).id).output();
  await see(memberRow(page, theirs), /^leader$/);
  assert.equal(await attempt(page), CHANGED);
  assert.equal((await cluster.leader()).name, theirs.name);
});

test('members show their versions, their lag, a hung disk and held formats', async (t) => {
  const { members } = await cluster.json('status');
  const page = await open(t, agent, 'cluster');
  for (const member of members) await see(memberRow(page, member), `Tenure ${member.version}`);
  assert.equal(await page.getByText(/different versions|are held|Its disk/).count(), 0);
  // The tests of `tenure status` cause these states. The route has the same JSON.
  const json = { ...(await cluster.json('status')), formats_held: true };
  const odd = Object.assign(json.members[0], { version: '0.0.1', lag: 1234, disk: { is_hung: true, waiting_ms: 7000 } });
  await page.route(/v1\/cluster\?/, (route) => route.fulfill({ json }));
  for (const text of ['Tenure 0.0.1', '1,234', 'no write for 7s']) await see(memberRow(page, odd), text);
  for (const text of ['different versions', 'tenure upgrade finish']) await see(page, text);
});

test('a downloaded backup is valid', async (t) => {
  await cluster.json('put', 'saved', 'x', '--lease', await cluster.grant());
  const { header } = await cluster.put('large', Buffer.alloc(1 << 20, 0xfe));
  const page = await open(t, agent, 'cluster');
  await press(page, 'Download a backup');
  const [download] = await Promise.all([page.waitForEvent('download'), submit(page)]);
  const file = join(directory, download.suggestedFilename());
  await download.saveAs(file);
  const { keys, revision, leases } = await cluster.json('snapshot', 'status', file);
  // Two of the keys belong to the agent's node.
  assert.deepEqual([keys, revision, leases > 0], [4, Number(header.revision), true]);
});

test('tenure console names a member that hangs, and still works', async (t) => {
  const leader = await cluster.leader();
  const [hung] = others(leader);
  hung.process.signal('SIGSTOP');
  t.after(() => (hung.process.signal('SIGCONT'), cluster.whole()));
  const page = await open(t, await new Cluster([hung, ...others(hung)]).console('--command-timeout', '5s'), 'cluster');
  await see(memberRow(page, hung), 'unreachable');
  await see(page, '2 / 3');
  await go(page, '');
  await see(page.locator('li', { hasText: hung.name }), 'unreachable');
  await new Cluster([leader]).put('despite-the-hang', '');
  await go(page, 'keys');
  await see(page, 'despite-the-hang');
});

test('open pages outlast the leader, look stale without a quorum, and recover', async (t) => {
  await cluster.grant('--holder', 'before');
  const [page, members] = [await open(t, agent, 'leases'), await open(t, agent, 'cluster')];
  await see(page, 'before');
  const first = await cluster.leader();
  await first.process.stop();
  await see(memberRow(members, first), 'unreachable');
  const second = await cluster.leader();
  await see(memberRow(members, second), /^leader$/);
  await until('a grant', () => cluster.grant('--holder', 'after-the-election'));
  await see(page, 'after-the-election');
  await gone(page.locator('main.stale'));

  await second.process.stop();
  await see(page.locator('main.stale'), /This data is \w+ old/);
  assert.equal(await row(page, 'before').count(), 1);
  await see(members, '1 / 3');
  for (const member of [first, second]) member.start();
  await until('a grant', () => cluster.grant('--holder', 'after-the-outage'));
  await see(page, 'after-the-outage');
  await gone(page.locator('main.stale'));
  await see(members, '3 / 3');
  await see(members.locator('.events'), 'new leader');
});
