// Keys, and the bytes of their values.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { CHANGED, attempt, cancel, dialog, field, go, gone, open, press, see, start, submit } from './harness/index.js';

const { cluster, agent } = await start();

const text = async (key) => (await cluster.value(key))?.toString();

test('an edited key keeps its lease, and its previous version can be read', async (t) => {
  const id = await cluster.grant();
  await cluster.json('put', 'app/db/host', 'first', '--lease', id);
  const page = await open(t, agent, 'keys');
  for (const name of ['app/', 'db/', 'host']) await page.locator('tbody').getByRole('link', { name, exact: true }).click();
  await press(page, 'Edit');
  await submit(page, { value: 'second' });
  const [found] = (await cluster.json('get', 'app/db/host')).kvs;
  assert.deepEqual([found.value, found.lease], ['second', id]);
  await page.getByRole('link', { name: 'Previous version' }).click();
  await see(page.locator('pre'), 'first');
});

test('a key is deleted, unless it has changed', async (t) => {
  await Promise.all([cluster.put('doomed', 'first'), cluster.put('doomed/below', 'stays')]);
  const page = await open(t, agent, 'key?key=doomed');
  await press(page, 'Delete');
  await cluster.put('doomed', 'second');
  assert.equal(await attempt(page), CHANGED);
  assert.equal(await text('doomed'), 'second');
  await cancel(page);
  await see(page.locator('pre'), 'second');
  await press(page, 'Delete');
  await submit(page);
  assert.deepEqual([await text('doomed'), await text('doomed/below')], [undefined, 'stays']);
  await see(page, 'This key does not exist.');
});

test('an edit of a changed key is refused, and keeps the text', async (t) => {
  await cluster.put('raced', 'first');
  const page = await open(t, agent, 'key?key=raced');
  await press(page, 'Edit');
  await field(page, 'value').fill('mine');
  await cluster.put('raced', 'theirs');
  await see(page.locator('main pre'), 'theirs');
  assert.equal(await attempt(page), CHANGED);
  assert.equal(await text('raced'), 'theirs');
  await press(page, 'Compare with the newest version');
  await see(dialog(page), 'theirs');
  await submit(page);
  assert.equal(await text('raced'), 'mine');
});

test('an edit does not bring back a deleted key', async (t) => {
  await cluster.put('deleted', 'first');
  const page = await open(t, agent, 'key?key=deleted');
  await press(page, 'Edit');
  await cluster.json('del', 'deleted');
  assert.ok(await attempt(page, { value: 'mine' }));
  assert.deepEqual([await field(page, 'value').inputValue(), await text('deleted')], ['mine', undefined]);
});

test('saving changes no byte that the user did not edit', async (t) => {
  const values = {
    lf: '\nfirst\nlast\n',
    crlf: 'first\r\nlast\r\n',
    mixed: 'a\r\nb\nc\rd\r\r\n',
    bom: '\ufeffa\r\n',
    nul: 'a\0b\x1b\x7f\x85',
    backslashes: 'C:\\new\\x41\\\\ \t ',
    'backslashes-and-nul': 'C:\\new\\x41\\\n\0\\',
    unicode: 'e\u0301 é \u00a0 中 😀 \u202e \u2028 \ufffd',
    json: '{ "b":1.0,\t"1": 9007199254740993 }',
    invalid: Buffer.from([0xc3, 0xa9, 0xc3, 0x28, 0xed, 0xa0, 0x80, 0xff]),
    all: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)),
    empty: '',
  };
  const page = await open(t, agent, 'keys');
  for (const [name, value] of Object.entries(values)) {
    await cluster.put(`bytes/${name}`, value);
    await go(page, `key?key=bytes/${name}`);
    await press(page, 'Edit');
    await field(page, 'value').press('Control+End');
    await page.keyboard.type('!');
    await submit(page);
    assert.deepEqual(await cluster.value(`bytes/${name}`), Buffer.concat([Buffer.from(value), Buffer.from('!')]), name);
  }
});

test('an invalid escape is refused', async (t) => {
  await cluster.put('escaped', '\0');
  const page = await open(t, agent, 'key?key=escaped');
  await press(page, 'Edit');
  assert.match(await attempt(page, { value: '\\xg0' }), /backslash/);
  await submit(page, { value: '\\xf0\\\\' });
  assert.deepEqual([...(await cluster.value('escaped'))], [0xf0, 0x5c]);
});

test('one Escape does not discard an edit', async (t) => {
  await cluster.put('kept', 'first');
  const page = await open(t, agent, 'key?key=kept');
  await press(page, 'Edit');
  await field(page, 'value').pressSequentially('a long text');
  await page.keyboard.press('Escape');
  await see(dialog(page), 'Press Escape again');
  await page.keyboard.press('Escape');
  await gone(dialog(page));
  assert.equal(await text('kept'), 'first');
});

test('a new key does not replace one that exists', async (t) => {
  await cluster.put('new/taken', 'first');
  const page = await open(t, agent, 'keys?prefix=new/');
  await press(page, 'New key');
  assert.equal(await attempt(page, { key: 'new/taken', value: 'mine' }), 'This key exists already.');
  await submit(page, { key: 'new/free' });
  assert.deepEqual([await text('new/taken'), await text('new/free')], ['first', 'mine']);
});

test('an edit can be saved after its key was deleted', async (t) => {
  await cluster.put('vanishing', 'first');
  const page = await open(t, agent, 'key?key=vanishing');
  await press(page, 'Edit');
  await cluster.json('del', 'vanishing');
  assert.equal(await attempt(page, { value: 'mine' }), CHANGED);
  await press(page, 'Compare with the newest version');
  await see(dialog(page), 'The key has been deleted.');
  await submit(page);
  assert.equal(await text('vanishing'), 'mine');
});

test('a dialog closes with its page, and a compacted version says so', async (t) => {
  await cluster.put('old', 'first');
  await cluster.put('old', 'second');
  const [{ mod_revision }] = (await cluster.json('get', 'old')).kvs;
  await cluster.json('compact', String(mod_revision));
  const page = await open(t, agent, 'key?key=old');
  await press(page, 'Edit');
  await go(page, `key?key=old&revision=${mod_revision - 1}`);
  await gone(dialog(page));
  await see(page, 'Older versions are not kept.');
});
