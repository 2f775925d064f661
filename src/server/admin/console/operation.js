// The dialog of an action: it shows a dry run first, then the progress and the result.
import { act } from "./api.js";
import { openDialog, tell } from "./dialog.js";
import { button, element, message, prose, quiet, render } from "./dom.js";
import { history } from "./history.js";
import { nameOf, overview } from "./overview.js";
import { sentence } from "./words.js";

/**
 * @typedef {object} Action
 * @property {string} title
 * @property {string} about What it does, in a sentence or two.
 * @property {string} route
 * @property {Node[]} [fields]
 * @property {(form: import("./dialog.js").Form) => import("./api.js").Call[]} calls
 * @property {(result: any) => import("./dom.js").Child} [details] What is shown of a member's result besides its message.
 * @property {(result: any) => boolean} [isIncomplete] Whether a result is a warning.
 * @property {(result: any) => boolean} [isAll] Whether the result of a dry run leaves nothing to confirm.
 * @property {boolean} [listsPaths] Whether its progress and its result have paths without quotation marks.
 * @property {string} confirm The text of the button.
 * @property {boolean} [isDangerous]
 * @property {() => unknown} [then] Called when the action has ended.
 */

/**
 * A button for an action. If the user may not act, it says why.
 * @param {import("./main.js").Visit} visit
 * @param {string} text
 * @param {() => void} start
 * @param {string} [kind]
 */
export function actionButton({ access, logIn }, text, start, kind) {
  if (!access.is_writable) return null;
  const refuse = () => tell(text, element("p", {}, access.operate_refusal));
  return button(text, access.may_operate ? start : access.user ? refuse : logIn, kind);
}

/**
 * The lines after the first are steps or settings, whose layout matters.
 * @param {string} text
 * @param {(text: string) => import("./dom.js").Child[]} show
 */
function paragraphs(text, show) {
  const [first, ...rest] = text.split("\n");
  return [...show(first), rest.length > 0 && element("pre", {}, ...show(rest.join("\n").replace(/^\n+/, "")))];
}

/**
 * The server names an option of the command line, for which the dialog has a checkbox.
 * @param {string} text
 */
const errorProse = (text) => prose(text, (words) => words.replaceAll("--force", "“Force”"));

/** @param {Action} action */
export function operate({ title, about, route, fields = [], calls, details, isIncomplete, isAll, listsPaths, confirm: confirmText, isDangerous, then }) {
  const [stage, log] = [element("h3"), element("ol", { class: "log", role: "log" })];
  const inputs = element("fieldset", {}, ...fields);
  const { dialog, form, confirm, cancel, values } = openDialog(title, [quiet(about), inputs, stage, log], "Check");
  dialog.classList.add("wide");
  /** @type {import("./api.js").Call[] | undefined} The calls whose dry run has passed. */
  let checked;
  let running = new AbortController();
  const show = listsPaths ? (/** @type {string} */ text) => [text] : prose;

  /** @param {string} tone @param {...import("./dom.js").Child} content */
  function say(tone, ...content) {
    const line = element("li", { class: tone }, ...content);
    log.append(line);
    // A long result is read from its start.
    log.scrollTop = line.offsetTop - 8;
  }

  /**
   * Returns whether all members have succeeded, and a dry run has found something to do.
   * @param {import("./api.js").Call[]} wanted
   * @param {boolean} isDry
   */
  async function run(wanted, isDry) {
    const { signal } = running;
    let isGood = true;
    render(stage, isDry ? "Dry run: nothing has been changed yet" : "Progress");
    log.classList.add("busy");
    confirm.disabled = true;
    const sent = wanted.map(({ member, parameters }) => ({ member, parameters: isDry ? { ...parameters, dry_run: "true" } : parameters }));
    await act(route, sent, ({ member, progress, result, message: text, error }) => {
      const who = wanted.length > 1 && element("strong", {}, `${nameOf(member)}: `);
      if (error || (isDry && result && isAll?.(result))) isGood = false;
      if (progress) say("step", who, ...paragraphs(progress, show));
      if (error) say("bad", who, ...paragraphs(sentence(error), errorProse));
      if (result) say(!isDry && isIncomplete?.(result) ? "warn" : "good", who, ...paragraphs(text ?? "Done.", show), details?.(result));
    }, signal).catch((error) => {
      isGood = false;
      say("bad", message(error), !isDry && " The action may still be running: see the events.");
    });
    if (signal.aborted) return false;
    log.classList.remove("busy");
    confirm.disabled = false;
    return isGood;
  }

  function reset() {
    running.abort();
    running = new AbortController();
    checked = undefined;
    log.replaceChildren();
    log.classList.remove("busy");
    render(stage);
    Object.assign(confirm, { textContent: "Check", className: "main", disabled: false });
  }
  async function check() {
    reset();
    const wanted = calls(values());
    if (!(await run(wanted, true))) return;
    checked = wanted;
    Object.assign(confirm, { textContent: confirmText, className: isDangerous ? "main danger" : "main" });
  }
  /** @param {import("./api.js").Call[]} wanted */
  async function carryOut(wanted) {
    reset();
    inputs.disabled = confirm.hidden = true;
    cancel.textContent = "Stop waiting";
    const isGood = await run(wanted, false);
    render(stage, isGood ? "Finished" : "Not completed");
    cancel.textContent = "Close";
    cancel.focus();
    for (const feed of [overview, history]) feed.refresh();
    then?.();
  }

  form.oninput = (event) => (event.target instanceof HTMLInputElement && event.target.type === "text") || !form.checkValidity() ? reset() : check();
  form.onsubmit = (event) => {
    event.preventDefault();
    if (checked) carryOut(checked);
    else check();
  };
  // The second click of a double click would confirm a dry run that nobody has read.
  confirm.onclick = (event) => event.detail < 2;
  dialog.addEventListener("close", () => running.abort());
  if (form.checkValidity()) check();
}
