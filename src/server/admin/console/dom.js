// Creates DOM elements. Text always becomes a text node, so nothing that a user has stored can become part of the page.

/** @typedef {Node | string | number | null | undefined} Child */
/** @typedef {string | number | boolean | null | undefined | ((event: any) => unknown)} Value */
/** @template Row @typedef {[title: string, cell: (row: Row) => Child]} Column */

/**
 * An attribute `on…` is an event listener. `false`, `null` and `undefined` leave the attribute out.
 * @param {string} tag
 * @param {Record<string, Value>} attributes
 * @param {...Child} children
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  set(made, attributes);
  for (const child of children) if (child != null) made.append(child instanceof Node ? child : String(child));
  return made;
}

/**
 * The same for SVG.
 * @param {string} tag
 * @param {Record<string, Value>} attributes
 * @param {...Node} children
 */
export function drawing(tag, attributes = {}, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  set(made, attributes);
  made.append(...children);
  return made;
}

/** @param {Element} made @param {Record<string, Value>} attributes */
function set(made, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") made.addEventListener(name.slice(2), value);
    else if (value === true) made.setAttribute(name, "");
    else if (value !== false && value != null) made.setAttribute(name, String(value));
  }
}

/**
 * The element of the page with this id.
 * @param {string} id
 */
export function part(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`The page has no ${id}.`);
  return found;
}

/**
 * @template Row
 * @param {string} label
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 */
export function table(label, columns, rows) {
  const head = element("tr", {}, ...columns.map(([title]) => element("th", { scope: "col" }, title)));
  const lines = rows.map((row) => element("tr", {}, ...columns.map(([title, cell]) => element("td", { "data-title": title }, cell(row)))));
  return element("table", { "aria-label": label }, element("thead", {}, head), element("tbody", {}, ...lines));
}

/** @param {string} title @param {Node} input */
export function labelled(title, input) {
  return element("label", {}, element("span", {}, title), input);
}

/** @param {unknown} error */
export const message = (error) => (error instanceof Error ? error.message : String(error));

/**
 * Opens a dialog with a form. If `submit` fails, the dialog shows why and stays open.
 * @param {string} title
 * @param {Node[]} fields
 * @param {string} action the text of the button
 * @param {(form: Record<string, string>) => Promise<void>} submit gets the fields by name
 */
export function ask(title, fields, action, submit) {
  const problem = element("p", { class: "problem", role: "alert" });
  const button = /** @type {HTMLButtonElement} */ (element("button", { type: "submit", class: "main" }, action));
  const cancel = element("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
  const buttons = element("p", { class: "buttons" }, cancel, button);
  const form = /** @type {HTMLFormElement} */ (element("form", {}, element("h2", {}, title), ...fields, problem, buttons));
  const dialog = /** @type {HTMLDialogElement} */ (element("dialog", { onclose: () => dialog.remove() }, form));
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    button.disabled = true;
    try {
      await submit(Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)])));
      dialog.close();
    } catch (error) {
      problem.textContent = message(error);
    }
    button.disabled = false;
  });
  document.body.append(dialog);
  dialog.showModal();
}
