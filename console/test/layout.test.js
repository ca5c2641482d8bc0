// Every view and dialog is readable with much data and long names: in both languages, from phones to laptops.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

import { crowd } from './harness/crowd.js';
import { Cluster, dialog, go, gone, open, press, submit } from './harness/index.js';
import { PHONE, SCREENS, layoutFlaws, resize } from './harness/layout.js';
import { fill, visit } from './harness/shop.js';

const cluster = await Cluster.start();
const agent = await cluster.agent('--node=node-1', '--ttl=1m');
const shop = await fill(cluster);
const pages = [...shop.pages, ...(await crowd(cluster, agent))];

const DEVICES = [
  ['a laptop', {}, ['laptop']],
  ['a phone and a tablet', PHONE, ['phone', 'tablet']],
];

/** The flaws on these screens. With CONSOLE_SCREENSHOTS, it also saves pictures in that directory. */
async function inspect(page, name, screens) {
  const [language, found] = [await page.locator('html').getAttribute('lang'), []];
  for (const screen of screens) {
    await resize(page, SCREENS[screen]);
    found.push(...(await layoutFlaws(page)).map((flaw) => `${name}, ${language}, ${screen}: ${flaw}`));
    const file = `${screen}-${language}-${name.replace(/\W+/g, '-').slice(0, 50)}.png`;
    if (process.env.CONSOLE_SCREENSHOTS)
      await page.screenshot({ path: join(process.env.CONSOLE_SCREENSHOTS, file), scale: 'css', fullPage: name.startsWith('#') });
  }
  return found;
}

test('the check finds each kind of flaw', async (t) => {
  const page = await open(t, agent, 'nowhere', PHONE);
  const styles = {
    overflow: 'width: 3000px',
    clipped: 'width: 41px; overflow: hidden; white-space: nowrap',
    'broken word': 'width: 60px; overflow-wrap: anywhere',
    squeezed: 'width: 20px; overflow-wrap: anywhere',
    overlap: 'margin-bottom: -18px',
  };
  for (const [flaw, style] of Object.entries(styles)) {
    await page.evaluate((cssText) => {
      const box = document.querySelector('dialog') ?? document.body.appendChild(document.createElement('dialog'));
      const line = Object.assign(document.createElement('div'), { textContent: 'reconciliation' });
      line.style.cssText = cssText;
      box.replaceChildren(line, 'the next line');
      box.show();
    }, style);
    assert.match((await layoutFlaws(page)).join('\n'), new RegExp(`^${flaw}:`, 'm'));
  }
});

test('the list has every view', () => {
  const [, table] = /const PAGES = [^{]*\{([^}]*)\}/.exec(readFileSync(new URL('../src/main.js', import.meta.url), 'utf8'));
  const views = [...table.matchAll(/^ +'?(\w*)'?[:,]/gm)].map((match) => match[1]);
  assert.deepEqual(new Set(pages.map(([view]) => view.split('?')[0])), new Set(views));
});

for (const [device, options, screens] of DEVICES) {
  test(`all views are readable on ${device}`, async (t) => {
    const page = await open(t, agent, undefined, { ...options, timezoneId: 'Asia/Kolkata' });
    const found = [];
    for (const [view, text] of pages) {
      await resize(page, SCREENS[screens[0]]);
      // The crowd has pushed some rows of the shop off the first page.
      await visit(page, [view, { '': 'more', leases: 'slow', locks: 'ledger_2026' }[view] ?? text]);
      for (const other of ['中文', 'English']) {
        found.push(...(await inspect(page, `#/${view}`, screens)));
        await press(page, other);
      }
    }
    assert.deepEqual(found, []);
  });

  test(`all dialogs are readable on ${device}`, async (t) => {
    const page = await open(t, agent, undefined, options);
    const found = [];
    for (const [view, name, fields] of [...shop.dialogs, ...shop.forms]) {
      await go(page, view);
      // A button stays the same element in the other language.
      const opener = await page.getByRole('button', { name, exact: true }).elementHandle();
      for (const other of ['中文', 'English']) {
        await opener.click();
        await dialog(page).waitFor();
        if (fields) await submit(page, fields);
        found.push(...(await inspect(page, `dialog ${view.split('?')[0]} ${name}${fields ? ' 2' : ''}`, screens)));
        await dialog(page).evaluate((one) => one.close());
        await gone(dialog(page));
        await press(page, other);
      }
    }
    assert.deepEqual(found, []);
  });
}
