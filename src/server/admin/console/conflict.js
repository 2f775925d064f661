// A dialog that changes a znode only as the user has seen it. If somebody else was faster, it shows both states, keeps the user's
// input, and offers to go on.
import { isOutdated, read } from "./api.js";
import { ask, guard } from "./dialog.js";
import { element, notice, quiet } from "./dom.js";
import { time } from "./words.js";

/** @typedef {import("./data.js").Znode} Znode */

/**
 * @typedef {object} ZnodeChange
 * @property {string} title
 * @property {import("./dom.js").Child[]} fields
 * @property {string} action The text of the button.
 * @property {string} actionAnyway Its text after a conflict.
 * @property {(znode: Znode) => Node} show The part of a znode that the change depends on.
 * @property {(znode: Znode, form: import("./dialog.js").Form) => Promise<boolean | void>} submit Gets what the user has last seen.
 * @property {() => unknown} refresh Loads the page behind the dialog again.
 * @property {(current: Znode) => void} [onConflict] Updates the fields that depend on the znode.
 */

/** Tells the server which data the user has seen. @param {Znode} znode */
export const seenData = ({ path, stat }) => ({ path, czxid: stat.czxid, version: stat.version });

/** Tells the server which ACL the user has seen. @param {Znode} znode */
export const seenAcl = ({ path, stat }) => ({ path, czxid: stat.czxid, version: stat.aversion });

/** @param {Znode} znode @param {ZnodeChange} change */
export function askToChange(znode, { title, fields, action, actionAnyway, show, submit, refresh, onConflict }) {
  const conflict = element("div", { class: "conflict", role: "alert" });
  let seen = znode;
  const parts = ask(title, [...fields, conflict], action, async (form) => {
    try {
      return await submit(seen, form);
    } catch (error) {
      refresh();
      if (!isOutdated(error)) throw error;
      const current = await read("znode", { path: znode.path });
      conflict.replaceChildren(...comparison(seen, current, show));
      seen = current;
      onConflict?.(current);
      parts.dialog.classList.add("wide");
      parts.confirm.textContent = actionAnyway;
      parts.confirm.classList.add("danger");
      return false;
    }
  });
  parts.form.querySelector("textarea")?.addEventListener("input", () => guard(parts, "Your text is not saved.", "Discard it"), { once: true });
  return parts;
}

/** @param {Znode} before @param {Znode} now @param {ZnodeChange["show"]} show */
function comparison(before, now, show) {
  const what = before.stat.czxid === now.stat.czxid ? "has changed" : "was deleted and created again";
  const side = (/** @type {string} */ title, /** @type {Znode} */ znode) =>
    element("section", { "aria-label": title }, element("h3", {}, title), origin(znode), show(znode));
  return [
    notice("warn", `This znode ${what} since it was loaded. Your change has not been made.`),
    element("div", { class: "sides" }, side("As it was loaded", before), side("As it is now", now)),
  ];
}

/** @param {Znode} znode */
function origin({ stat, owner }) {
  const session = owner.kind === "ephemeral" ? `, an ephemeral of session ${owner.session}` : "";
  return quiet(`Created ${time(stat.ctime)}${session}; version ${stat.version}`);
}
