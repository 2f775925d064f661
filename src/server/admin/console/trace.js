// Shows live who reads, writes and is notified below a path, on all members.
import { act } from "./api.js";
import { element, labelled, message, notice, quiet, render, select, table } from "./dom.js";
import { redraw } from "./feed.js";
import { sessionLink, znodeLink } from "./links.js";
import { lockedPage } from "./locked.js";
import { memberIds, memberLink, nameOf } from "./overview.js";
import { bytes, clock, counted, milliseconds, number } from "./words.js";

/**
 * @typedef {import("./types").TraceLine} Traced
 */

const SHOWN_MAX = 200;
/** Each member's limits: more than this per second could not be read anyway. */
const LIMITS = { duration_ms: "300000", rate: "100", limit: "30000" };

/** @type {import("./dom.js").Column<Traced>[]} */
const COLUMNS = [
  ["Time", ({ time_ms }) => `${clock(time_ms)}.${String(time_ms % 1000).padStart(3, "0")}`, "whole"],
  ["Member", (one) => memberLink(one.member)],
  ["Client", ({ session, client, user }) => element("span", {}, session && sessionLink(session), element("small", {}, client, user && element("bdi", {}, ` ${user}`)))],
  ["Operation", ({ kind, operation, within, watch }) => element("span", { class: "whole" },
    element("span", { class: `badge ${kind === "write" ? "warn" : kind === "read" ? "plain" : "good"}` }, operation),
    element("small", {}, [within && `in ${within}`, watch && "sets a watch"].filter(Boolean).join(", ")))],
  ["Path", (one) => znodeLink(one.path), "long"],
  ["Result", (one) => one.result, "whole"],
  ["Size", (one) => bytes(one.bytes), "figure"],
  ["Latency", (one) => milliseconds(one.latency_ms), "figure"],
];

/** @type {import("./main.js").PageMaker} */
export function tracePage(visit) {
  const { access, parameters } = visit;
  if (!access.may_operate) return lockedPage("Trace", visit, "Log in to trace requests.", access.operate_refusal);
  const path = element("input", { value: parameters.get("path") ?? "/", required: true, spellcheck: "false" });
  const session = element("input", { value: parameters.get("session"), placeholder: "any", spellcheck: "false" });
  const only = select({}, [["", "Everything"], ["read", "Reads"], ["write", "Writes"], ["notification", "Notifications"]]);
  const toggle = element("button", { type: "submit", class: "main" }, "Start");
  const output = element("section", { id: "trace" });
  const fresh = () => ({ latest: /** @type {Traced[]} */ ([]), count: 0, dropped: 0, members: new Set(), problems: /** @type {string[]} */ ([]), endedMs: 0 });
  /** @type {ReturnType<typeof fresh> | undefined} */
  let seen;
  /** @type {AbortController | undefined} */
  let running;

  async function start() {
    const mine = (seen = fresh());
    const stop = (running = new AbortController());
    const chosen = Object.entries({ path: path.value, session: session.value.trim(), only: only.value }).filter(([, value]) => value);
    redraw();
    try {
      const calls = (await memberIds()).map((member) => ({ member, parameters: { ...LIMITS, ...Object.fromEntries(chosen) } }));
      await act("trace", calls, ({ member, progress, item, result, error }) => {
        if (progress) mine.members.add(member);
        if (result || error) mine.members.delete(member);
        if (error) mine.problems.push(`${nameOf(member)} is not traced: ${error}`);
        if (item?.kind === "dropped") mine.dropped += item.count;
        else if (item) {
          mine.count += 1;
          mine.latest.push({ ...item, member });
        }
        if (mine.latest.length > 2 * SHOWN_MAX) mine.latest.splice(0, SHOWN_MAX);
      }, AbortSignal.any([stop.signal, visit.left]));
    } catch (error) {
      mine.problems.push(message(error));
    }
    mine.endedMs = Date.now();
    running = undefined;
    redraw();
  }
  function submit(/** @type {Event} */ event) {
    event.preventDefault();
    if (running) running.abort();
    else start();
  }
  function draw() {
    render(toggle, running ? "Stop" : "Start");
    for (const field of [path, session, only]) field.disabled = Boolean(running);
    if (!seen) return render(output, quiet("A trace shows who reads, writes and is notified at or below a path, on all members. It ends after five minutes."));
    const { latest, count, dropped, problems, endedMs } = seen;
    const state = running ? `Tracing on ${counted(seen.members.size, "member")}` : `Ended at ${clock(endedMs)}`;
    const rows = [...latest].sort((one, other) => one.time_ms - other.time_ms).reverse().slice(0, SHOWN_MAX);
    render(output, ...problems.map((text) => notice("warn", text)),
      element("p", { role: "status" }, element("span", { class: `badge ${running ? "good" : "plain"}` }, state), ` ${counted(count, "event")}`,
        count > rows.length && `; the last ${rows.length} are shown`, ".",
        dropped > 0 && ` ${number(dropped)} more were left out, because each member sends at most ${LIMITS.rate} a second.`),
      rows.length > 0 && element("div", { class: "card flush stacked" }, table("Trace", COLUMNS, rows)));
  }
  const form = element("form", { class: "controls", onsubmit: submit }, labelled("Path", path), labelled("Session", session), labelled("Show", only), toggle);
  return { title: "Trace", parts: [form, output], feeds: [], draw };
}
