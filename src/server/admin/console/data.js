// One znode beside the tree: its data, Stat, ACL and watches, and what may be done with it.
import { change, read } from "./api.js";
import { ask, element, labelled, message, table } from "./dom.js";
import { address, join, tree } from "./tree.js";
import { bytes, duration, number, time } from "./words.js";

/** @typedef {import("./api.js").Access} Access */

/**
 * @typedef {{ scheme: string, id: string, perms: string }} AclEntry
 * @typedef {{ czxid: string, mzxid: string, pzxid: string, ctime: number, mtime: number, version: number, aversion: number, children: number }} Stat
 * @typedef {{ kind: "persistent" | "ephemeral" | "container" | "ttl", session?: string, ttl_ms?: number }} Owner
 * @typedef {{ path: string, data: string, stat: Stat, owner: Owner, acl: AclEntry[] | null, watches: number }} Znode
 */

/** More of a znode is not shown in hexadecimal. */
const HEX_BYTES_MAX = 65536;
/** @type {Record<string, string>} */
const PERMS = { r: "read", w: "write", c: "create", d: "delete", a: "admin" };

/** @param {HTMLElement} main @param {string} path @param {Access} access @param {() => void} logIn */
export function dataPage(main, path, access, logIn) {
  if (!access.may_read) {
    const button = element("button", { class: "main", onclick: logIn }, "Log in");
    main.replaceChildren(element("section", { class: "card narrow" }, element("h1", {}, "Data"),
      element("p", {}, "Log in to see the data. ACLs determine which znodes you can read."), element("p", {}, button)));
    return;
  }
  const details = element("section", { id: "znode", "aria-label": "Znode" });
  main.replaceChildren(element("h1", { class: "hidden" }, "Data"),
    element("div", { class: "split" }, element("section", { id: "tree" }, tree(path)), details));
  show(details, path, access);
}

/** @param {HTMLElement} details @param {string} path @param {Access} access */
async function show(details, path, access) {
  try {
    /** @type {Znode} */
    const znode = await read("znode", { path });
    const buttons = access.may_write ? actions(details, znode, access) : [];
    details.replaceChildren(crumbs(path), element("p", { class: "buttons" }, ...buttons), contents(znode), words(znode), acl(znode));
  } catch (error) {
    details.replaceChildren(crumbs(path), element("p", { class: "problem", role: "alert" }, message(error)));
  }
}

/** @param {string} path */
function crumbs(path) {
  const names = path.split("/").filter(Boolean);
  const links = names.map((name, at) => [" / ", element("a", { href: address(`/${names.slice(0, at + 1).join("/")}`) }, name)]);
  return element("h2", { class: "path" }, element("a", { href: address("/") }, names.length ? "root" : "/"), ...links.flat());
}

/** @param {string} base64 */
const decode = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/**
 * The data as the server takes them. A form sends line ends as CR LF.
 * @param {string} text
 */
function encode(text) {
  const data = new TextEncoder().encode(text.replaceAll("\r\n", "\n"));
  return btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * The text, if these bytes are one.
 * @param {Uint8Array} data
 */
function textOf(data) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return null;
  }
}

/** @param {Znode} znode */
function contents(znode) {
  const data = decode(znode.data);
  const text = textOf(data);
  /** @type {[name: string, make: () => string][]} */
  const forms = [["Hex", () => hex(data)]];
  if (text !== null) forms.unshift(["Text", () => text]);
  const json = text?.trim().match(/^[[{]/) ? pretty(text) : null;
  if (json !== null) forms.unshift(["JSON", () => json]);
  const view = element("pre", { tabindex: "0", "aria-label": "Data" });
  const buttons = forms.map(([name, make]) => element("button", { onclick: () => choose(name, make) }, name));
  const choose = (/** @type {string} */ name, /** @type {() => string} */ make) => {
    view.textContent = make();
    for (const button of buttons) button.setAttribute("aria-pressed", String(button.textContent === name));
  };
  choose(...forms[0]);
  const size = element("span", { class: "quiet" }, data.length ? bytes(data.length) : "no data");
  return element("div", { class: "card" }, element("div", { class: "forms" }, ...buttons, size), data.length ? view : null);
}

/** @param {string} text */
function pretty(text) {
  try {
    return JSON.stringify(JSON.parse(text), null, 2);
  } catch {
    return null;
  }
}

/** @param {Uint8Array} data */
function hex(data) {
  const lines = [];
  for (let at = 0; at < Math.min(data.length, HEX_BYTES_MAX); at += 16) {
    const part = [...data.slice(at, at + 16)];
    const codes = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ").padEnd(47);
    const text = part.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${codes}  ${text}`);
  }
  if (data.length > HEX_BYTES_MAX) lines.push(`… and ${number(data.length - HEX_BYTES_MAX)} more bytes`);
  return lines.join("\n");
}

/** @param {Znode} znode */
function words({ stat, owner, watches }) {
  const times = (/** @type {number} */ count) => (count === 1 ? "once" : `${number(count)} times`);
  const facts = [
    ["Created", `${time(stat.ctime)}, zxid ${stat.czxid}`],
    ["Data changed", stat.version ? `${times(stat.version)}, last ${time(stat.mtime)}, zxid ${stat.mzxid}` : "never"],
    ["Children", stat.children ? `${number(stat.children)}; last created or deleted at zxid ${stat.pzxid}` : "none"],
    ["ACL changed", stat.aversion ? times(stat.aversion) : "never"],
    ["Lifetime", lifetime(owner)],
    ["Watches", `${number(watches)} on this server`],
  ];
  return element("dl", { class: "card" }, ...facts.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, value)]));
}

/** @param {Owner} owner */
function lifetime({ kind, session, ttl_ms }) {
  if (kind === "ephemeral") return `until session ${session} ends`;
  if (kind === "container") return "until its last child is deleted (container)";
  if (kind === "ttl") return `until it has no children and has not been modified for ${duration((ttl_ms ?? 0) / 1000)}`;
  return "until it is deleted";
}

/** @param {Znode} znode */
function acl(znode) {
  /** @type {import("./dom.js").Column<AclEntry>[]} */
  const columns = [
    ["Identity", (entry) => `${entry.scheme}:${entry.id}`],
    ["Permissions", (entry) => [...entry.perms].map((letter) => PERMS[letter]).join(", ")],
  ];
  const list = znode.acl ? table("ACL", columns, znode.acl) : element("p", { class: "quiet" }, "You do not have permission to read the ACL.");
  return element("div", { class: "card" }, element("h3", {}, "ACL"), list);
}

/** @param {HTMLElement} details @param {Znode} znode @param {Access} access */
function actions(details, znode, access) {
  const { path, stat } = znode;
  const text = textOf(decode(znode.data));
  const area = (/** @type {string | null} */ value) => element("textarea", { name: "data", rows: "12", spellcheck: "false" }, value);
  const edit = () => ask(`Change ${path}`, [labelled("Data", area(text))], "Save", async ({ data }) => {
    await change("set", { path, data: encode(data), version: stat.version });
    show(details, path, access);
  });
  const create = () => {
    const name = element("input", { name: "name", required: true, autofocus: true, spellcheck: "false" });
    ask(`Create a child of ${path}`, [labelled("Name", name), labelled("Data", area(""))], "Create", async (form) => {
      await change("create", { path: join(path, form.name), data: encode(form.data) });
      location.hash = address(join(path, form.name));
    });
  };
  const remove = () => ask(`Delete ${path}?`, [element("p", {}, "This cannot be undone.")], "Delete", async () => {
    await change("delete", { path, version: stat.version });
    location.hash = address(path.slice(0, path.lastIndexOf("/")) || "/");
  });
  return [
    text !== null && element("button", { onclick: edit }, "Change"),
    element("button", { onclick: create }, "Create a child"),
    path !== "/" && !stat.children && element("button", { class: "danger", onclick: remove }, "Delete"),
  ].filter((button) => button instanceof Node);
}
