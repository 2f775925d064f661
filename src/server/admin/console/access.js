// Who can get in: whether anybody can, and then the operators, applications and revocations, and the certificates of the connected clients.
import { gather } from "./api.js";
import { element, notice, quiet, render, table } from "./dom.js";
import { Feed, greyIfStale } from "./feed.js";
import { lockedPage } from "./locked.js";
import { memberIds, nameOf } from "./overview.js";
import { number, sentence } from "./words.js";

/** @typedef {import("./types").AccessEntry} Entry */

/** @type {import("./dom.js").Column<Entry>[]} */
const COLUMNS = [
  ["Identity", (entry) => element("span", {}, entry.identity, element("small", {}, entry.details)), "long"],
  ["Kind", (entry) => entry.kind, "whole"],
  ["Servers", (entry) => entry.servers.join(", "), "titled whole"],
  ["Clients", (entry) => number(entry.connections || null), "figure"],
  ["Expires", (entry) => entry.expires ?? "", "titled whole"],
];

async function load() {
  const results = await gather("access_list", (await memberIds()).map((member) => ({ member, parameters: {} })));
  /** @type {import("./types").AccessList | undefined} */
  const merged = results.find((line) => line.merged)?.merged;
  const problems = results.flatMap(({ member, error }) => (error ? [`The entries of ${nameOf(member)} are missing. ${sentence(error)}`] : []));
  return { answers: merged?.answers, all: merged?.entries, problems };
}

/** @type {import("./main.js").PageMaker} */
export function accessPage(visit) {
  if (!visit.access.may_operate) return lockedPage("Access", visit, "Log in to see who can get in.", visit.access.operate_refusal);
  const feed = new Feed(load, 5000);
  const list = element("section", { id: "access" });
  function draw() {
    const { answers = [], all = [], problems = [] } = feed.value ?? {};
    render(list, feed.error && notice("error", feed.error),
      ...answers.map((answer) => notice(answer.is_yes === false ? "info" : "warn", answer.text)),
      ...problems.map((text) => notice("warn", text)),
      all.length > 0 && element("div", { class: "card flush stacked" }, table("Access", COLUMNS, all)),
      !feed.error && quiet(feed.value ? "The ACLs of znodes and the users in a JAAS configuration are not shown." : "Loading …"));
    greyIfStale(list, feed);
  }
  return { title: "Access", parts: [list], feeds: [feed], draw };
}
