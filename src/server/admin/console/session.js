// One session with its ephemerals and watches; closing it; and the sessions that hold a lock or wait for it.
import { actionButton, operate } from "./operation.js";
import { gather } from "./api.js";
import { tell } from "./dialog.js";
import { card, element, facts, message, notice, prose, quiet, render, table, tile } from "./dom.js";
import { Feed, greyIfStale } from "./feed.js";
import { pageAddress, sessionLink, znodeLink } from "./links.js";
import { lockedPage } from "./locked.js";
import { memberIds, memberLink, nameOf } from "./overview.js";
import { parentOf } from "./tree.js";
import { duration, number, rate, sentence, time } from "./words.js";

/** @typedef {import("./sessions.js").Session} Session */
/** @typedef {import("./types").SessionDetails} Details */
/** @typedef {import("./types").LockContender} Contender */

/** @param {string[]} paths @param {number} total */
const pathList = (paths, total) => element("ul", { class: "paths" }, ...paths.map((path) => element("li", {}, znodeLink(path))),
  total > paths.length && element("li", { class: "quiet" }, `and ${number(total - paths.length)} more`));

/**
 * Any member knows the ephemerals of a session, but only the one with its connection knows the rest.
 * @param {string} id
 * @returns {Promise<{ details?: Details, errors: import("./api.js").Line[] }>}
 */
async function load(id) {
  const lines = await gather("session", (await memberIds()).map((member) => ({ member, parameters: { id } })));
  const results = lines.map((line) => line.result).filter(Boolean);
  return { details: results.find((result) => result.session.connected) ?? results[0], errors: lines.filter((line) => line.error) };
}

/** @type {import("./main.js").PageMaker} */
export function sessionPage(visit) {
  const id = visit.rest.slice(1);
  const title = `Session ${id}`;
  if (!visit.access.may_operate) return lockedPage(title, visit, "Log in to see this session.", visit.access.operate_refusal);
  const feed = new Feed(() => load(id), 5000);
  const section = element("section", { id: "session" });

  /** @param {Details} details @param {boolean} isComplete Whether all members have answered. */
  function describe({ session, ephemeral_paths, watched_paths }, isComplete) {
    const { connected, member, address, identities, age_ms, timeout_ms, ephemerals, watches } = session;
    const state = connected ? "connected" : isComplete ? "not connected" : "connection unknown";
    const trace = element("a", { class: "button", href: pageAddress("trace", { path: "/", session: id }) }, "Trace its requests");
    return [
      element("div", { class: "heading" }, element("span", { class: `badge ${connected ? "good" : "warn"}` }, state),
        element("div", { class: "buttons" }, trace, closeButton(session, visit, "Close the session", () => feed.refresh()))),
      element("div", { class: "tiles" },
        tile("Requests/s", connected ? rate(session.requests_per_second) : ""),
        tile("Ephemerals", number(ephemerals)),
        tile("Watches", connected ? number(watches) : ""),
        tile("Connected for", duration(age_ms == null ? null : age_ms / 1000)),
        tile("Timeout", `${timeout_ms / 1000} s`)),
      connected && element("div", { class: "card inline" }, facts([["Member", memberLink(member)], ["Address", address],
        ["Identities", identities.join(", ") || "none"], ["Kind", session.local && "local session"]])),
      element("div", { class: "lists" }, card("Ephemerals", ephemerals ? pathList(ephemeral_paths, ephemerals) : quiet("None.")),
        connected && card("Watches", watches ? pathList(watched_paths, watches) : quiet("None."))),
    ];
  }
  function draw() {
    const { details, errors = [] } = feed.value ?? {};
    const isUnanimous = !details && errors.every(({ error }) => error === errors[0].error);
    const problems = isUnanimous ? errors.slice(0, 1).map(({ error = "" }) => notice("info", sentence(error)))
      : errors.map(({ member, error }) => !details?.session.connected && notice("warn", `${nameOf(member)}: ${error}`));
    render(section, feed.error ? notice("error", feed.error) : !feed.value && quiet("Loading …"), ...problems, ...(details ? describe(details, !errors.length) : []));
    greyIfStale(section, feed);
  }
  return { title, parts: [section], feeds: [feed], draw };
}

/** @param {Session} session @param {import("./main.js").Visit} visit @param {string} text @param {() => unknown} then */
export function closeButton({ id, connected, member, address, identities }, visit, text, then) {
  return actionButton(visit, text, () => operate({
    title: `Close session ${id}`,
    about: "Its ephemerals are deleted, which frees its locks. Its client finds that the session has expired.",
    route: "session_close",
    calls: () => [{ member: connected ? member : visit.access.member, parameters: { id } }],
    fields: connected ? [facts([["Client", address], ["Identities", identities.join(", ")]])] : [],
    // The recipes that it takes part in. The names of its ephemerals can change faster than anybody confirms.
    plan: ({ ephemeral_paths }) => [...new Set(ephemeral_paths.map(parentOf))].sort(),
    listsPaths: true,
    confirm: "Close the session",
    isDangerous: true,
    then,
  }), "danger");
}

/** @param {string} path @param {import("./api.js").Access} access */
export async function showLock(path, access) {
  const content = element("div", {}, quiet("Loading …"));
  tell(`Lock ${path}`, content);
  /** @type {import("./dom.js").Column<Contender>[]} */
  const columns = [
    ["Session", ({ session }) => (session ? sessionLink(session) : "not ephemeral"), "whole"],
    ["Znode", (one) => element("span", {}, znodeLink(one.path), element("small", {}, `created ${time(one.created_ms)}`))],
  ];
  try {
    const [{ result, error }] = await gather("session", [{ member: access.member, parameters: { path } }]);
    if (error) throw new Error(sentence(error));
    const { holders, waiters, contenders } = result;
    render(content, holders.length ? card("Held by", table("Holders", columns, holders)) : quiet("Nobody holds this lock."),
      waiters.length > 0 && card(`Waiting: ${number(contenders - holders.length)}`, table("Waiters", columns, waiters)));
  } catch (error) {
    render(content, notice("error", ...prose(message(error))));
  }
}
