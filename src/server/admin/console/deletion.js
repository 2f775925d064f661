// The dialogs that delete a znode or a subtree.
import { change, isOutdated, read } from "./api.js";
import { askToChange, seenData } from "./conflict.js";
import { dataCard } from "./contents.js";
import { ask, tell } from "./dialog.js";
import { element, labelled, message, notice, render } from "./dom.js";
import { nameIn, parentOf } from "./tree.js";
import { counted, number, time } from "./words.js";

/**
 * @typedef {import("./data.js").Znode} Znode
 * @typedef {import("./data.js").Changed} Changed
 * @typedef {{ top: Znode, znodes: number, ephemerals: number, newest: string }} Subtree
 */

/** How long the server may take to count a subtree, ms. */
const COUNT_MS = 120_000;

/** @param {Znode} znode @param {Changed} changed */
export function deleteZnode(znode, changed) {
  const { path, owner } = znode;
  const held = owner.kind === "ephemeral" && notice("warn", `Session ${owner.session} owns this ephemeral. If it is a lock, its holder may not notice the loss.`);
  askToChange(znode, {
    title: `Delete ${path}?`,
    fields: [held, element("p", {}, "This cannot be undone.")],
    action: "Delete",
    actionAnyway: "Delete it anyway",
    show: dataCard,
    refresh: () => changed(parentOf(path)),
    async submit(seen) {
      await change("delete", seenData(seen));
      await changed(parentOf(path), parentOf(path));
    },
  }).confirm.classList.add("danger");
}

/** @param {Znode} top @returns {Promise<Subtree>} */
const count = async (top) => ({ top, ...(await read("subtree", { path: top.path }, COUNT_MS)) });

/** Characters that cannot be seen cannot be typed. @param {string} text */
const typed = (text) => text.replace(/[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]|\\u\{\w+\}/gu, "");

/** @param {Znode} znode @param {Changed} changed */
export async function deleteSubtree(znode, changed) {
  const { path } = znode;
  const first = await count(znode).catch((error) => tell(`Cannot delete ${path}`, notice("error", message(error))));
  if (!first) return;
  let subtree = first;
  const [extent, progress] = [element("div"), element("p", { role: "status" })];
  const name = element("input", { name: "name", required: true, autofocus: true, autocomplete: "off", spellcheck: "false" });
  const { dialog, confirm } = ask(`Delete ${path}?`, [extent, labelled(`To confirm, type ${nameIn(path)}`, name), progress], "", async (form) => {
    if (typed(form.name) !== typed(nameIn(path))) throw new Error("That is not the name of this znode.");
    let isGone = false;
    try {
      const deleted = await deleteInSteps(subtree, progress, () => dialog.open);
      isGone = deleted.isAll;
      if (!dialog.open) tell(`Delete ${path}`, notice("warn", isGone ? "The whole subtree was deleted before that could be stopped." : deleted.text));
    } catch (error) {
      if (!dialog.open) return tell(`Delete ${path}`, notice("error", message(error)));
      const before = subtree;
      // Without a new count, the dialog keeps the old one, and the server goes on refusing what that lacks.
      await read("znode", { path }).then(count).then(present, () => {});
      throw isOutdated(error) ? new Error(difference(before, subtree)) : error;
    } finally {
      render(progress);
      // The user may have gone elsewhere.
      await changed(parentOf(path), isGone && dialog.open ? parentOf(path) : undefined);
    }
  });
  /** @param {Subtree} current */
  function present(current) {
    subtree = current;
    const znodes = counted(current.znodes, "znode");
    render(extent, element("p", {}, `This deletes ${znodes}: ${path} and everything below it. It cannot be undone.`),
      current.ephemerals > 0 && notice("warn", `The subtree has ${counted(current.ephemerals, "ephemeral")}: clients are probably using it.`));
    confirm.textContent = `Delete ${znodes}`;
  }
  present(first);
  confirm.classList.add("danger");
}

/**
 * Returns whether the subtree is gone, and otherwise how far it has got.
 * @param {Subtree} subtree @param {HTMLElement} progress @param {() => boolean} isWanted
 */
async function deleteInSteps({ top, znodes, newest }, progress, isWanted) {
  let deleted = 0;
  const soFar = () => `Stopped after deleting ${number(deleted)} of ${counted(znodes, "znode")}.`;
  const stopped = (/** @type {string} */ why) => new Error(`${soFar()} ${why}`);
  for (let is_begun = false; isWanted(); is_begun = true) {
    const step = await change("delete_subtree", { ...seenData(top), newest, is_begun }, COUNT_MS).catch((error) => {
      throw is_begun ? stopped(message(error)) : error;
    });
    deleted += step.deleted;
    if (step.failure) throw stopped(step.failure);
    if (step.is_done) return { isAll: true, text: "" };
    render(progress, `Deleted ${number(deleted)} of ${counted(znodes, "znode")}. Closing this dialog stops the deletion.`);
  }
  return { isAll: false, text: soFar() };
}

/** @param {Subtree} before @param {Subtree} now */
function difference(before, now) {
  const { path, stat } = now.top;
  let what = `znodes were created or changed below ${path}`;
  if (stat.version !== before.top.stat.version) what = `the data of ${path} have changed`;
  if (stat.czxid !== before.top.stat.czxid) what = `${path} was deleted, and created again at ${time(stat.ctime)}`;
  return `Nothing was deleted, because ${what}. The subtree had ${counted(before.znodes, "znode")}, and has ${number(now.znodes)} now.`;
}
