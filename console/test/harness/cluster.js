// Real servers and agents. Tests prepare and check data with the command line and the JSON gateway, never through the agent.

import { mkdirSync, mkdtempSync, readFileSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';

import { Process, directory, freePort, until } from './processes.js';

export function program(variable) {
  if (!process.env[variable]) throw new Error(`${variable} is not set. Run the tests with scripts/console.sh`);
  return resolve(process.env[variable]);
}

export const TENURE = program('TENURE_BIN');

const bin = join(directory, 'bin');
mkdirSync(bin);
symlinkSync(TENURE, join(bin, 'tenure'));

const SMALL_FILES = ['--wal-segment-bytes=8388608', '--wal-spare-segments=0', '--ballast-bytes=0'];

export const base64 = (bytes) => Buffer.from(bytes).toString('base64');

/** A process that can start again with the same ports and data. */
class Daemon {
  constructor(path, args, env) {
    this.start = () => (this.process = new Process(path, args, { env }));
    this.start();
  }
}

export class Cluster {
  /** `env` is for clients. */
  static async start({ size = 1, flags = [], etcd = false, scheme = 'http', env = {} } = {}) {
    const plans = [];
    for (let number = 1; number <= size; number++) {
      plans.push({ name: `n${number}`, url: `${scheme}://127.0.0.1:${await freePort()}`, peer: `http://127.0.0.1:${await freePort()}` });
    }
    const start = ({ name, url, peer }) => {
      const args = [
        `--name=${name}`,
        `--data-dir=${mkdtempSync(join(directory, 'data-'))}`,
        `--listen-client-urls=${url}`,
        `--advertise-client-urls=${url}`,
        `--listen-peer-urls=${peer}`,
        `--initial-advertise-peer-urls=${peer}`,
        `--initial-cluster=${plans.map((one) => `${one.name}=${one.peer}`).join(',')}`,
        ...flags,
      ];
      return Object.assign(etcd ? new Daemon(program('ETCD_BIN'), args) : new Daemon(TENURE, ['serve', ...SMALL_FILES, ...args]), {
        name,
        url,
      });
    };
    const cluster = new Cluster(plans.map(start), env);
    await cluster.whole();
    return cluster;
  }

  constructor(members, env = {}) {
    this.members = members;
    this.env = { TENURE_ENDPOINTS: members.map((one) => one.url).join(','), TENURE_COMMAND_TIMEOUT: '30s', ...env };
  }

  /** Starts a command, and does not wait for it. */
  spawn(...args) {
    return new Process(TENURE, args, { env: this.env });
  }

  /** Starts a command line as a user would paste it. */
  shell(line) {
    return new Process('bash', ['-c', line], { env: { ...this.env, PATH: `${bin}:${process.env.PATH}` } });
  }

  async json(...args) {
    return JSON.parse(await this.spawn('-o', 'json', ...args).output());
  }

  /** Creates a web session in the namespace `shop`. */
  session(user, ...flags) {
    return this.json('session', 'create', user, '--namespace', 'shop', ...flags);
  }

  /** Starts an agent that has a strict cache of the web sessions in `shop`. */
  async strictAgent(...flags) {
    await this.json('cache', 'allow', '/web-sessions/shop/sessions/');
    const { token } = await this.session('ann');
    const agent = await this.agent('--strict-sessions', ...flags);
    await fetch(`${agent.origin}/api/v1/namespaces/shop/session/check`, { headers: { Authorization: `Bearer ${token}` } });
  }

  async gateway(route, request) {
    const api = /^(leases|pools)\//.test(route) ? 'tenure/v1' : 'v3';
    const response = await fetch(`${this.members[0].url}/${api}/${route}`, { method: 'POST', body: JSON.stringify(request) });
    if (!response.ok) throw new Error(`${route}: ${await response.text()}`);
    return response.json();
  }

  put(key, value) {
    return this.gateway('kv/put', { key: base64(key), value: base64(value) });
  }

  /** The bytes of a value, or `null`. */
  async value(key) {
    const { kvs } = await this.gateway('kv/range', { key: base64(key) });
    return kvs?.length ? Buffer.from(kvs[0].value ?? '', 'base64') : null;
  }

  /** The ID of a lease that outlasts the test. */
  async grant(...flags) {
    return (await this.json('lease', 'grant', '1h', ...flags)).id;
  }

  async ended(id) {
    return (await this.json('lease', 'ls', '--ended')).find((lease) => lease.id === id);
  }

  async instances(service) {
    const listing = this.spawn('-o', 'json', 'service', 'get', service);
    return (await listing.ended()) === 3 ? [] : JSON.parse(await listing.output());
  }

  /** Returns the process that keeps the instance registered. */
  async register(service, id, ...flags) {
    const process = this.spawn('service', 'register', service, '--id', id, '--port', String(await freePort()), '--ttl', '10m', ...flags);
    await until(`instance ${id}`, async () => (await this.instances(service)).some((one) => one.id === id));
    return process;
  }

  /** Waits until all members answer and have a leader. */
  whole() {
    return until('all members', async () => {
      const { members } = await this.json('status');
      return members.length === this.members.length && members.every((one) => one.status) && members.some((one) => one.status.is_leader);
    });
  }

  async leader() {
    const isLeader = async (member) => {
      const { leader, header } = await new Cluster([member]).gateway('maintenance/status', {});
      if (leader !== header.member_id) throw new Error(`${member.name} is not the leader`);
      return member;
    };
    return until('a leader', () => Promise.any(this.members.map(isLeader)));
  }

  /** An agent that requires tokens. Its node has a name of its own, because a second agent with the same name would be refused. */
  async agent(...flags) {
    const [state, port] = [mkdtempSync(join(directory, 'agent-')), await freePort()];
    const agent = new Daemon(TENURE, ['agent', `--state-dir=${state}`, `--listen=${port}`, '--dns=off', '--require-tokens', ...flags], {
      ...this.env,
      TENURE_AGENT_NODE: `node-${port}`,
    });
    const origin = `http://127.0.0.1:${port}`;
    await until('the agent', async () => (await fetch(`${origin}/health`)).ok);
    const token = (role) => readFileSync(join(state, 'tokens', role), 'utf8').trim();
    const as = (role) => ({ url: `${origin}/ui/#token=${role.split(',').map(token).join()}` });
    return Object.assign(agent, { origin, token, as }, as('admin'));
  }

  /** `tenure console`, with the URL that it prints. */
  async console(...flags) {
    const process = this.spawn('console', '--listen', String(await freePort()), ...flags);
    const [, url] = await process.prints(/Console: (\S+)\n/);
    return { process, url };
  }
}
