// The sessions of all members. The servers filter, sort and merge them.
import { gather } from "./api.js";
import { afterTyping, element, labelled, notice, quiet, render, select, table } from "./dom.js";
import { Feed, greyIfStale } from "./feed.js";
import { pageAddress, sessionLink } from "./links.js";
import { lockedPage } from "./locked.js";
import { memberIds, memberLink, members, nameOf } from "./overview.js";
import { closeButton } from "./session.js";
import { counted, duration, number, rate, sentence } from "./words.js";

/**
 * @typedef {import("./types").SessionRow} Session
 * @typedef {{ sessions: Session[], matching: number, problems: string[], isComplete: boolean }} Listing
 */

const SHOWN_MAX = 100;

const ORDERS = ["rate", "age", "ephemerals", "watches"];

/**
 * The parameter that a filter means, by its form.
 * @param {string} text
 * @returns {Record<string, string>}
 */
function filterParameter(text) {
  if (!text) return {};
  if (text.startsWith("/")) return { path: text.replace(/(.)\/$/, "$1") };
  if (/^0x[\da-f]+$/i.test(text)) return { ids: text };
  return /^(\d+\.){3}\d+(:\d+)?$|^\[?[\da-f]*:[\da-f]*:[\da-f:]*(\]:\d+)?$/i.test(text) ? { address: text } : { user: text };
}

/** @param {string} filter @param {string} only @param {string} sort @param {number | null} here @returns {Promise<Listing>} */
async function load(filter, only, sort, here) {
  const parameters = { ...filterParameter(filter), sort, limit: String(SHOWN_MAX) };
  const ids = only ? [Number(only)] : await memberIds();
  const calls = ids.map((member) => ({ member, parameters: member === here && !only ? { ...parameters, detached: "true" } : parameters }));
  const lines = await gather("sessions", calls);
  /** @type {import("./types").SessionList | undefined} */
  const all = lines.find((line) => line.merged)?.merged;
  return {
    sessions: all?.sessions ?? [],
    matching: all?.matching ?? 0,
    problems: lines.flatMap(({ member, error }) => (error ? [`The sessions of ${nameOf(member)} are missing. ${sentence(error)}`] : [])),
    isComplete: !all?.unasked?.length && lines.every(({ error }) => !error),
  };
}

/** @type {import("./main.js").PageMaker} */
export function sessionsPage(visit) {
  const { access, parameters } = visit;
  if (!access.may_operate) return lockedPage("Sessions", visit, "Log in to see the sessions of all members.", access.operate_refusal);
  let sort = ORDERS.find((name) => name === parameters.get("sort")) ?? "rate";
  let only = parameters.get("member") ?? "";
  const feed = new Feed(() => load(filter.value.trim(), only, sort, access.member), 5000);
  /** @param {string} id @param {string} order */
  function choose(id, order) {
    if (visit.left.aborted) return;
    [only, sort] = [id, order];
    window.history.replaceState(null, "", pageAddress("sessions", { filter: filter.value, member: only, sort }));
    feed.refresh();
  }
  const filter = element("input", { type: "search", value: parameters.get("filter"), spellcheck: "false", oninput: afterTyping(() => choose(only, sort)),
    placeholder: "A user, an IP address, a session id, or a path with ephemerals" });
  const member = select({ onchange: () => choose(member.value, sort) }, []);
  const list = element("section", { id: "sessions" });

  /** @param {string} title @param {string} order @param {(session: Session) => string} cell @returns {import("./dom.js").Column<Session>} */
  const sortable = (title, order, cell) =>
    [title, cell, "figure", element("button", { class: "sort", "aria-pressed": String(order === sort), onclick: () => choose(only, order) }, title)];

  /** @param {Listing} listing */
  function content({ sessions, matching, problems, isComplete }) {
    /** @type {import("./dom.js").Column<Session>[]} */
    const columns = [
      ["Session", (session) => sessionLink(session.id)],
      ["Member", (session) => (session.connected ? memberLink(session.member) : isComplete ? "not connected" : "unknown")],
      ["Client", ({ address, identities }) => element("span", {}, element("span", { class: "whole" }, address), element("small", {}, identities.join(", ")))],
      sortable("Connected for", "age", (session) => duration(session.age_ms == null ? null : session.age_ms / 1000)),
      sortable("Requests/s", "rate", (session) => (session.connected ? rate(session.requests_per_second) : "")),
      sortable("Ephemerals", "ephemerals", (session) => number(session.ephemerals)),
      sortable("Watches", "watches", (session) => (session.connected ? number(session.watches) : "")),
      ["", (session) => closeButton(session, visit, "Close", () => feed.refresh()), "figure"],
    ];
    const count = matching > sessions.length ? `The first ${sessions.length} of ${counted(matching, "session")}.` : `${counted(matching, "session")}.`;
    return [...problems.map((text) => notice("warn", text)),
      sessions.length > 0 && element("div", { class: "card flush stacked" }, table("Sessions", columns, sessions)), quiet(count)];
  }
  function draw() {
    const ids = members().flatMap(({ id }) => id ?? []);
    render(member, element("option", { value: "" }, "All members"), ...ids.map((id) => element("option", { value: id, selected: String(id) === only }, nameOf(id))));
    render(list, feed.error && notice("error", feed.error), ...(feed.value ? content(feed.value) : [!feed.error && quiet("Loading …")]));
    greyIfStale(list, feed);
  }
  const controls = element("div", { class: "controls" }, labelled("Filter", filter), labelled("Member", member));
  return { title: "Sessions", parts: [controls, list], feeds: [feed], draw };
}
