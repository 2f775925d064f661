// The state of the members, which every page shows or needs.
import { read } from "./api.js";
import { element } from "./dom.js";
import { Feed } from "./feed.js";
import { memberAddress } from "./links.js";

/**
 * A member that does not answer has `error`, and only the first three fields.
 * @typedef {import("./types").Member & Partial<import("./types").MemberInfo>} Member
 * @typedef {{ verdict: import("./types").Verdict, members: Member[] }} Overview
 */

/** @type {Record<string, [title: string, tone: string]>} */
const LEVELS = { healthy: ["Healthy", "good"], degraded: ["Degraded", "warn"], "at-risk": ["At risk", "warn"], failed: ["Not writable", "bad"],
  "split-brain": ["Split brain", "bad"] };
/** The number of colours in the style sheet. */
const COLOURS = 7;

/** @type {Feed<Overview>} */
export const overview = new Feed(() => read("ensemble"), 1500);

export const members = () => overview.value?.members ?? [];

/** The ids of all members, waiting for them if the console has just been opened. */
export async function memberIds() {
  const known = overview.value ?? /** @type {Overview} */ (await read("ensemble"));
  return known.members.map((member) => member.id);
}

/** What is known about the ensemble now. Old data allow no verdict. */
export function verdict() {
  if (!overview.value || overview.isStale) {
    const text = overview.error ? "The server of this console does not answer. The other members may be working." : "Waiting for current data.";
    return { title: overview.value || overview.error ? "Cannot tell" : "Loading …", tone: "unknown", text };
  }
  const { level, text } = overview.value.verdict;
  const [title, tone] = LEVELS[level] ?? ["Cannot tell", "unknown"];
  return { title, tone, text: text.startsWith(`${title}: `) ? text.slice(title.length + 2) : text };
}

/** @param {number | null} id */
export const nameOf = (id) => (id == null ? "This server" : `Server ${id}`);

/**
 * The number of a member's colour in charts and lists.
 * @param {number | null} id
 */
export const colourOf = (id) => ((id ?? 1) + COLOURS - 1) % COLOURS;

/** @param {number | null} id */
export const swatch = (id) => element("span", { class: `swatch colour-${colourOf(id)}` });

/** @param {number | null} id */
export const memberLink = (id) => element("a", { href: memberAddress(id), class: "member" }, swatch(id), nameOf(id));

/**
 * The role, or what keeps the member from having one.
 * @param {Member} member
 * @returns {[text: string, tone: string]}
 */
export function stateOf({ error, role = "", hangs, serves, draining }) {
  if (overview.isStale) return ["unknown", "unknown"];
  if (error) return ["no answer", "bad"];
  if (hangs) return ["hangs", "bad"];
  if (!serves || role === "read-only") return [role === "read-only" ? role : "not serving", "warn"];
  if (draining) return [`${role}, draining`, "warn"];
  return [role, role === "leader" || role === "standalone" ? "good" : "plain"];
}

/** @param {Member} member */
export function stateBadge(member) {
  const [text, tone] = stateOf(member);
  return element("span", { class: `badge ${tone}` }, text);
}
