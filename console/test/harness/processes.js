// Processes, ports and directories that last as long as one test file, and waiting with a deadline.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';

/** Only a test that fails waits this long. */
export const DEADLINE_MS = Number(process.env.CONSOLE_DEADLINE_MS ?? 60_000);

export const directory = mkdtempSync(join(tmpdir(), 'tenure-console-'));

/** Settings of the user must not lead a test to another cluster. */
const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(TENURE|ETCD|ETCDCTL)_/.test(name)));

const running = new Set();

/** Returns the first result of `probe` that is truthy. An exception counts as "not yet". */
export async function until(what, probe) {
  const deadline = performance.now() + DEADLINE_MS;
  for (;;) {
    let cause;
    try {
      const result = await probe();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) throw new Error(`timed out waiting for ${what}`, { cause });
    await pause(40);
  }
}

/** A program in its own process group, with its output so far. */
export class Process {
  stdout = '';
  stderr = '';

  constructor(program, args, { env = {}, input = '' } = {}) {
    this.name = [program, ...args].join(' ');
    const child = spawn(program, args, { cwd: directory, env: { ...environment, ...env }, detached: true });
    this.pid = child.pid;
    child.stdout.setEncoding('utf8').on('data', (text) => (this.stdout += text));
    child.stderr.setEncoding('utf8').on('data', (text) => (this.stderr += text));
    // The program may end without reading its input.
    child.stdin.on('error', () => {}).end(input);
    running.add(this);
    this.closed = once(child, 'close').finally(() => running.delete(this));
  }

  signal(name) {
    try {
      if (running.has(this) && this.pid) process.kill(-this.pid, name);
    } catch (error) {
      if (error.code !== 'ESRCH') throw error;
    }
  }

  /** The exit code, or `null` after a signal. */
  async ended() {
    const timer = setTimeout(() => this.signal('SIGKILL'), DEADLINE_MS);
    const [code] = await this.closed.finally(() => clearTimeout(timer));
    return code;
  }

  stop(signal = 'SIGKILL') {
    this.signal(signal);
    return this.ended();
  }

  /** The standard output, once the program has succeeded. */
  async output() {
    const code = await this.ended();
    if (code !== 0) throw new Error(`${this.name}: exit code ${code}: ${this.stderr}`);
    return this.stdout;
  }

  /** Waits for a match in the output. */
  async prints(pattern) {
    const match = () => pattern.exec(this.stdout + this.stderr);
    await until(`${pattern} from ${this.name}`, () => match() || !running.has(this));
    if (!match()) throw new Error(`${this.name} ended without ${pattern}: ${this.stderr}`);
    return match();
  }
}

export const stopAll = () => Promise.all([...running].map((one) => one.stop()));

process.on('exit', () => {
  running.forEach((one) => one.signal('SIGKILL'));
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

/** `null` if the port is taken. */
function listen(port) {
  return new Promise((resolve) => {
    const server = createServer().unref();
    server.on('error', () => resolve(null)).listen(port, '127.0.0.1', () => resolve(server));
  });
}

// A port must stay free while its process restarts. So ports are below those that the kernel hands out, and each test file
// reserves a block by listening on its first port.
const BLOCK = 100;
let lastPort = 23_000;
while (!(await listen(lastPort))) lastPort += BLOCK;

export async function freePort() {
  for (;;) {
    const port = ++lastPort;
    if (port % BLOCK === 0) throw new Error('this file has used all ports of its block');
    const server = await listen(port);
    if (!server) continue;
    await once(server.close(), 'close');
    return port;
  }
}
