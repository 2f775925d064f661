// The actions on the ensemble and on its members. Each is a route of the admin server.
import { element, labelled, prose, quiet, select, table } from "./dom.js";
import { sessionLink } from "./links.js";
import { actionButton, operate } from "./operation.js";
import { members, nameOf } from "./overview.js";

/** @typedef {import("./main.js").Visit} Visit */
/** @typedef {import("./overview.js").Member} Member */
/** @typedef {import("./dialog.js").Form} Form */
/** @typedef {import("./types").MembersChanged} MembersChanged */
/** @typedef {{ key: string, old: string | null, new: string | null }} Setting */

const LEAVES_OBSERVER = "If you stop now, the change stays unfinished: the new server remains an observer, without a vote. " +
  "Make the same change again to finish it, or remove that server.";

/** @param {string} name @param {string} text */
const checkbox = (name, text) => element("label", { class: "check" }, element("input", { type: "checkbox", name, value: "true" }), text);
const force = () => checkbox("force", "Force: go on even if the safety check refuses");
const pace = () => labelled("Move the clients over", select({ name: "over" },
  [["", "the default time"], ["5s", "5 seconds"], ["30s", "30 seconds"], ["2m", "2 minutes"], ["10m", "10 minutes"]]));

/** @param {Form} form The fields that are filled in become the parameters. */
const filled = (form) => Object.fromEntries(Object.entries(form).filter(([, value]) => value !== ""));

/** @param {(number | null)[]} ids @param {Form} [fixed] */
const on = (ids, fixed = {}) => (/** @type {Form} */ form) => ids.map((member) => ({ member, parameters: { ...fixed, ...filled(form) } }));

/** @param {Visit} visit */
export function ensembleActions(visit) {
  const isEnsemble = members().some((member) => member.id != null);
  const answering = members().filter((member) => !member.error);
  const takingClients = answering.filter((member) => member.serves && !member.draining && member.admin);
  return [
    isEnsemble && actionButton(visit, "Move the leader", () => moveLeader(visit)),
    isEnsemble && takingClients.length > 0 && actionButton(visit, "Rebalance", rebalance),
    answering.length > 0 && actionButton(visit, "Reload", () => reload(answering)),
    isEnsemble && actionButton(visit, "Add a member", () => addMember(visit)),
  ];
}

/** @param {Member} member @param {Visit} visit */
export function memberActions(member, visit) {
  const { id, error, role, draining } = member;
  return [
    role === "leader" && actionButton(visit, "Move the leader", () => moveLeader(visit)),
    role === "follower" && !draining && actionButton(visit, "Make it the leader", () => moveLeader(visit, id)),
    id != null && !error && actionButton(visit, draining ? "Wait for the drain" : "Drain", () => drain(id)),
    draining && actionButton(visit, "Resume", () => resume(id), "main"),
    !error && actionButton(visit, "Reload", () => reload([member])),
    id != null && actionButton(visit, "Replace", () => replaceMember(visit, id)),
    id != null && actionButton(visit, "Remove", () => removeMember(visit, id), "danger"),
  ];
}

/** @param {Visit} visit @param {number | null} [to] */
function moveLeader({ access }, to) {
  const followers = members().filter((member) => member.role === "follower" && !member.draining);
  const choice = select({ name: "to" }, [["", "The best candidate"], ...followers.map(({ id }) => /** @type {[string, string]} */ ([String(id), nameOf(id)]))]);
  choice.value = String(to ?? "");
  operate({
    title: "Move the leader",
    about: "The leader hands over without a restart. Writes pause for a moment, and sessions stay open.",
    route: "leader_move",
    fields: [labelled("New leader", choice)],
    calls: on([members().find((member) => member.role === "leader" && member.admin)?.id ?? access.member]),
    pinned: ({ to: successor }) => ({ to: String(successor) }),
    confirm: "Move the leader",
  });
}

/** @param {number} id */
function drain(id) {
  /** @type {import("./dom.js").Column<{ session: string, address: string, reason: string }>[]} */
  const columns = [["Session", (client) => sessionLink(client.session)], ["Address", (client) => client.address], ["Why it stays", (client) => client.reason]];
  operate({
    title: `Drain server ${id}`,
    about: "Moves the leadership and, gradually, the clients to other members, so that the server can be stopped. Meanwhile /readyz fails.",
    route: "drain",
    fields: [pace(), force()],
    calls: on([id]),
    details: ({ remaining_clients: clients }) => clients?.length > 0 && table("Remaining clients", columns, clients),
    isFailure: (result) => !result.may_stop,
    plan: (result) => result.message.includes("hand over the leadership"),
    confirm: "Drain",
  });
}

/** @param {number | null} id */
function resume(id) {
  operate({
    title: `Resume server ${id}`,
    about: "The server takes clients again. Those that have moved stay where they are until you rebalance.",
    route: "resume",
    calls: on([id]),
    confirm: "Resume",
  });
}

function rebalance() {
  operate({
    title: "Rebalance the clients",
    about: "Members with more than their share gradually close connections. These clients keep their sessions, and connect to another member. " +
      "It stops if you close this dialog.",
    route: "rebalance",
    fields: [pace()],
    calls: on(members().map((member) => member.id)),
    isWarning: (result) => !result.even,
    // Only the members that would send clients away have a result.
    plan: Boolean,
    confirm: "Rebalance",
  });
}

/** @param {Member[]} chosen */
function reload(chosen) {
  const left = chosen.length > 1 ? members().filter((member) => member.error).map(({ id }) => nameOf(id)) : [];
  /** @param {string} title @param {Setting[]} settings */
  const changes = (title, settings) => settings.length > 0 &&
    table(title, [[title, (one) => one.key], ["Now", (one) => one.old ?? "not set"], ["In the file", (one) => one.new ?? "not set"]], settings);
  operate({
    title: chosen.length > 1 ? "Reload the configuration of all members" : `Reload the configuration of ${nameOf(chosen[0].id).toLowerCase()}`,
    about: "Applies log level, limits, passwords and allowed four-letter words from the configuration file. An invalid file changes nothing.",
    route: "reload",
    fields: left.length ? [quiet(`Left out, because there is no answer: ${left.join(", ")}.`)] : [],
    calls: on(chosen.map((member) => member.id)),
    details: ({ applied = [], needs_restart = [], warnings = [] }) => element("div", {}, changes("Setting", applied),
      changes("Needs a restart", needs_restart), ...warnings.map((/** @type {string} */ text) => element("div", { class: "warn" }, ...prose(text)))),
    isWarning: (result) => result.needs_restart?.length > 0,
    plan: ({ applied, needs_restart }) => [applied, needs_restart],
    confirm: "Reload",
  });
}

/**
 * What the changes of members have in common. They go through a member that stays.
 * @param {Visit} visit
 * @param {number} [leaving]
 */
function membership({ access }, leaving) {
  const staying = members().filter((member) => member.id !== leaving);
  const other = staying.find((member) => member.serves && member.admin);
  const through = other && !staying.some((member) => member.id === access.member) ? other.id : access.member;
  return {
    calls: on([through], leaving === undefined ? {} : { id: String(leaving) }),
    isAll: (/** @type {MembersChanged} */ { outcome }) => outcome !== "planned",
    isFailure: (/** @type {MembersChanged} */ { outcome }) => outcome === "manual",
    // The result of a dry run has the version that it began from.
    pinned: (/** @type {MembersChanged} */ { config_version }) => ({ version: config_version }),
    plan: (/** @type {MembersChanged} */ { config_version, entries }) => [config_version, entries],
  };
}

/** @param {string} title */
function newMemberFields(title) {
  const id = Math.max(...members().map((member) => member.id ?? 0)) + 1;
  const entry = element("input", { name: "entry", required: true, autofocus: true, spellcheck: "false", placeholder: `${id}=zk${id}:2888:3888;2181` });
  return [labelled(title, entry, "Its id and address, as in a server.N entry. Ports on which the members agree can be left out."),
    checkbox("observer", "It stays an observer, without a vote"), force()];
}

/** @param {Visit} visit */
function addMember(visit) {
  operate({
    title: "Add a member",
    about: "The new server joins as an observer, and votes once it has caught up.",
    route: "member_add",
    fields: newMemberFields("New member"),
    ...membership(visit),
    ifInterrupted: LEAVES_OBSERVER,
    confirm: "Add the member",
  });
}

/** @param {Visit} visit @param {number} id */
function replaceMember(visit, id) {
  operate({
    title: `Replace server ${id}`,
    about: `The new server joins as an observer, and takes the place of server ${id} once it has caught up.`,
    route: "member_replace",
    fields: newMemberFields("Its replacement"),
    ...membership(visit, id),
    ifInterrupted: LEAVES_OBSERVER,
    confirm: `Replace server ${id}`,
    isDangerous: true,
  });
}

/** @param {Visit} visit @param {number} id */
function removeMember(visit, id) {
  operate({
    title: `Remove server ${id}`,
    about: "The server is no longer a member of the ensemble. Its process and its files stay.",
    route: "member_remove",
    fields: [force()],
    ...membership(visit, id),
    confirm: `Remove server ${id}`,
    isDangerous: true,
  });
}
