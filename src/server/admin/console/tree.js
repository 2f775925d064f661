// The tree of znodes. Children are loaded when a znode is opened, a page at a time. The keys are the usual ones for a tree view:
// arrows move, right opens, left closes, Enter shows the znode.
import { read } from "./api.js";
import { element, message } from "./dom.js";
import { number } from "./words.js";

const PAGE = 200;

/** @param {string} parent @param {string} name */
export const join = (parent, name) => (parent === "/" ? `/${name}` : `${parent}/${name}`);

/**
 * The address of the page that shows a znode.
 * @param {string} path
 */
export const address = (path) => `#/data${path.split("/").map(encodeURIComponent).join("/")}`;

/**
 * A tree below `/`, opened down to `current`.
 * @param {string} current
 */
export function tree(current) {
  const root = branch("/", "/", true, current);
  const list = element("ul", { role: "tree", "aria-label": "Znodes", onkeydown: move }, root);
  open(root, current);
  return list;
}

/** @param {string} path @param {string} name @param {boolean} hasChildren @param {string} current */
function branch(path, name, hasChildren, current) {
  const isCurrent = path === current;
  const toggle = element("span", { class: "toggle", "aria-hidden": "true", onclick: () => (isOpen(item) ? close(item) : open(item, "")) });
  const link = element("a", { href: address(path), tabindex: "-1" }, name);
  const item = element("li", { role: "treeitem", tabindex: isCurrent ? "0" : "-1", "aria-selected": String(isCurrent), "data-path": path,
    "aria-label": name, "aria-expanded": hasChildren && "false" }, element("div", {}, toggle, link));
  return item;
}

/** @param {HTMLElement} item */
const isOpen = (item) => item.getAttribute("aria-expanded") === "true";

/** @param {HTMLElement} item */
function close(item) {
  item.setAttribute("aria-expanded", "false");
  item.querySelector(":scope > ul")?.remove();
}

/** @param {HTMLElement} item @param {string} current */
async function open(item, current) {
  if (item.getAttribute("aria-expanded") !== "false") return;
  item.setAttribute("aria-expanded", "true");
  const group = element("ul", { role: "group" });
  item.append(group);
  await addChildren(item.dataset.path ?? "/", group, "", current);
}

/** @param {string} parent @param {HTMLElement} group @param {string} after the name before the first one @param {string} current */
async function addChildren(parent, group, after, current) {
  /** @type {{ children: { name: string, children: number }[], last: string, left: number }} */
  let page;
  try {
    page = await read("children", { path: parent, after, limit: String(PAGE) });
  } catch (error) {
    group.append(element("li", { class: "problem" }, message(error)));
    return;
  }
  for (const child of page.children) {
    const path = join(parent, child.name);
    const item = branch(path, child.name, child.children > 0, current);
    group.append(item);
    if (current.startsWith(`${path}/`)) await open(item, current);
    if (path === current) item.scrollIntoView({ block: "nearest" });
  }
  if (page.left > 0) {
    const more = () => {
      line.remove();
      addChildren(parent, group, page.last, "");
    };
    const line = element("li", { role: "none" }, element("button", { onclick: more }, `${number(page.left)} more`));
    group.append(line);
  }
}

/** @param {KeyboardEvent} event */
function move(event) {
  const target = /** @type {HTMLElement} */ (event.target);
  const item = /** @type {HTMLElement | null} */ (target.closest("[role=treeitem]"));
  const list = /** @type {HTMLElement} */ (event.currentTarget);
  if (!item || target.tagName === "BUTTON") return;
  const all = /** @type {HTMLElement[]} */ ([...list.querySelectorAll("[role=treeitem]")]);
  const at = all.indexOf(item);
  const parent = /** @type {HTMLElement | undefined} */ (item.parentElement?.closest("[role=treeitem]") ?? undefined);
  /** @type {Record<string, () => unknown>} */
  const steps = {
    ArrowDown: () => focus(list, all[at + 1]),
    ArrowUp: () => focus(list, all[at - 1]),
    Home: () => focus(list, all[0]),
    End: () => focus(list, all[all.length - 1]),
    ArrowRight: () => (isOpen(item) ? focus(list, all[at + 1]) : open(item, "")),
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
