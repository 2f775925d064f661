// Shows and edits the ACL of a znode. The page never has the hash of a digest entry: it names existing entries by position.
import { change } from "./api.js";
import { askToChange, seenAcl } from "./conflict.js";
import { button, element, quiet, render, select, table } from "./dom.js";

/** @typedef {import("./types").ShownAcl} AclEntry */
/** @typedef {import("./data.js").Znode} Znode */

const PERMS = [["r", "read"], ["w", "write"], ["c", "create"], ["d", "delete"], ["a", "admin"]];
/** @type {Record<string, string>} An example of an id for each scheme. */
const SCHEMES = { digest: "name", world: "anyone", ip: "10.0.0.0/8", x509: "CN=alice,O=example", sasl: "alice" };

/** @param {AclEntry} entry */
const identity = (entry) => element("bdi", { class: "code" }, `${entry.scheme}:${entry.id}`);

/** @param {Znode} znode */
export function aclTable({ acl }) {
  /** @type {import("./dom.js").Column<AclEntry>[]} */
  const columns = [
    ["Identity", identity],
    ["Permissions", (entry) => PERMS.filter(([letter]) => entry.perms.includes(letter)).map(([, name]) => name).join(", ") || "none", "words"],
  ];
  return acl ? table("ACL", columns, acl) : quiet("You do not have permission to read the ACL.");
}

/** @param {Znode} znode @param {import("./api.js").Access} access @param {() => Promise<void>} changed */
export function aclCard(znode, access, changed) {
  const edit = access.may_write && znode.acl && element("div", { class: "buttons" }, button("Edit the ACL", () => editAcl(znode, changed)));
  return element("div", { class: "card" }, element("div", { class: "heading" }, element("h3", {}, "ACL"), edit), aclTable(znode));
}

/**
 * Names an entry of the ACL that the dialog was opened with. After a conflict, it can be elsewhere in the current one, or be gone.
 * @param {AclEntry} entry @param {AclEntry[]} original @param {AclEntry[]} current
 */
function reference(entry, original, current) {
  const { scheme, id } = entry;
  // One name can have several passwords.
  const namesakes = (/** @type {AclEntry[]} */ acl) => acl.filter((other) => other.scheme === scheme && other.id === id);
  const kept = namesakes(current)[namesakes(original).indexOf(entry)];
  if (kept) return { keep: current.indexOf(kept) };
  if (scheme !== "digest") return { scheme, id };
  throw new Error(`The ACL no longer has digest:${id}. Remove that entry. To keep the user, add it again with its password.`);
}

/** @param {Znode} znode @param {() => Promise<void>} changed */
function editAcl(znode, changed) {
  /** @type {Map<Element, (current: AclEntry[]) => object>} */
  const entries = new Map();
  const list = element("div");
  const warning = element("p", { class: "notice warn", role: "alert" });
  /** The entries about which the user has been warned. */
  let warnedOf = "";
  let action = "Save";

  /** @param {Node} who @param {string} perms @param {(current: AclEntry[]) => object} values */
  function add(who, perms, values) {
    const boxes = PERMS.map(([letter]) => element("input", { type: "checkbox", value: letter, checked: perms.includes(letter) }));
    const remove = () => {
      line.remove();
      edited();
    };
    const line = element("fieldset", { class: "entry" }, who, element("div", { class: "perms" },
      ...boxes.map((box, at) => element("label", {}, box, PERMS[at][1])), button("Remove", remove, "link")));
    entries.set(line, (current) => ({ ...values(current), perms: boxes.filter((box) => box.checked).map((box) => box.value).join("") }));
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
    confirm.textContent = action;
    confirm.classList.toggle("danger", action !== "Save");
  }
  /** @param {Znode} seen */
  async function submit(seen) {
    const wanted = [...list.children].map((line) => entries.get(line)?.(seen.acl ?? []));
    const answer = await change("set_acl", { ...seenAcl(seen), entries: wanted, force: warnedOf === JSON.stringify(wanted) });
    if (!answer.warning) return changed();
    warnedOf = JSON.stringify(wanted);
    render(warning, answer.warning);
    confirm.textContent = `${action} anyway`;
    confirm.classList.add("danger");
    return false;
  }
  const original = znode.acl ?? [];
  for (const entry of original) add(identity(entry), entry.perms, (current) => reference(entry, original, current));
  const { form, confirm } = askToChange(znode, {
    title: `ACL of ${znode.path}`,
    fields: [quiet("An ACL applies only to this znode, not to its children."), list, element("p", {}, button("Add an entry", addNew)), warning],
    action,
    actionAnyway: "Overwrite",
    show: aclTable,
    refresh: changed,
    onConflict: () => (action = "Overwrite"),
    submit,
  });
  form.oninput = edited;
}
