// The data page: a search, the tree, and one znode with its data, Stat and ACL, and what may be done with it.
import { aclCard, aclTable } from "./acl.js";
import { change, read } from "./api.js";
import { askToChange, seenAcl, seenData } from "./conflict.js";
import { dataCard, decode } from "./contents.js";
import { deleteSubtree, deleteZnode } from "./deletion.js";
import { afterTyping, button, element, facts, labelled, message, notice, quiet, render, select } from "./dom.js";
import { editor } from "./editor.js";
import { Feed } from "./feed.js";
import { pageAddress, sessionLink, znodeAddress, znodeLink } from "./links.js";
import { lockedPage } from "./locked.js";
import { showLock } from "./session.js";
import { join, tree } from "./tree.js";
import { counted, duration, number, time } from "./words.js";

/**
 * @typedef {import("./types").ShownZnode} Znode
 * @typedef {Znode["owner"]} Owner
 * @typedef {(parent: string, next?: string) => Promise<void>} Changed Loads the children of `parent` again, and shows `next` or the same znode.
 */

/** @type {import("./main.js").PageMaker} */
export function dataPage(visit) {
  const { access } = visit;
  if (!access.may_read) return lockedPage("Data", visit, "Log in to see the data. ACLs determine which znodes you can read.", access.read_refusal);
  let path = visit.rest || "/";
  const { list, reveal, reload } = tree();
  const details = element("section", { id: "znode", "aria-label": "Znode" });
  /** @type {Feed<Znode>} */
  const feed = new Feed(() => read("znode", { path }), Infinity);
  /** @type {unknown} */
  let drawn;

  /** @type {Changed} */
  async function changed(parent, next = path) {
    await reload(parent);
    if (next === path) await feed.refresh();
    else location.hash = znodeAddress(next);
  }
  function draw() {
    const state = feed.error || feed.value;
    if (state === drawn) return;
    drawn = state;
    const znode = feed.error ? undefined : feed.value;
    const again = button("Refresh", () => changed(path, path));
    const head = element("div", { class: "heading" }, crumbs(path), element("div", { class: "buttons" }, again, ...(znode ? actions(znode, access, changed) : [])));
    reveal(znode ? path : "/");
    if (!znode) return details.replaceChildren(head, element("p", { class: "notice error", role: "alert" }, feed.error));
    details.replaceChildren(head, dataCard(znode), statCard(znode, access), aclCard(znode, access, () => feed.refresh()));
  }
  function move(/** @type {string} */ rest) {
    path = rest || "/";
    feed.refresh();
  }
  const browser = element("div", { class: "card browser" }, ...search(list), element("section", { id: "tree" }, list));
  return { title: "Data", parts: [element("div", { class: "split" }, browser, details)], feeds: [feed], draw, move };
}

/**
 * A search field, and its results, which take the place of the tree.
 * @param {HTMLElement} list
 */
function search(list) {
  const results = element("section", { id: "found", "aria-label": "Search results", hidden: true });
  const input = element("input", { type: "search", placeholder: "Search, or enter a path", "aria-label": "Search by path", spellcheck: "false",
    oninput: afterTyping(find) });
  async function find() {
    const text = input.value;
    results.hidden = !text;
    if (list.parentElement) list.parentElement.hidden = Boolean(text);
    if (!text) return render(results);
    const lines = await read("search", { text }).then(found, (error) => [notice("error", message(error))]);
    if (text === input.value) render(results, ...lines);
  }
  /** @param {{ paths: string[], is_complete: boolean }} answer */
  const found = ({ paths, is_complete }) => [
    element("ul", {}, ...paths.map((path) => element("li", {}, znodeLink(path)))),
    quiet(is_complete ? `${counted(paths.length, "znode")} found.` : "There may be more. Type more of the path."),
  ];
  function go(/** @type {Event} */ event) {
    event.preventDefault();
    if (!input.value.startsWith("/")) return;
    location.hash = znodeAddress(input.value.replace(/(.)\/$/, "$1"));
    input.value = "";
    find();
  }
  return [element("form", { role: "search", onsubmit: go }, input), results];
}

/** @param {string} path */
function crumbs(path) {
  const names = path.split("/").filter(Boolean);
  const links = names.map((name, at) => [at > 0 && "/", element("a", { href: znodeAddress(`/${names.slice(0, at + 1).join("/")}`) }, name)]);
  return element("h2", { class: "path" }, element("a", { href: znodeAddress("/"), "aria-label": "The root" }, "/"), ...links.flat());
}

/** @param {Znode} znode @param {import("./api.js").Access} access */
function statCard({ path, stat, owner, watches }, access) {
  const times = (/** @type {number} */ count) => (count === 1 ? "once" : `${number(count)} times`);
  const more = [
    element("a", { href: pageAddress("trace", { path }) }, "Trace requests"),
    stat.children > 0 && element("a", { href: pageAddress("sessions", { filter: path }) }, "Sessions with ephemerals here"),
    stat.children > 0 && button("Who holds this lock?", () => showLock(path, access), "link"),
  ];
  return element("div", { class: "card" }, facts([
    ["Lifetime", lifetime(owner)],
    ["Created", `${time(stat.ctime)}, zxid ${stat.czxid}`],
    ["Data changed", stat.version > 0 ? `${times(stat.version)}, last ${time(stat.mtime)}, zxid ${stat.mzxid}` : "never"],
    ["Children", stat.children ? `${number(stat.children)}; last created or deleted at zxid ${stat.pzxid}` : "none"],
    ["ACL changed", stat.aversion > 0 ? times(stat.aversion) : "never"],
    ["Watches", `${number(watches)} on this server`],
  ]), access.may_operate && element("p", { class: "links" }, ...more));
}

/** @param {Owner} owner */
function lifetime(owner) {
  const { kind } = owner;
  if (kind === "ephemeral") return element("span", {}, "ephemeral, until session ", sessionLink(owner.session), " ends");
  if (kind === "container") return "until its last child is deleted (container)";
  if (kind === "ttl") return `until it has no children and has not been modified for ${duration(owner.ttl_ms / 1000)}`;
  return "until it is deleted";
}

/** @param {Znode} znode @param {import("./api.js").Access} access @param {Changed} changed */
function actions(znode, access, changed) {
  if (!access.may_write || !znode.acl) return [];
  const { path, data, stat, owner } = znode;
  return [
    data !== null && button("Change", () => changeData(znode, editor(decode(data), access.data_bytes_max), changed)),
    owner.kind !== "ephemeral" && button("Create a child", () => createChild(znode, editor(new Uint8Array(), access.data_bytes_max), changed)),
    path !== "/" && button("Delete", () => (stat.children ? deleteSubtree : deleteZnode)(znode, changed), "danger"),
  ];
}

/** @param {Znode} znode @param {ReturnType<typeof editor>} data @param {Changed} changed */
function changeData(znode, data, changed) {
  const refresh = () => changed(znode.path);
  askToChange(znode, {
    title: `Change ${znode.path}`,
    fields: data.fields,
    action: "Save",
    actionAnyway: "Overwrite",
    show: dataCard,
    refresh,
    async submit(seen) {
      await change("set", { ...seenData(seen), data: await data.encoded() });
      await refresh();
    },
  });
}

/** @param {Znode} parent @param {ReturnType<typeof editor>} data @param {Changed} changed */
function createChild(parent, data, changed) {
  const name = element("input", { name: "name", required: true, autofocus: true, spellcheck: "false" });
  const inherited = element("div", {}, aclTable(parent));
  const acl = select({ name: "acl", onchange: () => (inherited.hidden = acl.value === "open") },
    [["parent", "The same as its parent's"], ["open", "Open: everybody may do everything"]]);
  askToChange(parent, {
    title: `Create a child of ${parent.path}`,
    fields: [labelled("Name", name), ...data.fields, labelled("ACL", acl), inherited],
    action: "Create",
    actionAnyway: "Create it anyway",
    show: aclTable,
    refresh: () => changed(parent.path),
    onConflict: (current) => inherited.replaceChildren(aclTable(current)),
    async submit(seen, form) {
      await change("create", { parent: seenAcl(seen), name: form.name, data: await data.encoded(), is_open: form.acl === "open" });
      await changed(parent.path, join(parent.path, form.name));
    },
  });
}
