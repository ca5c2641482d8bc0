// Asks the agent on this machine to end a lease as soon as this process has exited. clients/spec/README.md has the protocol.

import { realpathSync, statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { dirname, join } from 'node:path';

import { type Context, warn } from './context.ts';

const CONNECTIONS_MAX = 256;
const RETRY_PAUSE = 2000;

let connectionCount = 0;
const warnings = new Set<string>();

export class Witness {
  readonly #context: Context;
  readonly #line: string;
  #socket: Socket | undefined;
  #retry: NodeJS.Timeout | undefined;
  #isCancelled = false;

  private constructor(context: Context, line: string) {
    this.#context = context;
    this.#line = line;
  }

  /** Returns after the first attempt to connect. */
  static async open(context: Context, line: string): Promise<Witness | undefined> {
    if (process.platform !== 'linux' || paths().length === 0) return undefined;
    if (connectionCount >= CONNECTIONS_MAX) {
      warnOnce(context, `the agent watches at most ${CONNECTIONS_MAX} leases of a process; further ones outlast a crash by their TTL`);
      return undefined;
    }
    connectionCount += 1;
    const witness = new Witness(context, line);
    await witness.#connect();
    return witness;
  }

  /** Once this has returned, the agent does not end the lease. */
  cancel(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    connectionCount -= 1;
    clearTimeout(this.#retry);
    // Node writes to a Unix socket at once if there is room.
    this.#socket?.write('x', () => this.#socket?.destroy());
  }

  async #connect(): Promise<void> {
    for (const path of paths()) {
      const socket = await this.#dial(path);
      if (this.#isCancelled) return void socket?.destroy();
      if (!socket) continue;
      this.#socket = socket.unref().resume();
      socket.once('close', () => this.#connectLater()).write(`${this.#line}\n`);
      return;
    }
    this.#connectLater();
  }

  #connectLater(): void {
    this.#socket = undefined;
    if (!this.#isCancelled) this.#retry = setTimeout(() => void this.#connect(), RETRY_PAUSE).unref();
  }

  async #dial(path: string): Promise<Socket | undefined> {
    try {
      const real = realpathSync.native(path);
      if (!isTrusted(real)) {
        warnOnce(this.#context, `another user could have created ${path}, so leases outlast a crash by their TTL`);
        return undefined;
      }
      const socket = connect(real);
      return await new Promise((resolve, reject) => socket.on('error', reject).once('connect', () => resolve(socket)));
    } catch {
      // No agent listens there.
      return undefined;
    }
  }
}

function paths(): string[] {
  const { TENURE_AGENT_SOCKET: chosen, XDG_RUNTIME_DIR: runtime } = process.env;
  if (chosen) return chosen === 'off' ? [] : [chosen];
  return [...(runtime ? [runtime] : []), '/run'].map((directory) => join(directory, 'tenure-agent/witness.sock'));
}

/** Node cannot ask who listens. So below a directory to which all users can write, the owners of the files count. */
function isTrusted(path: string): boolean {
  const chain = [statSync(path)];
  for (let below = path; below !== dirname(below); below = dirname(below)) chain.push(statSync(dirname(below)));
  const isPublic = chain.slice(1).some(({ mode }) => mode & 0o002);
  return !isPublic || chain.every(({ uid }) => uid === 0 || uid === process.geteuid?.());
}

function warnOnce(context: Context, message: string): void {
  if (!warnings.has(message)) warn(context, message);
  warnings.add(message);
}
