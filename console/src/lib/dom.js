// Builds elements, and updates the page in place, so that focus and selection survive. Data only ever becomes text nodes and attributes.

import { keyOf, steady } from './steady.js';

/** @typedef {Node | string | number | false | null | undefined | Children} Child */
/** @typedef {Array<Child>} Children */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes */

const SVG = new Set(['svg', 'path', 'line', 'pattern']);
const HANDLERS = /** @type {const} */ (['onclick', 'onsubmit', 'oninput', 'onkeydown']);

/**
 * @param {string} name A tag with its classes, such as `td.number`.
 * @param {Attributes} [attributes] Rows of a list need `data-key`.
 * @param {...Child} children
 * @returns {HTMLElement}
 */
export function h(name, attributes = {}, ...children) {
  const [tag, ...classes] = name.split('.');
  const element = /** @type {HTMLElement} */ (
    SVG.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag)
  );
  if (classes.length > 0) element.classList.add(...classes);
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === 'function') Object.assign(element, { [key]: value });
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(key, value === true ? '' : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child === false || child === null || child === undefined || child === '') return [];
  return [child instanceof Node ? child : document.createTextNode(String(child))];
}

/** Gives an element these children, and keeps the nodes that it can. @param {Element} parent @param {Child} children */
export function patch(parent, children) {
  const wanted = steady(parent, nodes(children));
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (const node of Array.from(parent.childNodes)) {
    const key = keyOf(node);
    if (key !== null && !keys.has(key)) node.remove();
    else if (key !== null) keyed.set(key, node);
  }
  wanted.forEach((node, place) => {
    const here = parent.childNodes[place] ?? null;
    const key = keyOf(node);
    const old = key === null ? here : keyed.get(key);
    if (key !== null) keyed.delete(key);
    if (!old || old.nodeName !== node.nodeName || keyOf(old) !== key) {
      parent.insertBefore(node, here);
      if (here && key === null && keyOf(here) === null) here.remove();
      return;
    }
    if (old !== here) parent.insertBefore(old, here);
    if (old !== node) update(old, node);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/** @param {Node} old @param {Node} node */
function update(old, node) {
  if (!(old instanceof Element && node instanceof Element)) {
    if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
    return;
  }
  // What the user has typed stays, unless the page asks for another value.
  if (old instanceof HTMLInputElement && node instanceof HTMLInputElement && old.defaultValue !== node.defaultValue) old.value = node.value;
  for (const name of old.getAttributeNames()) {
    if (!node.hasAttribute(name) && name !== 'style') old.removeAttribute(name);
  }
  for (const { name, value } of node.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && node instanceof HTMLElement) {
    for (const name of HANDLERS) Object.assign(old, { [name]: node[name] });
  }
  if (!(old instanceof HTMLTextAreaElement)) patch(old, [...node.childNodes]);
}
