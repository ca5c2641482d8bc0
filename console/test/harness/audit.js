// Checks what a page shows now: with axe-core in both themes, and whether it fits on a phone.

import axe from 'axe-core';

const [DESKTOP, PHONE] = [
  { width: 1280, height: 800 },
  { width: 390, height: 844 },
];

async function violations(page, options) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source);
  return page.evaluate(async (more) => {
    const result = await window.axe.run(document.querySelector('dialog') ?? document, {
      preload: false,
      resultTypes: ['violations'],
      ...more,
    });
    const serious = result.violations.filter(({ impact }) => ['serious', 'critical'].includes(impact));
    return serious.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.target}: ${node.any[0]?.message ?? node.html}`));
  }, options);
}

/** Runs in the browser. Panels and dialogs could hide what does not fit. */
function overflows() {
  const tooWide = [...document.querySelectorAll('html, .panel, dialog')].filter((one) => one.scrollWidth > one.clientWidth + 1);
  return tooWide.map((one) => `overflow: ${one.localName} has ${one.scrollWidth} of ${one.clientWidth} px`);
}

/** Runs in the browser. A narrow column can squeeze a button until it has one letter on each line. */
function squeezed() {
  const buttons = [...document.querySelectorAll('td button')].filter((one) => one.offsetHeight > one.offsetWidth);
  return buttons.map((one) => `squeezed: the button "${one.textContent}" has ${one.offsetWidth} by ${one.offsetHeight} px`);
}

/** Returns the violations. The themes differ only in their colours. */
export async function audit(page, name) {
  await page.emulateMedia({ colorScheme: 'light' });
  const found = await violations(page);
  await page.emulateMedia({ colorScheme: 'dark' });
  found.push(...(await violations(page, { runOnly: ['color-contrast', 'link-in-text-block'] })).map((text) => `dark: ${text}`));
  await page.setViewportSize(PHONE);
  found.push(...(await page.evaluate(overflows)), ...(await page.evaluate(squeezed)));
  await page.setViewportSize(DESKTOP);
  return found.map((text) => `${name}: ${text}`);
}
