// Starts servers, agents and programs for the tests. Each ends with the test file.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

import { Client } from '../src/index.ts';

/** A TTL that outlasts any stall of the machine. */
export const HOUR = 3_600_000;
export const directory = mkdtempSync(join(tmpdir(), 'tenure-node-'));
export const run = promisify(execFile);

const TENURE = process.env.TENURE_BIN;
for (const name of Object.keys(process.env)) if (/^(TENURE_|ETCD)/.test(name)) delete process.env[name];
Object.assign(process.env, { TENURE_AGENT_SOCKET: 'off', TENURE_WAL_SEGMENT_BYTES: '8388608', TENURE_BALLAST_BYTES: '0' });

const children = [];
after(async () => {
  await Promise.all(children.map(kill));
  rmSync(directory, { recursive: true, force: true });
});

export function start(program, words, options = {}) {
  const child = spawn(program, words, { cwd: directory, ...options });
  child.output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (child.output += data));
  child.ended = once(child, 'close');
  children.push(child);
  return child;
}

export async function kill(child) {
  child.kill('SIGKILL');
  await child.ended;
}

export async function eventually(check) {
  for (const end = performance.now() + 60_000; ; await sleep(20)) {
    try {
      const result = await check();
      assert.notEqual(result, false, `it is still false: ${check}`);
      return result;
    } catch (error) {
      if (performance.now() > end) throw error;
    }
  }
}

/** The ports are below those that the kernel gives to connections, and differ between the test files. */
let nextPort = 10_000 + (process.pid % 400) * 50;

export async function freeAddress() {
  for (;;) {
    const port = nextPort++;
    const server = createServer().listen(port, '127.0.0.1');
    if (await once(server, 'listening').catch(() => false)) return await server[Symbol.asyncDispose]().then(() => `127.0.0.1:${port}`);
  }
}

export class Server {
  flags = [];

  static async start(...more) {
    const server = new Server();
    server.address = await freeAddress();
    const flags = [`--data-dir=${server.address}.data`, `--listen-client-urls=http://${server.address}`, '--bcrypt-cost=4'];
    server.child = start(TENURE, ['serve', ...flags, '--unsafe-no-fsync', ...more]);
    await eventually(() => server.tenure('endpoint', 'health'));
    return server;
  }

  async tenure(...words) {
    return (await run(TENURE, [`--endpoints=${this.address}`, '--command-timeout=60s', ...this.flags, ...words], { cwd: directory }))
      .stdout;
  }

  async json(...words) {
    return JSON.parse(await this.tenure(...words, '--output=json'));
  }

  async waitForClaims(name, count) {
    await eventually(async () => assert.equal((await this.json('get', '--prefix', `${name}/`)).kvs?.length ?? 0, count));
  }
}

export class Agent {
  /** What its clients have logged. */
  warnings = [];

  static async start(server, ...flags) {
    const agent = new Agent();
    agent.address = await freeAddress();
    agent.url = `http://${agent.address}`;
    agent.node = agent.address.replace(':', '-');
    agent.words = ['agent', `--endpoints=${server.address}`, `--listen=${agent.address}`, `--node=${agent.node}`];
    agent.words.push(`--state-dir=${agent.node}`, '--dns=off', ...flags);
    await agent.restart();
    return agent;
  }

  async restart() {
    if (this.child) await kill(this.child);
    this.child = start(TENURE, this.words);
    await eventually(() => assert.match(this.child.output, /is listening/));
  }

  token(role) {
    return readFileSync(join(directory, this.node, 'tokens', role), 'utf8');
  }

  client(options) {
    const logger = { warn: (message) => this.warnings.push(message) };
    return new Client({ agent: this.url, logger, requestTimeout: 60_000, closeTimeout: 0, ...options });
  }

  /** Starts a module that has `Client`. */
  program(code, env = {}) {
    const source = `import { Client } from ${JSON.stringify(import.meta.resolve('../src/index.ts'))};\n${code}`;
    return start(process.execPath, ['--input-type=module', '--eval', source], {
      env: { ...process.env, TENURE_AGENT_URL: this.url, ...env },
    });
  }
}
