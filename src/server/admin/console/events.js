// The events of all members on one timeline.
import { element, labelled, notice, prose, quiet, render, select } from "./dom.js";
import { greyIfStale, redraw } from "./feed.js";
import { history } from "./history.js";
import { memberLink, nameOf } from "./overview.js";
import { clock, day, number, sentence, time } from "./words.js";

/** @typedef {import("./history.js").ServerEvent & { id: number | null }} MemberEvent */

const SHOWN_MAX = 300;

/** @param {MemberEvent} event */
export const isNotable = (event) => event.topic !== "other" || event.level !== "info";

/** @type {Record<string, [text: string, isShown: (event: MemberEvent) => boolean]>} */
const KINDS = {
  all: ["All events", () => true],
  roles: ["Changes of roles", (event) => event.topic === "role"],
  actions: ["Operators' actions", (event) => event.topic === "action"],
  problems: ["Warnings and errors", (event) => event.level !== "info"],
};

/**
 * The newest first. Each event has the time of its member's clock.
 * @param {(event: MemberEvent) => boolean} isShown
 * @param {number} limit
 */
export function timeline(isShown, limit) {
  if (!history.value) return quiet(history.error || "Loading …");
  const all = history.value.members.flatMap(({ id, events }) => events.map((event) => ({ ...event, id })));
  const events = all.filter(isShown).sort((one, other) => other.time_ms - one.time_ms).slice(0, limit);
  if (!events.length) return quiet("There are no such events.");
  const lines = events.flatMap((event, at) => {
    const isNewDay = day(event.time_ms) !== day(events[at - 1]?.time_ms ?? Date.now());
    return [isNewDay && element("li", { class: "day" }, day(event.time_ms)), line(event)];
  });
  return element("ol", { class: "events card" }, ...lines);
}

/** @param {MemberEvent} event */
function line({ id, time_ms, first_ms, count, level, topic, text }) {
  const repeats = count > 1 && element("span", { class: "badge plain" }, `${number(count)} times since ${clock(first_ms)}`);
  // The sentence about an action can have the operator's name, without quotation marks.
  const words = topic === "action" ? [text] : prose(text);
  return element("li", { class: `${level} ${topic}` }, element("time", { title: time(time_ms) }, clock(time_ms)),
    element("span", {}, memberLink(id), " ", ...words, " ", repeats));
}

/** @type {import("./main.js").PageMaker} */
export function eventsPage() {
  const kind = select({ onchange: redraw }, Object.entries(KINDS).map(([value, [text]]) => [value, text]));
  const words = element("input", { type: "search", placeholder: "For example: Server 2, or snapshot", oninput: redraw });
  const list = element("section", { id: "events" });
  function draw() {
    const wanted = words.value.trim().toLowerCase();
    const isShown = (/** @type {MemberEvent} */ event) =>
      KINDS[kind.value][1](event) && `${nameOf(event.id)} ${event.text}`.toLowerCase().includes(wanted);
    const missing = history.value?.members.map(({ id, error }) => error && notice("warn", `Events of ${nameOf(id)} may be missing. ${sentence(error)}`));
    render(list, ...(missing ?? []), timeline(isShown, SHOWN_MAX),
      quiet("Each member keeps its last 200 events in memory, with the time of its own clock. Its log has the details."));
    greyIfStale(list, history);
  }
  return { title: "Events", parts: [element("div", { class: "controls" }, labelled("Filter", words), labelled("Kind", kind)), list], feeds: [history], draw };
}
