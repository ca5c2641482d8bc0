// Sends HTTP requests to the agent, and turns its errors into those of this package. It does not retry.

import http from 'node:http';
import https from 'node:https';

import * as errors from './errors.ts';
import { TIMER_MAX } from './time.ts';

/** The agent closes a connection that is idle for twice as long. */
const IDLE_MAX = 60_000;

/** The agent sends a comment every 15 s. */
const SILENCE_MAX = 35_000;

const ERRORS: Record<number, new (message: string) => errors.TenureError> = {
  400: errors.InvalidArgumentError,
  401: errors.PermissionError,
  403: errors.PermissionError,
  408: errors.UnavailableError,
  413: errors.InvalidArgumentError,
  429: errors.UnavailableError,
  502: errors.UnavailableError,
  503: errors.UnavailableError,
  504: errors.UnavailableError,
  507: errors.StoreFullError,
};

export interface Request {
  method: string;
  path: string;
  body?: object;
  /** The route acts with the program's own login. */
  needsLogin?: boolean;
  /** The status 404 is about a pool that the request names, and not about the route. */
  canBeMissing?: boolean;
  timeout: number;
  signal?: AbortSignal;
  /** If false, the request does not keep the process alive. */
  ref?: boolean;
  /** Called if the request is given up. It may still succeed. */
  undo?: (answer: Promise<unknown>) => void;
}

export class Transport {
  readonly #url: string;
  readonly #send: typeof http.request;
  readonly #target: http.RequestOptions;
  readonly #pool: http.Agent;
  readonly #headers: Record<string, string>;
  readonly #login: (() => string) | undefined;

  constructor(address: string, tls: https.AgentOptions | undefined, token: string | undefined, login: (() => string) | undefined) {
    const url = URL.parse(address);
    const isSocket = url?.protocol === 'unix:';
    if (!url || !(isSocket || (/^https?:$/.test(url.protocol) && url.href === `${url.origin}/`))) {
      throw new errors.InvalidArgumentError('the agent must be http://HOST:PORT, https://HOST:PORT or unix:PATH');
    }
    if (tls && url.protocol !== 'https:') throw new errors.InvalidArgumentError('the option tls needs an agent with https://');
    const protocol = url.protocol === 'https:' ? https : http;
    this.#url = address;
    this.#send = protocol.request;
    this.#pool = new protocol.Agent({ ...tls, keepAlive: true, timeout: IDLE_MAX });
    this.#target = isSocket ? { socketPath: address.slice('unix:'.length) } : { host: url.hostname.replace(/^\[|]$/g, ''), port: url.port };
    this.#headers = token ? { 'tenure-token': checkToken(token) } : {};
    this.#login = login;
  }

  /** Returns the JSON of the response. */
  async call<T>(request: Request): Promise<T> {
    return (await this.#exchange(request, {}, (response) => this.#parse(response))) as T;
  }

  /** Returns one header of the response. */
  async header(request: Request, name: string): Promise<string | undefined> {
    return await this.#exchange(request, {}, async (response) => response.resume().headers[name]?.toString());
  }

  /** Yields the data of each server-sent event. It ends only with an error. The timeout applies until the stream is open. */
  async *events(request: Request & { signal: AbortSignal }): AsyncGenerator<string, never> {
    const response = await this.#exchange(request, { accept: 'text/event-stream' }, async (opened) => opened);
    const stop = (): void => void response.destroy();
    request.signal.addEventListener('abort', stop);
    response.setTimeout(SILENCE_MAX, stop);
    try {
      request.signal.throwIfAborted();
      let isError = false;
      for await (const line of lines(response)) {
        isError ||= line === 'event: error';
        if (!line.startsWith('data: ')) continue;
        const data = line.slice('data: '.length);
        if (isError) throw new errors.UnavailableError(JSON.parse(data).error);
        yield data;
      }
      throw new errors.UnavailableError(`the agent at ${this.#url} has closed the connection`);
    } catch (error) {
      throw request.signal.aborted ? request.signal.reason : this.#explain(error);
    } finally {
      request.signal.removeEventListener('abort', stop);
      stop();
    }
  }

  /** Requests that still run, such as releases, keep their connections. */
  closeIdle(): void {
    for (const socket of Object.values(this.#pool.freeSockets).flat()) socket?.destroy();
  }

  async #exchange<T>(request: Request, headers: object, read: (response: http.IncomingMessage) => Promise<T>): Promise<T> {
    const { method, path, body, timeout, signal, undo } = request;
    signal?.throwIfAborted();
    const login = request.needsLogin && this.#login && { authorization: checkToken(this.#login()) };
    const all = { ...this.#headers, ...login, ...headers };
    const json = body && JSON.stringify(body);
    const sent = this.#send({ ...this.#target, agent: this.#pool, method, path, headers: all }).end(json);
    if (request.ref === false) sent.once('socket', (socket) => socket.unref());
    const answer = new Promise<http.IncomingMessage>((resolve, reject) => sent.on('response', resolve).on('error', reject)).then(
      async (response) => (response.statusCode! < 300 ? await read(response) : Promise.reject(await this.#refusal(request, response))),
    );

    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const giveUp = (reason: unknown): void => {
      reject(reason);
      if (!undo || !sent.socket || sent.socket.connecting) return void sent.destroy();
      // The response may be on its way. So only the sending side is closed, which also makes the agent stop.
      sent.socket.unref().end();
      sent.setTimeout(IDLE_MAX, () => sent.destroy());
      undo(answer);
    };
    const abort = (): void => giveUp(signal?.reason);
    const expire = (): void =>
      giveUp(new errors.UnavailableError(`the agent at ${this.#url} did not answer within ${Math.round(timeout)} ms`));
    const timer = timeout <= TIMER_MAX ? setTimeout(expire, timeout).unref() : undefined;
    signal?.addEventListener('abort', abort);
    const stopWaiting = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', abort);
    };
    answer.then(
      (value) => {
        stopWaiting();
        resolve(value);
      },
      (error) => reject(this.#explain(error)),
    );
    return await promise.finally(stopWaiting);
  }

  async #parse(response: http.IncomingMessage): Promise<unknown> {
    const body = await text(response);
    if (response.headers['content-type'] === 'application/json') return JSON.parse(body);
    const Kind = ERRORS[response.statusCode!] === errors.UnavailableError ? errors.UnavailableError : errors.TenureError;
    throw new Kind(`${this.#url} answered with the status ${response.statusCode}, but not as an agent of Tenure does`);
  }

  async #refusal(request: Request, response: http.IncomingMessage): Promise<errors.TenureError> {
    const { error, reason } = (await this.#parse(response)) as { error: string; reason?: string };
    if (response.statusCode === 404 && request.canBeMissing) return new errors.NotFoundError(error);
    if (response.statusCode === 404) return new errors.TenureError(`${this.#url} is no agent of Tenure, or is too old: ${error}`);
    if (reason === 'held') return new errors.LockTimeoutError(error);
    if (response.statusCode === 410) return new errors.LostError(error, reason as errors.LossReason);
    return new (ERRORS[response.statusCode!] ?? errors.TenureError)(error);
  }

  /** A retry can help after an error of the network, but not after one of TLS. */
  #explain(error: unknown): errors.TenureError {
    if (error instanceof errors.TenureError) return error;
    const { code, message } = error as NodeJS.ErrnoException;
    const isPassing = /^E(?!RR_|PROTO|ACCES)(AI_)?[A-Z]+$|^ERR_STREAM_PREMATURE_CLOSE$/.test(code ?? '');
    const Kind = isPassing ? errors.UnavailableError : errors.TenureError;
    return new Kind(`cannot reach the agent at ${this.#url}: ${message || code}`, { cause: error });
  }
}

/** The function with this name in `node:stream/consumers` takes more CPU time. */
function text(response: http.IncomingMessage): Promise<string> {
  let body = '';
  response.setEncoding('utf8').on('data', (chunk) => (body += chunk));
  return new Promise((resolve, reject) => response.on('end', () => resolve(body)).on('error', reject));
}

function checkToken(token: string): string {
  if (/[^ -~]/.test(token)) throw new errors.InvalidArgumentError('a token must consist of visible ASCII characters');
  return token;
}

/** Unlike `readline`, this does not split at U+2028, which JSON can contain. */
async function* lines(response: http.IncomingMessage): AsyncGenerator<string> {
  let start = '';
  for await (const chunk of response.setEncoding('utf8') as AsyncIterable<string>) {
    const parts = chunk.split('\n');
    parts[0] = start + parts[0];
    start = parts.pop()!;
    yield* parts;
  }
}
