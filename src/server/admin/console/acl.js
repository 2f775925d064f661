// Shows and edits the ACL of a znode. The page never has the hash of a digest entry: it names existing entries by position.
import { change } from "./api.js";
import { ask } from "./dialog.js";
import { button, element, quiet, render, select, table } from "./dom.js";

/** @typedef {import("./types").ShownAcl} AclEntry */
/** @typedef {import("./data.js").Znode} Znode */

const PERMS = [["r", "read"], ["w", "write"], ["c", "create"], ["d", "delete"], ["a", "admin"]];
/** @type {Record<string, string>} An example of an id for each scheme. */
const SCHEMES = { digest: "name", world: "anyone", ip: "10.0.0.0/8", x509: "CN=alice,O=example", sasl: "alice" };

/** @param {AclEntry} entry */
const identity = (entry) => element("bdi", { class: "code" }, `${entry.scheme}:${entry.id}`);

/** @param {Znode} znode @param {import("./api.js").Access} access @param {() => Promise<void>} changed */
export function aclCard(znode, access, changed) {
  /** @type {import("./dom.js").Column<AclEntry>[]} */
  const columns = [
    ["Identity", identity],
    ["Permissions", (entry) => PERMS.filter(([letter]) => entry.perms.includes(letter)).map(([, name]) => name).join(", ") || "none", "words"],
  ];
  const edit = access.may_write && znode.acl && element("div", { class: "buttons" }, button("Edit the ACL", () => editAcl(znode, changed)));
  return element("div", { class: "card" }, element("div", { class: "heading" }, element("h3", {}, "ACL"), edit),
    znode.acl ? table("ACL", columns, znode.acl) : quiet("You do not have permission to read the ACL."));
}

/** @param {Znode} znode @param {() => Promise<void>} changed */
function editAcl({ path, acl, stat }, changed) {
  /** @type {Map<Element, () => object>} */
  const entries = new Map();
  const list = element("div");
  const warning = element("p", { class: "notice warn", role: "alert" });
  /** The entries about which the user has been warned. */
  let warnedOf = "";

  /** @param {Node} who @param {string} perms @param {() => object} values */
  function add(who, perms, values) {
    const boxes = PERMS.map(([letter]) => element("input", { type: "checkbox", value: letter, checked: perms.includes(letter) }));
    const remove = () => {
      line.remove();
      edited();
    };
    const line = element("fieldset", { class: "entry" }, who, element("div", { class: "perms" },
      ...boxes.map((box, at) => element("label", {}, box, PERMS[at][1])), button("Remove", remove, "link")));
    entries.set(line, () => ({ ...values(), perms: boxes.filter((box) => box.checked).map((box) => box.value).join("") }));
    list.append(line);
  }
  function addNew() {
    const id = element("input", { "aria-label": "Id", required: true, spellcheck: "false", autocomplete: "off" });
    const password = element("input", { type: "password", "aria-label": "Password", placeholder: "password", autocomplete: "new-password" });
    const adapt = () => {
      Object.assign(id, { placeholder: SCHEMES[scheme.value], value: scheme.value === "world" ? "anyone" : "" });
      password.hidden = scheme.value !== "digest";
    };
    const scheme = select({ "aria-label": "Scheme", onchange: adapt }, Object.keys(SCHEMES).map((name) => [name, name]));
    adapt();
    add(element("div", { class: "who" }, scheme, id, password), "r", () => ({ scheme: scheme.value, id: id.value, password: password.value }));
    id.focus();
  }
  function edited() {
    warnedOf = "";
    render(warning);
    confirm.textContent = "Save";
    confirm.classList.remove("danger");
  }
  acl?.forEach((entry, keep) => add(identity(entry), entry.perms, () => ({ keep })));
  const fields = [quiet("An ACL applies only to this znode, not to its children."), list, element("p", {}, button("Add an entry", addNew)), warning];
  const { form, confirm } = ask(`ACL of ${path}`, fields, "Save", async () => {
    const wanted = [...list.children].map((line) => entries.get(line)?.());
    const answer = await change("set_acl", { path, version: stat.aversion, entries: wanted, force: warnedOf === JSON.stringify(wanted) });
    if (!answer.warning) return changed();
    warnedOf = JSON.stringify(wanted);
    render(warning, answer.warning);
    confirm.textContent = "Save anyway";
    confirm.classList.add("danger");
    return false;
  });
  form.oninput = edited;
}
