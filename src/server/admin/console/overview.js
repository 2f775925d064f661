// The state of the members, which every page shows or needs.
import { read } from "./api.js";
import { element, notice, prose } from "./dom.js";
import { Feed } from "./feed.js";
import { memberAddress } from "./links.js";

/**
 * A member that does not answer has `error`, and only the first three fields.
 * @typedef {import("./types").Member & Partial<import("./types").MemberInfo>} Member
 * @typedef {import("./types").Finding} Finding
 * @typedef {import("./types").Subject} Subject
 * @typedef {{ assessment: import("./types").Assessment, backup: import("./types").LastBackup | null, members: Member[] }} Overview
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
  const { level, text } = overview.value.assessment.summary;
  const [title, tone] = LEVELS[level] ?? ["Cannot tell", "unknown"];
  return { title, tone, text: text.startsWith(`${title}: `) ? text.slice(title.length + 2) : text };
}

/**
 * What `zkd status` warns about, for the whole ensemble or for one member. Only the server decides that.
 * @param {Member} [member]
 */
export function findings(member) {
  const all = overview.value?.assessment.findings ?? [];
  return member ? all.filter((finding) => finding.member === member.id) : all;
}

/**
 * The class for the worst of these findings, or "" if there is none.
 * @param {Finding[]} some
 */
function worstTone(some) {
  if (some.some((finding) => finding.severity === "failure")) return "bad";
  return some.length ? "warn" : "";
}

/**
 * The class of a figure that shows these subjects.
 * @param {Subject[]} subjects
 * @param {Member} [member]
 */
export const toneOf = (subjects, member) => worstTone(findings(member).filter((finding) => subjects.includes(finding.subject)));

/** @param {Finding} finding */
export const findingNotice = ({ severity, text }) => notice(severity === "failure" ? "error" : "warn", ...prose(text));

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
export function stateOf(member) {
  if (overview.isStale) return ["unknown", "unknown"];
  const problems = findings(member).filter((finding) => finding.severity !== "notice");
  const leads = member.role === "leader" || member.role === "standalone";
  return [stateText(member), worstTone(problems) || (leads ? "good" : "plain")];
}

/** @param {Member} member */
function stateText({ error, role = "", hangs, serves, draining }) {
  if (error) return "no answer";
  if (hangs) return "hangs";
  if (!serves && role !== "read-only") return role === "leader" ? "leader, no clients" : "not serving";
  return draining ? `${role}, draining` : role;
}

/** @param {Member} member */
export function stateBadge(member) {
  const [text, tone] = stateOf(member);
  return element("span", { class: `badge ${tone}` }, text);
}
