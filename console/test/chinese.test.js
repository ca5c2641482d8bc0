// The Chinese texts are complete.

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { test } from 'node:test';

import { CHINESE } from '../src/lib/zh.js';
import { dialog, go, open, press, see, start, submit, until } from './harness/index.js';

const { cluster, agent } = await start();

const read = (path) => readFileSync(new URL(path, import.meta.url), 'utf8');
const files = (folder, ending) =>
  readdirSync(new URL(folder, import.meta.url), { recursive: true })
    .filter((name) => name.endsWith(ending))
    .map((name) => read(folder + name));
const matches = (text, pattern) => [...text.matchAll(pattern)].map((match) => match[1]);

test('each text has a translation with the same placeholders, and each translation is used', () => {
  const sources = files('../src/', '.js').join('\n');
  assert.deepEqual(matches(sources, /(?<!function )\bt\(\s*([^'\s].*)/g), [], 'the argument of t must be a literal in single quotes');
  const texts = new Set(matches(sources, /\bt\(\s*'((?:[^'\\]|\\.)*)'/g).map((literal) => literal.replace(/\\(.)/g, '$1')));
  assert.deepEqual([...texts].sort(), Object.keys(CHINESE).sort());
  const placeholders = (text) => matches(text, /\{(\w+)\}/g).sort();
  for (const [english, chinese] of Object.entries(CHINESE)) assert.deepEqual(placeholders(chinese), placeholders(english), english);
});

test('each kind of fact in an explanation has a phrase', () => {
  const reports = '../../crates/tenure-reports/src/';
  const rust = [read(`${reports}explain.rs`), ...files(`${reports}explain/`, '.rs')].join('\n');
  const tables = { Cause: 'CAUSES', Standing: 'STANDINGS', Event: 'EVENTS', Unknown: 'UNKNOWN', Fate: 'FATES', Gap: 'GAPS' };
  const enums = [...rust.matchAll(/serde\(tag = "kind"[^]*?enum (\w+) \{([^]*?)^\}/gm)];
  assert.deepEqual(enums.map(([, name]) => name).sort(), Object.keys(tables).sort());
  for (const [, name, variants] of enums) {
    const kinds = matches(variants, /^ {4}([A-Z]\w*)/gm).map((variant) => variant.replace(/\B[A-Z]/g, '_$&').toLowerCase());
    const [, table] = new RegExp(`const ${tables[name]} = \\{([^]*?)^\\}`, 'm').exec(read('../src/lib/explain.js'));
    assert.deepEqual(matches(table, /^ {2}(\w+):/gm).sort(), kinds.sort(), name);
  }
});

test('each kind of problem has a wording', () => {
  const kinds = matches(read('../../crates/tenure-reports/src/problems/problem.rs'), /"(\w+)" +(?:Critical|Warning|Notice);/g);
  assert.deepEqual(matches(read('../src/pages/attention.js'), /^ {2}(\w+): (?:\(|of)/gm).sort(), kinds.sort());
});

test('a Chinese browser gets Chinese explanations and dialogs', async (t) => {
  const first = await cluster.grant('--holder', '甲', '--on', '锁');
  const child = await cluster.grant('--holder', '子', '--parent', first);
  const second = await cluster.grant('--holder', '乙', '--on', '锁');
  const { id: expired } = await cluster.json('lease', 'grant', '100ms', '--holder', '丙');
  await until('an expiry', () => cluster.ended(expired));
  const page = await open(t, agent, `lease?id=${first}`, { locale: 'zh-CN' });
  const explains = async (id, text) => {
    await go(page, `lease?id=${id}`);
    await see(page.locator('.lead'), text);
    assert.doesNotMatch(await page.locator('.view').innerText(), /undefined|NaN|null|\[object/);
  };
  await explains(second, /仍然有效，.*锁/);
  await explains(expired, `丙 的租约 ${expired} 从未续约，已在 100ms 的 TTL 结束后过期。`);
  await explains(first, '仍然有效，持有 锁');
  await press(page, CHINESE.Revoke);
  await see(dialog(page), CHINESE.Reason);
  await submit(page, { reason: '卡住了' });
  await explains(first, `甲 的租约 ${first} 已被客户端撤销，原因是“卡住了”。`);
  await see(page.locator('.timeline'), `锁 转交给 乙 的租约 ${second}`);
  await explains(child, '已随父租约一同结束');
  assert.equal(await page.locator('html').getAttribute('lang'), 'zh-CN');
  await press(page, 'English');
  await page.reload();
  await see(page, 'Timeline');
});

test('releases and broken locks are explained in both languages', async (t) => {
  const id = await cluster.grant('--holder', '丁', '--on', '门');
  const child = await cluster.grant('--parent', id);
  await cluster.json('lock', 'break', '门', '--reason', '卡住了');
  await cluster.json('lease', 'revoke', id, '--release');
  const page = await open(t, agent, `lease?id=${id}`, { locale: 'zh-CN' });
  await see(page.locator('.lead'), `丁 的租约 ${id} 已被其持有者释放。此前，它的锁 门 被强制释放，原因是“卡住了”。`);
  await see(page.locator('.timeline'), /门 被强制释放，原因是“卡住了”[^]*租约被释放/);
  await go(page, `lease?id=${child}`);
  await see(page.locator('.lead'), `已随父租约一同结束：丁 的租约 ${id} 已被其持有者释放。`);
  await press(page, 'English');
  await go(page, `lease?id=${id}`);
  await see(page.locator('.lead'), 'was released by its holder. Before that, its lock 门 was broken with the reason "卡住了".');
  await go(page, 'leases?state=ended');
  await see(page.locator('tbody'), /门 \(broken\)\s*[0-9a-f]{16}\s*released\s*released by its holder/);
});
