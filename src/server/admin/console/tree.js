// The tree of znodes. Children are loaded when a znode is opened, a page at a time, and the server filters long lists. The keys are
// the usual ones for a tree view: arrows move, right opens, left closes, Enter shows the znode.
import { read } from "./api.js";
import { afterTyping, button, element, message, visible } from "./dom.js";
import { znodeAddress } from "./links.js";
import { number } from "./words.js";

const PAGE = 200;
/** A list with more children has a filter. */
const UNFILTERED_MAX = 20;

/** @param {string} parent @param {string} name */
export const join = (parent, name) => (parent === "/" ? `/${name}` : `${parent}/${name}`);

/** @param {string} path */
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

/** @param {string} path */
export const nameIn = (path) => path.slice(path.lastIndexOf("/") + 1);

/** A tree below `/`. */
export function tree() {
  const root = branch("/", "/", 1);
  const list = element("ul", { role: "tree", "aria-label": "Znodes", onkeydown: move }, root);
  /** @param {string} path */
  const find = (path) => [...list.querySelectorAll("li")].find((item) => item.dataset.path === path);
  let wanted = "";

  /**
   * Opens the tree down to a znode that exists, and marks it.
   * @param {string} path
   */
  async function reveal(path) {
    wanted = path;
    let item = root;
    for (const name of path.split("/").filter(Boolean)) {
      const parent = item.dataset.path ?? "/";
      if (!item.hasAttribute("aria-expanded")) item.setAttribute("aria-expanded", "false");
      await open(item);
      if (wanted !== path) return;
      // It can be beyond the pages that were loaded, or be new.
      const child = find(join(parent, name)) ?? branch(join(parent, name), name, null);
      if (!child.parentElement) groupOf(item)?.insertBefore(child, groupOf(item)?.querySelector(":scope > [role=treeitem]") ?? null);
      item = child;
    }
    for (const other of list.querySelectorAll("[role=treeitem]")) {
      other.setAttribute("aria-selected", String(other === item));
      other.setAttribute("tabindex", other === item ? "0" : "-1");
    }
    if (list.parentElement) scrollTo(item, list.parentElement);
    await open(item);
  }

  /**
   * Loads the children of a znode again.
   * @param {string} path
   */
  async function reload(path) {
    const item = find(path);
    if (!item) return;
    close(item);
    await open(item);
  }
  return { list, reveal, reload };
}

/**
 * Unlike `scrollIntoView`, this leaves the page where it is.
 * @param {HTMLElement} item
 * @param {HTMLElement} box
 */
function scrollTo(item, box) {
  const top = item.getBoundingClientRect().top - box.getBoundingClientRect().top;
  if (top < 0 || top > box.clientHeight - 30) box.scrollTop += top - box.clientHeight / 3;
}

/** @param {string} path @param {string} name @param {number | null} children How many it has, if that is known. */
function branch(path, name, children) {
  const toggle = element("span", { class: "toggle", "aria-hidden": "true", onclick: () => (isOpen(item) ? close(item) : open(item)) });
  const link = element("a", { href: znodeAddress(path), tabindex: "-1" }, name);
  /** @type {HTMLElement} */
  const item = element("li", { role: "treeitem", tabindex: path === "/" ? "0" : "-1", "aria-selected": "false", "data-path": path,
    "aria-label": visible(name), "aria-expanded": children !== 0 && "false" },
  element("div", {}, toggle, link, element("small", {}, path !== "/" && number(children || null))));
  return item;
}

/** @param {HTMLElement} item */
const isOpen = (item) => item.getAttribute("aria-expanded") === "true";

/** @param {HTMLElement} item */
const groupOf = (item) => item.querySelector(":scope > ul");

/** @param {HTMLElement} item */
function close(item) {
  item.setAttribute("aria-expanded", "false");
  groupOf(item)?.remove();
}

/**
 * The loading of each open item's first page.
 * @type {WeakMap<HTMLElement, Promise<void>>}
 */
const opening = new WeakMap();

/** @param {HTMLElement} item */
function open(item) {
  if (item.getAttribute("aria-expanded") === "false") {
    item.setAttribute("aria-expanded", "true");
    opening.set(item, listChildren(item));
  }
  return opening.get(item);
}

/** @param {HTMLElement} item */
function listChildren(item) {
  const path = item.dataset.path ?? "/";
  const filter = element("input", { type: "search", placeholder: "Filter", "aria-label": visible(`Filter the children of ${path}`),
    spellcheck: "false", oninput: afterTyping(() => load("")) });
  const filterLine = element("li", { role: "none", hidden: true }, filter);
  const group = element("ul", { role: "group" }, filterLine);
  item.append(group);
  let loads = 0;

  /** @param {string} after The name before the first one. Without it, the list begins anew. */
  async function load(after) {
    const mine = ++loads;
    /** @type {Node[]} */
    let lines;
    try {
      /** @type {{ children: { name: string, children: number }[], last: string, left: number, total: number }} */
      const page = await read("children", { path, after, filter: filter.value, limit: String(PAGE) });
      filterLine.hidden = page.total <= UNFILTERED_MAX && !filter.value;
      if (path !== "/") item.querySelector("small")?.replaceChildren(number(page.total || null));
      if (page.total === 0) item.removeAttribute("aria-expanded");
      lines = page.children.map((child) => branch(join(path, child.name), child.name, child.children));
      if (page.left > 0) lines.push(note(button(`${number(page.left)} more`, () => load(page.last))));
      if (!lines.length && filter.value) lines.push(note("No name contains this."));
    } catch (error) {
      lines = [note(message(error))];
    }
    if (mine !== loads) return;
    for (const line of [...group.children]) if (line !== filterLine && (!after || line.matches(".note"))) line.remove();
    group.append(...lines);
    if (!item.hasAttribute("aria-expanded")) group.remove();
  }
  return load("");
}

/** @param {import("./dom.js").Child} content */
const note = (content) => element("li", { role: "none", class: "note" }, content);

/** @param {KeyboardEvent} event */
function move(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  const item = /** @type {HTMLElement | null} */ (target.closest("[role=treeitem]"));
  const list = /** @type {HTMLElement} */ (event.currentTarget);
  if (!item || target !== item) return;
  const all = /** @type {HTMLElement[]} */ ([...list.querySelectorAll("[role=treeitem]")]);
  const at = all.indexOf(item);
  const parent = /** @type {HTMLElement | undefined} */ (item.parentElement?.closest("[role=treeitem]") ?? undefined);
  /** @type {Record<string, () => unknown>} */
  const steps = {
    ArrowDown: () => focus(list, all[at + 1]),
    ArrowUp: () => focus(list, all[at - 1]),
    Home: () => focus(list, all[0]),
    End: () => focus(list, all[all.length - 1]),
    ArrowRight: () => (isOpen(item) ? focus(list, all[at + 1]) : open(item)),
    ArrowLeft: () => (isOpen(item) ? close(item) : focus(list, parent)),
    Enter: () => item.querySelector("a")?.click(),
  };
  if (!steps[event.key]) return;
  event.preventDefault();
  steps[event.key]();
}

/** @param {HTMLElement} list @param {HTMLElement | undefined} item */
function focus(list, item) {
  if (!item) return;
  for (const other of /** @type {NodeListOf<HTMLElement>} */ (list.querySelectorAll("[tabindex='0']"))) other.tabIndex = -1;
  item.tabIndex = 0;
  item.focus();
}
