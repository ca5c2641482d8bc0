// All that a test file needs. Each file has its own browser and its own processes.

import assert from 'node:assert/strict';
import { after } from 'node:test';

import { go, launch, profile } from './browser.js';
import { Cluster } from './cluster.js';
import { stopAll } from './processes.js';

export * from './browser.js';
export * from './cluster.js';
export * from './processes.js';

const browser = await launch();
after(() => Promise.all([browser.close(), stopAll()]));

export const CHANGED = 'Somebody has changed this since you opened it. Nothing was saved.';

export async function start(options) {
  const cluster = await Cluster.start(options);
  return { cluster, agent: await cluster.agent() };
}

/**
 * Opens the URL of a site in a new profile, and goes to a view. The test fails if a page throws an exception, violates the content security
 * policy, or sends a request to another host.
 */
export async function open(t, site, view, { prepare, ...options } = {}) {
  const { context, problems } = await profile(browser, site, options);
  t.after(async () => {
    await context.close();
    assert.deepEqual(problems, []);
  });
  await prepare?.(context);
  const page = await context.newPage();
  await page.goto(site.url);
  if (view !== undefined) await go(page, view);
  return page;
}
