// The document, as a function of values. A view returns descriptions of elements; {@link show} changes the document into them and
// keeps what is there already, with its focus and what was typed. Text only ever becomes nodes of text, so that whatever a user
// has stored cannot become markup.

/**
 * An element. `key` tells it from its siblings.
 *
 * @typedef {object} Description
 * @property {string} tag
 * @property {string | undefined} key
 * @property {Record<string, unknown>} props
 * @property {Children} children
 */

/** @typedef {Child[]} Children */
/** @typedef {Description | string | number | false | null | undefined | Children} Child */

const SVG = "http://www.w3.org/2000/svg";

/** Set as properties: as attributes they would be no more than initial values. */
const PROPERTIES = new Set(["value", "checked", "selected", "disabled", "open", "hidden"]);

/** @type {WeakMap<Node, Description>} */
const shown = new WeakMap();

/**
 * Describe an element.
 *
 * @param {string} name the tag, and classes: `button.main`
 * @param {Record<string, unknown>} props attributes, properties, and `onclick` and the like; `key` tells siblings apart
 * @param {Child[]} children
 * @returns {Description}
 */
export function h(name, props = {}, ...children) {
  const [tag = "div", ...classes] = name.split(".");
  const { key, ...rest } = props;
  if (classes.length > 0) rest.class = [...classes, rest.class ?? ""].join(" ").trim();
  return { tag, key: key === undefined ? undefined : String(key), props: rest, children };
}

/**
 * Let `parent` have these children and no others.
 *
 * @param {Element} parent
 * @param {Child[]} children
 */
export function show(parent, ...children) {
  /** @type {ChildNode | null} */
  let next = parent.firstChild;
  for (const child of flat(children)) {
    const found = find(next, child);
    while (found && next && next !== found) next = drop(next);
    const node = found ?? create(parent, child);
    if (found) next = found.nextSibling;
    else parent.insertBefore(node, next);
    if (typeof child === "string") {
      if (node.nodeValue !== child) node.nodeValue = child;
    } else {
      update(/** @type {Element} */ (node), child);
    }
  }
  while (next) next = drop(next);
}

/**
 * Let the browser save bytes as a file. Their address has the page's origin, so they get a type that no browser shows or runs.
 *
 * @param {Blob[]} pieces
 * @param {string} name
 */
export function save(pieces, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(pieces, { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  // Some browsers read the address only after their user has chosen a folder.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/**
 * @param {Child[]} children
 * @returns {(Description | string)[]}
 */
function flat(children) {
  return children.flatMap((child) => {
    if (Array.isArray(child)) return flat(child);
    if (child === false || child === null || child === undefined) return [];
    return typeof child === "object" ? [child] : [String(child)];
  });
}

/**
 * The first node from `next` on that can become `child`.
 *
 * @param {ChildNode | null} next
 * @param {Description | string} child
 */
function find(next, child) {
  for (let node = next; node; node = node.nextSibling) {
    const old = shown.get(node);
    const fits =
      typeof child === "string"
        ? node.nodeType === Node.TEXT_NODE
        : old !== undefined && old.tag === child.tag && old.key === child.key;
    if (fits) return node;
  }
  return null;
}

/** @param {ChildNode} node */
function drop(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

/**
 * @param {Element} parent
 * @param {Description | string} child
 * @returns {Node}
 */
function create(parent, child) {
  if (typeof child === "string") return document.createTextNode(child);
  const isSvg = child.tag === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

/**
 * @param {Element} element
 * @param {Description} wanted
 */
function update(element, wanted) {
  const old = shown.get(element)?.props ?? {};
  shown.set(element, wanted);
  for (const name of Object.keys(old)) {
    if (!(name in wanted.props)) set(element, name, undefined);
  }
  // Children first: the value of a list of choices is one of them.
  show(element, ...wanted.children);
  for (const [name, value] of Object.entries(wanted.props)) {
    // What was typed since stays, unless something else is wanted now.
    if (old[name] !== value && !(name === "value" && Reflect.get(element, name) === value)) set(element, name, value);
  }
}

/**
 * @param {Element} element
 * @param {string} name
 * @param {unknown} value
 */
function set(element, name, value) {
  if (name.startsWith("on") || PROPERTIES.has(name)) {
    Reflect.set(element, name, value ?? (name.startsWith("on") ? null : ""));
  } else if (value === undefined || value === null || value === false) {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? "" : String(value));
  }
}
