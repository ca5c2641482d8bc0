// Keeps the rows of a list in place while it has the pointer or the keyboard's focus, so that a click cannot hit another row.

/** @type {{pointed?: ?Element, focused?: ?Element}} */
let lists = {};

/** @param {Event} event */
const listOf = ({ target }) => (target instanceof Element ? target.closest('tbody, .rows, .timeline') : null);

export function watchLists() {
  // After a touch, the browser would report a hover until the next touch.
  addEventListener('pointermove', (event) => (lists.pointed = event.pointerType === 'touch' ? null : listOf(event)));
  addEventListener('focusin', (event) => (lists.focused = listOf(event)));
}

/** Users expect the rows to change after their own actions. */
export const releaseLists = () => (lists = {});

/** @param {Node} node */
export const keyOf = (node) => (node instanceof Element ? node.getAttribute('data-key') : null);

/** The children to draw. In a list that is in use, rows that have left are only marked. @param {Element} parent @param {Node[]} wanted */
export function steady(parent, wanted) {
  const isInUse =
    (parent === lists.pointed && parent.matches(':hover')) || (parent === lists.focused && parent.querySelector(':focus-visible'));
  if (!isInUse || !wanted.every(keyOf)) return wanted;
  const unplaced = new Map(wanted.map((row) => [keyOf(row), row]));
  const rows = [...parent.children].map((old) => {
    const row = unplaced.get(keyOf(old));
    if (!unplaced.delete(keyOf(old))) old.classList.add('unlisted');
    return row ?? old;
  });
  // A pointer can rest here for days.
  const room = Math.max(0, 2 * wanted.length - rows.length);
  rows.push(...[...unplaced.values()].slice(0, room));
  if (rows.some((row, place) => row !== wanted[place])) parent.classList.add('frozen');
  return rows;
}
