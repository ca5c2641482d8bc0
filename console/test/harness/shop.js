// A cluster with something on every page, and the lists of all pages and dialogs.

import { dialog, go, press, see, submit } from './browser.js';
import { poolInAllStates } from './pool.js';
import { until } from './processes.js';

/** Long names without spaces are the hardest for the layout. */
const LONG = 'with-a-name-that-is-much-too-long'.replaceAll('-', '_').repeat(2);

export async function fill(cluster) {
  const holder = await cluster.grant('--holder', `worker_${LONG}`, '--on', 'locks/orders');
  const [, expired] = await Promise.all([
    cluster.grant('--holder', 'waiter', '--on', 'locks/orders'),
    cluster.json('lease', 'grant', '100ms', '--holder', 'crashed'),
    cluster.json('lease', 'grant', '100ms', '--grace', '1h', '--holder', 'slow'),
    cluster.grant('--holder', 'child', '--parent', holder),
    cluster.grant('--on', `locks/${LONG}`),
    poolInAllStates(cluster, 'ids', LONG),
    cluster.register('web', 'web-1', '--tag', LONG),
    cluster.register('web', `web-${LONG}`),
    cluster.json('session', 'create', 'alice', '--namespace', 'payroll'),
    cluster.session('alice', '--data', JSON.stringify({ cart: LONG })),
    cluster.json('config', 'set', 'shop', 'workers', '4'),
    cluster.put('shop/motto', JSON.stringify({ text: LONG })),
    cluster.put(`shop/${LONG}`, Buffer.from([0, 255])),
  ]);
  await cluster.json('config', 'set', 'shop', 'banner', LONG);
  await cluster.json('config', 'set', 'shop', 'banner', 'sale', '--for', '1h');
  await cluster.json('service', 'maintenance', 'web', `web-${LONG}`, '--reason', 'new disk');
  await cluster.json('put', `gone/${LONG}`, 'x', '--ttl', '1s');
  const runner = cluster.spawn('cron', 'run', 'report', '--every', '* * * * * *', '--', 'false');
  await until('a run', async () => (await cluster.json('cron', 'ls'))[0].last_result.code === 1);
  await runner.stop('SIGTERM');
  await until('an expiry', () => cluster.ended(expired.id));
  await until('a vanished key', async () => !(await cluster.value(`gone/${LONG}`)));

  /** Each view, with a text that it shows once its data has arrived. */
  const pages = [
    ['', 'nobody runs it'],
    ['search?q=w', 'web-1'],
    ['events', 'report'],
    [`key?key=gone/${LONG}`, 'Removed at'],
    ['leases', 'waiter'],
    ['leases?state=ended', 'crashed'],
    [`lease?id=${holder}`, 'Children'],
    [`lease?id=${expired.id}`, 'Timeline'],
    ['locks', 'locks/orders'],
    ['lock?name=locks/orders', 'waiter'],
    ['pools', 'ids'],
    ['pool?name=ids&slot=1', 'steady'],
    ['services', 'web'],
    ['service?name=web', 'web-1'],
    ['config', 'shop'],
    ['set?name=shop', 'overridden'],
    ['jobs', 'report'],
    ['job?name=report', 'exit code 1'],
    ['sessions', 'payroll'],
    ['sessions?namespace=payroll', 'alice'],
    ['sessions?namespace=shop&user=alice', 'cart'],
    ['keys?prefix=shop/', 'motto'],
    ['key?key=shop/motto', 'Created at revision'],
    [`key?key=shop/${LONG}`, '00 ff'],
    ['caches', 'Caches'],
    ['clients', '127.0.0.1'],
    ['cluster', 'Cluster ID'],
  ];
  const [session] = await cluster.json('session', 'ls', 'alice', '--namespace', 'shop');
  /** The view and the button of each dialog that one member has, and the fields that lead to its second step. */
  const dialogs = [
    [`lease?id=${holder}`, 'Revoke'],
    ['lock?name=locks/orders', 'Break'],
    ['service?name=web', 'Start maintenance web-1'],
    ['service?name=web', `End maintenance web-${LONG}`],
    ['service?name=web', 'Deregister web-1'],
    ['set?name=shop', 'Edit'],
    ['set?name=shop', 'Edit', { items: '{"workers": 5}' }],
    ['set?name=shop', 'Roll back Version 1'],
    ['set?name=shop', 'Override workers'],
    ['set?name=shop', 'Edit workers'],
    ['set?name=shop', 'Delete'],
    ['set?name=shop', 'End override banner'],
    ['sessions?namespace=shop&user=alice', `End ${session.id}`],
    ['sessions?namespace=shop&user=alice', 'End all'],
    ['key?key=shop/motto', 'Edit'],
    ['key?key=shop/motto', 'Delete'],
    ['cluster', 'Download a backup'],
  ];
  /** The dialogs that change nothing, or nothing before they are filled in. */
  const forms = [
    ['set?name=shop', 'Add item'],
    ['set?name=shop', 'Import'],
    ['set?name=shop', 'Export'],
    ['set?name=shop', 'Compare Version 1'],
    ['config', 'New set'],
    ['keys', 'New key'],
  ];
  return { holder, session, pages, dialogs, forms };
}

export async function visit(page, [view, text]) {
  await go(page, view);
  await see(page.locator('.view'), text);
}

export async function openDialog(page, [view, name, fields]) {
  await go(page, view);
  await press(page, name);
  await dialog(page).waitFor();
  if (fields) await submit(page, fields);
}
