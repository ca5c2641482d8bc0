// Finds what makes a page hard to read: sideways scrolling, clipped text, broken words, squeezed columns and overlaps.

export const SCREENS = { laptop: { width: 1280, height: 800 }, tablet: { width: 900, height: 1000 }, phone: { width: 360, height: 740 } };

/** The options of a browser on a phone. Unlike a narrow window, it zooms out if the content is too wide. */
export const PHONE = { viewport: SCREENS.phone, isMobile: true, hasTouch: true, deviceScaleFactor: 3 };

/** Runs in the browser, and measures where each piece of text is drawn. */
function flaws() {
  const root = document.querySelector('dialog') ?? document.getElementById('app');
  const found = [];
  for (const one of [document.documentElement, root, ...root.querySelectorAll('.panel')]) {
    if (one.scrollWidth > one.clientWidth + 1) found.push(`overflow: ${one.localName} has ${one.scrollWidth} of ${one.clientWidth} px`);
  }
  for (const one of root.querySelectorAll('button:not(.skip), td')) {
    const { width, height } = one.getBoundingClientRect();
    if (one.localName === 'button' && height > width) found.push(`squeezed: "${one.textContent}" has ${width} by ${height} px`);
    if (one.localName === 'td' && width === 0 && /[^–]/.test(one.textContent)) found.push(`hidden: "${one.textContent}"`);
  }

  const range = new Range();
  const boxes = (node, start, end) => {
    range.setStart(node, start);
    range.setEnd(node, end);
    return [...range.getClientRects()].filter((box) => box.width > 0.5);
  };
  const drawn = [];
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const { currentNode: node } = walker;
    const parent = node.parentElement;
    if (!node.data.trim() || !parent.checkVisibility() || parent.closest('.hidden, .skip, textarea, select')) continue;
    const [text, lines] = [node.data.slice(0, 40), boxes(node, 0, node.length)];
    // A raw value is shown as it is. Longer runs of letters are hashes, not words.
    const words = lines.length > 1 && !parent.closest('pre') ? node.data.matchAll(/[\p{Script=Latin}\d]+/gu) : [];
    for (const { 0: word, index } of words) {
      const tops = boxes(node, index, index + word.length).map((box) => Math.round(box.top));
      if (word.length <= 16 && new Set(tops).size > 1) found.push(`broken word: "${word}" in "${text}"`);
    }
    if (lines.length > 2 && lines.every((box) => box.width < 48) && !text.includes('\n')) found.push(`squeezed: "${text}"`);
    let layer = root;
    for (let above = parent; above !== root; above = above.parentElement) {
      const { overflowX, overflowY } = getComputedStyle(above);
      if (overflowX === 'visible') continue;
      layer = above;
      const isCut = above.scrollWidth > above.clientWidth + 1 || (overflowY === 'hidden' && above.scrollHeight > above.clientHeight + 1);
      if (isCut) found.push(`clipped: "${text}"`);
    }
    drawn.push(...lines.map((box) => ({ node, text, box, layer })));
  }

  drawn.sort((one, other) => one.box.top - other.box.top);
  drawn.forEach(({ node, text, box, layer }, place) => {
    for (let next = place + 1; drawn[next]?.box.top < box.bottom - 4; next++) {
      const other = drawn[next];
      const shared = Math.min(box.right, other.box.right) - Math.max(box.left, other.box.left);
      if (other.node !== node && other.layer === layer && shared > 2) found.push(`overlap: "${text}" and "${other.text}"`);
    }
  });
  return [...new Set(found)];
}

/** The flaws of what the page shows now. */
export const layoutFlaws = (page) => page.evaluate(flaws);

/** Returns when the page has been drawn for this size. */
export async function resize(page, size) {
  await page.setViewportSize(size);
  await page.evaluate(() => new Promise((resolve) => (scrollTo(0, 0), requestAnimationFrame(resolve))));
}
