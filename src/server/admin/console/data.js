// The data page: a search, the tree, and one znode with its data, Stat and ACL, and what may be done with it.
import { aclCard } from "./acl.js";
import { change, read } from "./api.js";
import { contents, decode, encode, textOf } from "./contents.js";
import { ask, tell } from "./dialog.js";
import { afterTyping, button, element, facts, labelled, message, notice, quiet, render } from "./dom.js";
import { Feed } from "./feed.js";
import { pageAddress, sessionLink, znodeAddress, znodeLink } from "./links.js";
import { lockedPage } from "./locked.js";
import { showLock } from "./session.js";
import { join, parentOf, tree } from "./tree.js";
import { counted, duration, number, time } from "./words.js";

/**
 * @typedef {import("./types").ShownZnode} Znode
 * @typedef {Znode["owner"]} Owner
 * @typedef {(parent: string, next: string) => Promise<void>} Changed Loads the children of `parent` again, and shows `next`.
 */

/** How long the server may take for a whole subtree, ms. */
const SUBTREE_MS = 120_000;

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
  async function changed(parent, next) {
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
    const data = znode.data === null ? notice("info", "You do not have permission to read the data.") : contents(decode(znode.data));
    details.replaceChildren(head, data, statCard(znode, access), aclCard(znode, access, () => feed.refresh()));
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
    ["Data changed", stat.version ? `${times(stat.version)}, last ${time(stat.mtime)}, zxid ${stat.mzxid}` : "never"],
    ["Children", stat.children ? `${number(stat.children)}; last created or deleted at zxid ${stat.pzxid}` : "none"],
    ["ACL changed", stat.aversion ? times(stat.aversion) : "never"],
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
  if (!access.may_write) return [];
  const { path, stat } = znode;
  const text = znode.data === null ? null : textOf(decode(znode.data));
  const area = (/** @type {string} */ value) => labelled("Data", Object.assign(element("textarea", { name: "data", rows: "12", spellcheck: "false" }), { value }));
  // A browser that is still sending a long request would not see the server's refusal.
  const checked = (/** @type {string} */ data) => {
    if (new Blob([data]).size <= access.data_bytes_max) return encode(data);
    throw new Error(`The data are too long: this server accepts at most ${number(access.data_bytes_max)} bytes (jute.maxbuffer).`);
  };
  const lineEnds = text?.includes("\r") && notice("warn", "The data contain carriage returns. Saving turns them into line feeds.");
  const edit = () => ask(`Change ${path}`, [lineEnds, area(text ?? "")], "Save", async ({ data }) => {
    await change("set", { path, data: checked(data), version: stat.version });
    await changed(path, path);
  });
  const create = () => {
    const name = element("input", { name: "name", required: true, autofocus: true, spellcheck: "false" });
    ask(`Create a child of ${path}`, [labelled("Name", name), area("")], "Create", async (form) => {
      await change("create", { path: join(path, form.name), data: checked(form.data) });
      await changed(path, join(path, form.name));
    });
  };
  return [
    text !== null && button("Change", edit),
    znode.owner.kind !== "ephemeral" && button("Create a child", create),
    path !== "/" && button("Delete", () => (stat.children ? deleteSubtree(path, changed) : deleteZnode(znode, changed)), "danger"),
  ];
}

/** @param {Znode} znode @param {Changed} changed */
function deleteZnode({ path, stat, owner }, changed) {
  const held = owner.kind === "ephemeral" && notice("warn", `Session ${owner.session} owns this ephemeral. If it is a lock, its holder may not notice the loss.`);
  ask(`Delete ${path}?`, [held, element("p", {}, "This cannot be undone.")], "Delete", async () => {
    await change("delete", { path, version: stat.version });
    await changed(parentOf(path), parentOf(path));
  }).confirm.classList.add("danger");
}

/** @param {string} path @param {Changed} changed */
async function deleteSubtree(path, changed) {
  /** @type {{ znodes: number, ephemerals: number } | void} */
  const counts = await read("subtree", { path }, SUBTREE_MS).catch((error) => tell(`Cannot delete ${path}`, notice("error", message(error))));
  if (!counts) return;
  const { znodes, ephemerals } = counts;
  const name = path.slice(path.lastIndexOf("/") + 1);
  const fields = [
    element("p", {}, `This deletes ${counted(znodes, "znode")}: ${path} and everything below it. It cannot be undone.`),
    ephemerals > 0 && notice("warn", `The subtree has ${counted(ephemerals, "ephemeral")}: clients are probably using it.`),
    labelled(`To confirm, type ${name}`, element("input", { name: "name", required: true, autofocus: true, autocomplete: "off", spellcheck: "false" })),
  ];
  // Characters that cannot be seen cannot be typed.
  const typed = (/** @type {string} */ text) => text.replace(/[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]|\\u\{\w+\}/gu, "");
  ask(`Delete ${path}?`, fields, `Delete ${counted(znodes, "znode")}`, async (form) => {
    if (typed(form.name) !== typed(name)) throw new Error("That is not the name of this znode.");
    await change("delete_subtree", { path, znodes }, SUBTREE_MS);
    await changed(parentOf(path), parentOf(path));
  }).confirm.classList.add("danger");
}
