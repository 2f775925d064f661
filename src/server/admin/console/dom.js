// Creates and updates DOM elements. Text always becomes a text node, so nothing that a user has stored can become part of the page.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {string | number | boolean | null | undefined | ((event: any) => unknown)} Value */
/** @template Row @typedef {[title: string, cell: (row: Row) => Child, kind?: string, head?: Node]} Column */

/** Characters that cannot be seen, or that change how the text around them is shown. */
const INVISIBLE = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]+)/u;
/** The same without line feeds and tabs. */
const INVISIBLE_IN_LINES = /((?:(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}])+)/u;
/** With more pieces than this, escapes are not highlighted: that many elements would be slow. */
const PIECES_MAX = 2000;
/** A name or a value in a sentence of the server, which quotes it as Rust's `{:?}` does. */
const QUOTED = /"(?:[^"\\]|\\.)*(?:"|$)/;
/** The value in a message about an invalid setting, which has no quotation marks. */
const INVALID_VALUE = /=.*: expected /;
const CODE = /(?<![^\s(])`[^`\n]+`/;
/** Backticks in a user's text are matched as part of that text, so they never begin code. */
const USER_TEXT_OR_CODE = new RegExp(`(${QUOTED.source}|${INVALID_VALUE.source}|${CODE.source})`);
/** The events that `render` moves from a new element to the one that it keeps. */
const HANDLERS = /** @type {const} */ (["onclick", "onchange", "oninput"]);

/** @param {string} text */
const escaped = (text) => [...text].map((character) => `\\u{${character.codePointAt(0)?.toString(16)}}`).join("");

/**
 * The text with invisible characters written as `\u{202e}`, for places that cannot have elements.
 * @param {string} text
 */
export const visible = (text, pattern = INVISIBLE) => text.split(pattern).map((piece, at) => (at % 2 ? escaped(piece) : piece)).join("");

/** @param {Child[]} children @returns {Node[]} */
function nodes(children, pattern = INVISIBLE) {
  return children.flatMap((child) => {
    if (child == null || child === false) return [];
    if (child instanceof Node) return [child];
    const pieces = String(child).split(pattern);
    if (pieces.length > PIECES_MAX) return [new Text(visible(String(child), pattern))];
    return pieces.map((piece, at) => (at % 2 ? element("span", { class: "escape" }, escaped(piece)) : new Text(piece)));
  });
}

/**
 * An attribute `on…` is an event handler. `false`, `null` and `undefined` leave an attribute or a child out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, Value>} attributes
 * @param {...Child} children
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Object.assign(made, { [name]: value });
    else if (value === true) made.setAttribute(name, "");
    else if (value !== false && value != null) made.setAttribute(name, String(value));
  }
  made.append(...nodes(children, tag === "pre" ? INVISIBLE_IN_LINES : INVISIBLE));
  return made;
}

/**
 * A message of the server, with its commands as code instead of between backticks. Never use it for a text that has a user's
 * words without quotation marks, such as a list of paths.
 * @param {string} text
 * @param {(words: string) => string} [reword] Applied to what is neither code nor a user's text.
 * @returns {Child[]}
 */
export function prose(text, reword = (words) => words) {
  return text.split(USER_TEXT_OR_CODE).map((piece, at) => {
    if (at % 2 === 0) return reword(piece);
    return piece.startsWith("`") ? element("code", {}, piece.slice(1, -1)) : piece;
  });
}

/**
 * Gives `parent` these children, and changes only what differs: the focus and selected text survive an update. The children must
 * be new elements. Forms and charts, which have state of their own, belong outside of `parent`.
 * @param {Element} parent
 * @param {...Child} children
 */
export function render(parent, ...children) {
  const wanted = nodes(children);
  const shown = [...parent.childNodes];
  shown.slice(wanted.length).forEach((node) => node.remove());
  wanted.forEach((node, at) => {
    const old = shown[at];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (old instanceof HTMLElement && node instanceof HTMLElement) update(old, node);
    else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
  });
}

/** @param {HTMLElement} old @param {HTMLElement} wanted */
function update(old, wanted) {
  for (const name of old.getAttributeNames()) if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of HANDLERS) Object.assign(old, { [name]: wanted[name] });
  render(old, ...wanted.childNodes);
}

/**
 * The element of the page with this id.
 * @param {string} id
 */
export function part(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`The page has no ${id}.`);
  return found;
}

/**
 * A column's `kind` is the class of its cells, and its `head` replaces the title. On a phone, a `long` cell has a line of its own, and
 * a `figure` or a `titled` one shows its title.
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 */
export function table(label, columns, rows) {
  const heads = columns.map(([title, , kind, head]) => element("th", { scope: "col", class: kind }, head ?? title));
  const line = (/** @type {Row} */ row) =>
    element("tr", {}, ...columns.map(([title, cell, kind]) => element("td", { "data-title": title, class: kind }, cell(row))));
  return element("table", { "aria-label": label }, element("thead", {}, element("tr", {}, ...heads)), element("tbody", {}, ...rows.map(line)));
}

/** @param {[name: string, value: Child][]} pairs Those without a value are left out. */
export function facts(pairs) {
  const known = pairs.filter(([, value]) => value != null && value !== false && value !== "");
  return element("dl", {}, ...known.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]));
}

/** @param {string} name @param {Child} value An empty one is not known. @param {Child} [note] @param {string} [tone] */
export const tile = (name, value, note, tone) =>
  element("div", { class: tone ? `tile ${tone}` : "tile" }, element("span", {}, name), element("strong", {}, value || "–"), element("small", {}, note));

/** @param {string} title @param {...Child} beside */
export const heading = (title, ...beside) => element("div", { class: "heading" }, element("h2", {}, title), ...beside);

/** @param {string} title @param {...Child} children */
export const card = (title, ...children) => element("div", { class: "card" }, element("h3", {}, title), ...children);

/** @param {...Child} children */
export const quiet = (...children) => element("p", { class: "quiet" }, ...children);

/** @param {"info" | "warn" | "error"} level @param {...Child} children */
export const notice = (level, ...children) => element("p", { class: `notice ${level}` }, ...children);

/** @param {string} text @param {() => unknown} onclick @param {string} [kind] */
export const button = (text, onclick, kind) => element("button", { type: "button", class: kind, onclick }, text);

/** @param {string} title @param {Node} input @param {string} [hint] */
export const labelled = (title, input, hint) =>
  element("div", { class: "field" }, element("label", {}, element("span", {}, title), input), hint && element("small", {}, hint));

/** @param {Record<string, Value>} attributes @param {[value: string, text: string][]} options */
export const select = (attributes, options) =>
  element("select", attributes, ...options.map(([value, text]) => element("option", { value }, text)));

/** @param {unknown} error */
export const message = (error) => (error instanceof Error ? error.message : String(error));

/**
 * Calls `act` when the user has stopped typing.
 * @param {() => unknown} act
 */
export function afterTyping(act) {
  let timer = 0;
  return () => {
    clearTimeout(timer);
    timer = setTimeout(act, 250);
  };
}
