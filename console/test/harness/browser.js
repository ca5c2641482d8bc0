// Chromium, and what a user does with it.

import { fileURLToPath } from 'node:url';

import { chromium } from 'playwright-core';

import { program } from './cluster.js';
import { DEADLINE_MS, until } from './processes.js';

const SOURCES = new URL('../../src/', import.meta.url);

export const launch = () => chromium.launch({ executablePath: program('CHROMIUM_BIN'), timeout: DEADLINE_MS });

/** A profile with its own storage. `problems` collects what must never happen on any page. */
export async function profile(browser, site, options = {}) {
  const { origin } = new URL(site.url);
  const context = await browser.newContext({
    locale: 'en-US',
    viewport: { width: 1280, height: 800 },
    reducedMotion: 'reduce',
    ...options,
  });
  const problems = [];
  context.setDefaultTimeout(DEADLINE_MS);
  context.on('weberror', (error) => problems.push(`exception: ${error.error().stack}`));
  context.on('request', (request) => new URL(request.url()).origin === origin || problems.push(`another host: ${request.url()}`));
  // Chromium logs each violation of the content security policy, and also each response with an error status.
  context.on(
    'console',
    (message) => message.type() !== 'error' || message.text().startsWith('Failed to load resource') || problems.push(message.text()),
  );
  if (process.env.CONSOLE_FROM_DISK) await fromDisk(context, origin);
  return { context, problems };
}

/** The headers are the agent's, so its content security policy applies. */
async function fromDisk(context, origin) {
  const real = await fetch(`${origin}/ui/`);
  const headers = Object.fromEntries([...real.headers].filter(([name]) => !['content-type', 'content-length', 'etag'].includes(name)));
  await context.route(`${origin}/ui/**`, (route) => {
    const name = new URL(route.request().url()).pathname.slice('/ui/'.length) || 'index.html';
    return route.fulfill({ headers, path: fileURLToPath(new URL(name, SOURCES)) });
  });
}

/** Follows a link within the console, and waits until the view has been drawn with its data. */
export async function go(page, view) {
  await page.evaluate(async (hash) => {
    const changed = new Promise((resolve) => addEventListener('hashchange', resolve, { once: true }));
    const before = location.href;
    location.hash = hash;
    if (location.href !== before) await changed;
  }, `#/${view}`);
  await gone(page.getByText(/^(Loading…|加载中…)$/));
}

export const button = (scope, name) => scope.getByRole('button', { name, exact: true });
export const press = (scope, name) => button(scope, name).click();
export const row = (page, text) => page.locator('tbody tr', { hasText: text });
export const dialog = (page) => page.locator('dialog');
export const field = (page, name) => dialog(page).locator(`[name=${name}]`);
export const gone = (locator) => locator.first().waitFor({ state: 'detached' });

/** Waits until the text is visible in a page or a part of it. */
export async function see(scope, text) {
  try {
    await scope.getByText(text).filter({ visible: true }).first().waitFor();
  } catch (cause) {
    throw new Error(`no ${text} in:\n${await (scope.page?.() ?? scope).locator('body').innerText()}`, { cause });
  }
}

/** Fills in the dialog and submits it. Returns its error message, which is empty after a success. */
export async function attempt(page, fields = {}) {
  await gone(dialog(page).locator('[aria-busy=true]'));
  for (const [name, text] of Object.entries(fields)) await field(page, name).fill(text);
  await dialog(page).locator('[data-key=submit]').click();
  const outcome = () =>
    !document.querySelector('dialog [aria-busy=true]') && [document.querySelector('dialog [role=alert]')?.textContent ?? ''];
  const [failure] = await until('the end of the action', () => page.evaluate(outcome));
  return failure;
}

export async function submit(page, fields) {
  const failure = await attempt(page, fields);
  if (failure) throw new Error(`the action failed: ${failure}`);
}

export async function cancel(page) {
  await press(dialog(page), 'Cancel');
  await gone(dialog(page));
}
