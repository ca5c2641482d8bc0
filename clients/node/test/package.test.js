// Installs the package as users do, and runs the examples of its guide with it.

import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';

import { Agent, directory, run, Server } from './harness.js';

const source = join(import.meta.dirname, '..');
const server = await Server.start();
const agent = await Agent.start(server);
await server.tenure('config', 'set', 'shop', 'workers', '4');

// The tools come from npm's cache.
const env = { ...process.env, TENURE_AGENT_URL: agent.url, npm_config_offline: 'true', npm_config_audit: 'false' };

function clone(name) {
  const path = join(directory, name);
  cpSync(source, path, { recursive: true, filter: (file) => !['node_modules', 'dist'].includes(basename(file)) });
  return path;
}

async function install(name, ...words) {
  const cwd = join(directory, name);
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'package.json'), '{"type": "module"}');
  await run('npm', ['install', ...words], { cwd, env });
  return { cwd, env };
}

test('the examples of the guide compile and run with the packed package', async () => {
  const cwd = clone('packed');
  await run('npm', ['pack'], { cwd, env });
  const project = await install('shop', join(cwd, 'tenure-client-0.1.0.tgz'));
  const guide = readFileSync(join(source, '../../docs/libraries/node.md'), 'utf8');
  writeFileSync(join(project.cwd, 'guide.ts'), Array.from(guide.matchAll(/```ts\n(.*?)```/gs), ([, code]) => code).join('\n'));

  const types = ['--typeRoots', join(source, 'node_modules/@types'), '--types', 'node'];
  await run(join(source, 'node_modules/.bin/tsc'), ['--strict', '--noEmit', '--module', 'nodenext', ...types, 'guide.ts'], project);
  const { stdout, stderr } = await run(process.execPath, ['guide.ts'], project);
  assert.match(
    stdout,
    /^fencing token \d+\nit is taken\n(the leader is 10\.0\.0\.7\n)?(working on slot \d\n)*4 slots\n\[ '.*:8080' ]\nworkers 4\n$/,
  );
  assert.equal(stderr, '');
});

test('it installs from a clone, and works with require', async () => {
  const project = await install('legacy', '--install-links', clone('clone'));
  const code = "new (require('tenure-client').Client)().lock('a', { shared: true }).then((lock) => console.log(lock.name))";
  // The second way is that of Jest.
  for (const flag of ['--require-module', '--no-require-module']) {
    assert.equal((await run(process.execPath, [flag, '--input-type=commonjs', '--eval', code], project)).stdout, 'a\n');
  }
});
