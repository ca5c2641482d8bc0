// Merges, masks and diffs, without a browser.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import { arrange, merge, overlay } from '../src/lib/items.js';
import { parse, stringify } from '../src/lib/json.js';
import { diffLines } from '../src/lib/line-diff.js';
import { Masks, hasSecrets, masked } from '../src/lib/secrets.js';

test('a merge loses no item, whatever its name and nesting', () => {
  for (const [base, mine, theirs, expected, conflicts = []] of [
    [{ a: { b: 1 } }, { a: { b: 2 } }, { 'a.b': 1, c: 1 }, { 'a.b': 2, c: 1 }],
    [{}, { a: 1 }, { a: { b: 2 } }, { a: 1, 'a.b': 2 }],
    [{}, { a: { b: 2 } }, { a: null }, { a: null, 'a.b': 2 }],
    [{}, { ['__proto__']: { a: 1 } }, { constructor: 2 }, { constructor: 2, ['__proto__']: { a: 1 } }],
    [{ a: 1 }, { a: 2 }, { a: 2 }, { a: 2 }],
    [{ a: 1 }, {}, { a: 2 }, {}, ['a']],
  ]) {
    assert.equal(JSON.stringify(merge(base, mine, theirs)), JSON.stringify({ items: expected, conflicts }));
  }
});

test('secrets are found by their names and within texts, and come back unchanged', () => {
  const items = {
    DB_PASSWORD: 'hunter',
    apiKey: 'hunter',
    secrets: { stripe: ['hunter'] },
    数据库密码: 'hunter',
    env: [{ name: 'GH_TOKEN', value: 'hunter' }],
    urls: ['redis://:hunter@db', 'jdbc:mysql://db?user=a&password=hunter'],
    yaml: 'db:\n  password: |\n    hunter\n    hunter\n  port: 1',
    pem: 'secret=-----BEGIN RSA PRIVATE KEY-----\nhunter\n-----END RSA PRIVATE KEY-----',
    names: { dbPass: 'hunter', 秘钥: 'hunter', 'jwt.key': 'hunter', sk: 'hunter', requirepass: 'hunter', 'passwords[0]': 'hunter' },
    addresses: ['root:hunter@tcp(db)/x', 'pg://a:b/hunter@db', 'jdbc:oracle:thin:a/hunter@db', 'https://hook/send?key=hunter'],
    texts: ['<password>hunter</password>', '<property name="password" value="hunter"/>', '密码：hunter', 'Bearer hunter'],
    placeholder: '••••',
  };
  const masks = new Masks(items);
  const hidden = masks.hide('', items);
  assert.doesNotMatch(JSON.stringify([hidden, masked('', items)]), /hunter/);
  assert.deepEqual(masks.restore(hidden), items);
  assert.deepEqual(masks.restore({ renamed: hidden.apiKey }), { renamed: 'hunter' });
  assert.equal(masks.restore(`${hidden.apiKey}new`), undefined);
  assert.equal(new Masks(items).restore(hidden), undefined);
  assert.ok(!hasSecrets('', { max_tokens: 1, token_ttl: 1, sort_key: 'a', bypass: 'a', url: 'http://a:80/b@c' }));
});

test('the changed lines turn the old text into the new one', () => {
  const texts = Array.from({ length: 64 }, (_, number) => (number + 1).toString(2).split('').slice(1));
  for (const [old, now] of texts.flatMap((one) => texts.map((other) => [one, other]))) {
    const changed = diffLines(old.join('\n'), now.join('\n'));
    const without = (lines, kind) => lines.filter((_, place) => !changed.some((line) => line?.kind === kind && line.place === place));
    assert.deepEqual(without(old, 'del'), without(now, 'ins'));
  }
  assert.equal(diffLines('a\n'.repeat(3000) + 'a', 'b').length, 3002);
});

test('secrets are masked as the agent masks them', () => {
  const cases = readFileSync(new URL('../../crates/tenure-agent/src/config/secrets/cases.json', import.meta.url), 'utf8');
  for (const [name, value, expected] of JSON.parse(cases)) assert.deepEqual(masked(name, value), expected);
});

test('a merged file keeps its order, also for names that are numbers', () => {
  const [base, file] = ['{"r":{"z":1,"500":1,"404":1.0}}', '{"r":{"7":"8","500":2,"a":2}}'].map(parse);
  assert.equal(stringify(masked('', arrange(overlay(base, file), base, file))), '{"r":{"z":1,"7":"8","500":2,"404":1.0,"a":2}}');
});
