// The dialog of an action: it shows a dry run first, then the progress and the result.
import { act } from "./api.js";
import { guard, openDialog, tell } from "./dialog.js";
import { button, element, message, notice, prose, quiet, render } from "./dom.js";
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
 * @property {(result: any) => boolean} [isWarning] Whether a result needs the user's attention.
 * @property {(result: any) => boolean} [isFailure] Whether the command would exit with status 1 after this result.
 * @property {(result: any) => boolean} [isAll] Whether the result of a dry run leaves nothing to confirm.
 * @property {(result: any) => Record<string, string>} [pinned] The parameters that tie the action to the result of its dry run.
 * @property {(result: any) => unknown} [plan] The part of that result which must be the same when the user confirms.
 * @property {string} [ifInterrupted] What closing the dialog leaves behind while the action runs.
 * @property {boolean} [listsPaths] Whether its progress and its result have paths without quotation marks.
 * @property {string} confirm The text of the button.
 * @property {boolean} [isDangerous]
 * @property {() => unknown} [then] Called when the action has ended.
 *
 * @typedef {import("./api.js").Call} Call
 * @typedef {import("./api.js").Line} Line
 * @typedef {{ calls: Call[], plans: string }} Checked A dry run that has passed.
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

/**
 * The verdict of the command line, if the server has sent one for all members. Otherwise each member must succeed.
 * @param {Action} action @param {Line[]} lines @param {boolean} isDry
 */
function isSuccess({ isAll, isFailure }, lines, isDry) {
  const verdict = lines.find((line) => line.merged)?.merged;
  if (verdict) return verdict.is_success;
  return !lines.some(({ result, error }) => error || (result && (isDry ? isAll : isFailure)?.(result)));
}

/** @param {Action} action @param {Call[]} calls @param {Line[]} lines @returns {Checked} */
function checkedBy({ pinned, plan }, calls, lines) {
  const results = calls.map(({ member }) => lines.find((line) => line.member === member && line.result)?.result);
  return {
    calls: calls.map(({ member, parameters }, at) => ({ member, parameters: { ...parameters, ...pinned?.(results[at]) } })),
    plans: JSON.stringify(plan ? results.map(plan) : []),
  };
}

/** @param {Action} action */
export function operate(action) {
  const [stage, log, warning] = [element("h3"), element("ol", { class: "log", role: "log" }), element("div", { role: "alert" })];
  const inputs = element("fieldset", {}, ...(action.fields ?? []));
  const { dialog, form, confirm, cancel, values } = openDialog(action.title, [quiet(action.about), inputs, stage, log, warning], "Check");
  dialog.classList.add("wide");
  /** @type {Checked | undefined} */
  let checked;
  let running = new AbortController();
  const show = action.listsPaths ? (/** @type {string} */ text) => [text] : prose;

  /** @param {string} tone @param {...import("./dom.js").Child} content */
  function say(tone, ...content) {
    const line = element("li", { class: tone }, ...content);
    log.append(line);
    // A long result is read from its start.
    log.scrollTop = line.offsetTop - 8;
  }

  /** @param {Line} line @param {boolean} namesMember @param {boolean} isDry */
  function report({ member, progress, result, message: text, error, merged }, namesMember, isDry) {
    const who = namesMember && element("strong", {}, `${nameOf(member)}: `);
    if (progress) say("step", who, ...paragraphs(progress, show));
    if (error) say("bad", who, ...paragraphs(sentence(error), errorProse));
    if (result) {
      const needsAttention = !isDry && (action.isWarning?.(result) || action.isFailure?.(result));
      say(needsAttention ? "warn" : "good", who, ...paragraphs(text ?? "Done.", show), action.details?.(result));
    }
    if (merged) {
      // The members' own lines are in the log already.
      const news = merged.message.split("\n").filter((/** @type {string} */ one) => !log.textContent?.includes(one));
      for (const one of news) say(merged.is_success ? "good" : "bad", ...show(sentence(one)));
    }
  }

  /**
   * Returns the lines of the response, if the action has succeeded, or its dry run has found something to do.
   * @param {Call[]} calls
   * @param {boolean} isDry
   */
  async function run(calls, isDry) {
    const { signal } = running;
    /** @type {Line[]} */
    const lines = [];
    let isComplete = true;
    render(stage, isDry ? "Dry run: nothing has been changed yet" : "Progress");
    log.classList.add("busy");
    confirm.disabled = true;
    const sent = calls.map(({ member, parameters }) => ({ member, parameters: isDry ? { ...parameters, dry_run: "true" } : parameters }));
    await act(action.route, sent, (line) => {
      lines.push(line);
      report(line, calls.length > 1, isDry);
    }, signal).catch((error) => {
      isComplete = false;
      say("bad", message(error), !isDry && " The action may still be running: see the events.");
    });
    if (signal.aborted) return undefined;
    log.classList.remove("busy");
    confirm.disabled = false;
    return isComplete && isSuccess(action, lines, isDry) ? lines : undefined;
  }

  function reset() {
    running.abort();
    running = new AbortController();
    checked = undefined;
    log.replaceChildren();
    log.classList.remove("busy");
    render(stage);
    render(warning);
    Object.assign(confirm, { textContent: "Check", className: "main", disabled: false });
  }
  async function check() {
    reset();
    const calls = action.calls(values());
    const lines = await run(calls, true);
    if (!lines) return;
    checked = checkedBy(action, calls, lines);
    Object.assign(confirm, { textContent: action.confirm, className: action.isDangerous ? "main danger" : "main" });
  }
  /** Repeats the dry run. If its result is new, the dialog shows both. @param {Checked} seen */
  async function isStillPlanned(seen) {
    const earlier = [...log.children];
    const checking = check();
    const { signal } = running;
    await checking;
    if (signal.aborted) return false;
    if (checked?.plans === seen.plans) return true;
    warning.append(notice("warn", "The plan has changed since you saw it, so nothing was done. The new result is above. The earlier one was:"),
      element("ol", { class: "log" }, ...earlier));
    return false;
  }
  /** @param {Checked} seen */
  async function carryOut(seen) {
    if (action.plan && !(await isStillPlanned(seen))) return;
    reset();
    inputs.disabled = confirm.hidden = true;
    cancel.textContent = "Stop waiting";
    const endGuard = action.ifInterrupted ? guard({ dialog, cancel }, action.ifInterrupted, "Stop anyway") : undefined;
    const isDone = Boolean(await run(seen.calls, false));
    endGuard?.();
    render(stage, isDone ? "Finished" : "Not completed");
    // After a failure, the same input can be checked again.
    Object.assign(confirm, { textContent: "Check", hidden: isDone });
    inputs.disabled = isDone;
    cancel.textContent = "Close";
    cancel.focus();
    for (const feed of [overview, history]) feed.refresh();
    action.then?.();
  }

  form.oninput = (event) => (event.target instanceof HTMLInputElement && event.target.type === "text") || !form.checkValidity() ? reset() : check();
  form.onsubmit = (event) => {
    event.preventDefault();
    if (checked) carryOut(checked);
    else check();
  };
  dialog.addEventListener("close", () => running.abort());
  if (form.checkValidity()) check();
}
