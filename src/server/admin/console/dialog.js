// Dialogs with a form.
import { button, element, message, render, visible } from "./dom.js";
import { redraw } from "./feed.js";

/** @typedef {Record<string, string>} Form The values of the fields, by name. */

/**
 * Opens a dialog. Its buttons are `cancel`, which closes it, and `confirm`, which submits the form.
 * @param {string} title
 * @param {import("./dom.js").Child[]} content
 * @param {string} action the text of `confirm`
 */
export function openDialog(title, content, action) {
  // The second click of a double click would confirm a dry run or a conflict that nobody has read.
  const confirm = element("button", { type: "submit", class: "main", onclick: (event) => event.detail < 2 }, action);
  const cancel = button("Cancel", () => dismiss(dialog));
  const form = element("form", {}, element("h2", {}, title), ...content, element("p", { class: "buttons" }, cancel, confirm));
  /** @type {HTMLDialogElement} */
  const dialog = element("dialog", { "aria-label": visible(title) }, form);
  dialog.onclose = () => {
    dialog.remove();
    redraw();
  };
  document.body.append(dialog);
  dialog.showModal();
  /** @returns {Form} */
  const values = () => Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
  return { dialog, form, confirm, cancel, values };
}

/**
 * Closes a dialog as the Escape key does, so that it can object.
 * @param {HTMLDialogElement} dialog
 */
export function dismiss(dialog) {
  if (dialog.dispatchEvent(new Event("cancel", { cancelable: true }))) dialog.close();
}

/**
 * Makes the first attempt to close the dialog show a warning instead, and the browser ask before it leaves the page. Returns a
 * function that ends this.
 * @param {{ dialog: HTMLDialogElement, cancel: HTMLElement }} parts
 * @param {string} text
 * @param {string} cancelAnyway The text of `cancel` after the warning.
 */
export function guard({ dialog, cancel }, text, cancelAnyway) {
  const warning = element("p", { class: "notice warn", role: "alert" }, text);
  const guarding = new AbortController();
  const { signal } = guarding;
  function end() {
    guarding.abort();
    warning.remove();
  }
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  dialog.addEventListener("close", end, { signal });
  dialog.addEventListener("cancel", (event) => {
    event.preventDefault();
    cancel.parentElement?.before(warning);
    cancel.textContent = cancelAnyway;
    cancel.scrollIntoView({ block: "nearest" });
  }, { signal, once: true });
  return end;
}

/**
 * Asks for input. If `submit` fails, the dialog shows why and stays open. It also stays open if `submit` returns false.
 * @param {string} title
 * @param {import("./dom.js").Child[]} fields
 * @param {string} action the text of the button
 * @param {(form: Form) => Promise<boolean | void>} submit
 */
export function ask(title, fields, action, submit) {
  const problem = element("p", { class: "notice error", role: "alert" });
  const parts = openDialog(title, [...fields, problem], action);
  parts.form.onsubmit = async (event) => {
    event.preventDefault();
    parts.confirm.disabled = true;
    render(problem);
    try {
      if ((await submit(parts.values())) !== false) parts.dialog.close();
    } catch (error) {
      render(problem, message(error));
    }
    parts.confirm.disabled = false;
  };
  return parts;
}

/**
 * Shows something that needs no decision.
 * @param {string} title
 * @param {...import("./dom.js").Child} content
 */
export function tell(title, ...content) {
  const { confirm, cancel } = openDialog(title, content, "");
  confirm.remove();
  cancel.textContent = "Close";
}
