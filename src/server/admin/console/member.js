// One member: its state and figures, its actions, charts, events, and its busiest clients and paths.
import { memberActions } from "./actions.js";
import { charts } from "./chart.js";
import { element, facts, heading, notice, quiet, render, tile } from "./dom.js";
import { current, lag, latency } from "./ensemble.js";
import { timeline } from "./events.js";
import { greyIfStale } from "./feed.js";
import { history, pastOf } from "./history.js";
import { pageAddress } from "./links.js";
import { findingNotice, findings, memberLink, members, nameOf, overview, stateBadge, toneOf } from "./overview.js";
import { topLists } from "./top.js";
import { bytes, duration, milliseconds, number, percent, rate, sentence } from "./words.js";

/** @typedef {import("./overview.js").Member} Member */

/** @type {import("./main.js").PageMaker} */
export function memberPage(visit) {
  const id = /^\/\d+$/.test(visit.rest) ? Number(visit.rest.slice(1)) : null;
  const [summary, events] = ["member", "events"].map((name) => element("section", { id: name }));
  const plots = charts(
    ["requests", "latency_ms", "flush_ms", "event_loop_percent", "clients", "outstanding", "watches", "sessions", "znodes", "data_bytes"],
    (past) => past.id === id, visit.left);
  const lists = topLists(visit, id);
  function draw() {
    const member = members().find((one) => one.id === id);
    const missing = overview.value ? notice("info", "This server is not a member of the ensemble.") : quiet("Loading …");
    render(summary, ...(member ? describe(member, visit) : [missing]));
    render(events, heading("Events"), timeline((event) => event.id === id, 12));
    greyIfStale(summary, overview);
    greyIfStale(events, history);
    plots.draw();
    lists.draw();
  }
  return { title: nameOf(id), parts: [summary, plots.section, events, lists.section], feeds: [overview, history, ...lists.feeds], draw };
}

/** @param {Member} member @param {import("./main.js").Visit} visit */
function describe(member, visit) {
  const { id, address, leader, disk_free_bytes: free, disk_total_bytes: total } = member;
  const sessions = element("a", { href: pageAddress("sessions", id == null ? {} : { member: String(id) }) }, "Show sessions");
  return [
    element("div", { class: "heading" }, element("div", { class: "subject" }, stateBadge(member), element("span", { class: "code" }, address)),
      element("div", { class: "buttons" }, ...memberActions(member, visit))),
    ...problems(member),
    element("div", { class: "tiles" },
      tile("Requests/s", rate(current(member, "requests"))),
      tile("Latency", milliseconds(latency(member))),
      tile("Log flush", milliseconds(current(member, "flush_ms")), null, toneOf(["flush"], member)),
      tile("Event loop busy", percent(current(member, "event_loop_percent"))),
      tile("Clients", number(member.clients), sessions),
      tile("Outstanding", number(member.outstanding)),
      tile("Disk free", bytes(free), total != null && `of ${bytes(total)}`, toneOf(["disk"], member))),
    element("div", { class: "card inline" }, facts([
      ["Votes", id != null && (member.voter ? "yes" : "no")],
      ["Follows", leader != null && leader !== id && memberLink(leader)],
      ["Last zxid", member.zxid && element("span", { class: "code" }, member.zxid)],
      ["Lag", id != null && lag(member)],
      ["Uptime", duration(member.uptime_seconds || null)],
      ["Version", member.version],
    ])),
  ];
}

/** @param {Member} member */
function problems(member) {
  const name = nameOf(member.id);
  const warnings = findings(member).map(findingNotice);
  if (member.error) return [...warnings, quiet("It may be down, or only cut off from the server of this console.")];
  const noHistory = pastOf(member.id)?.error;
  return [
    ...warnings,
    member.draining && quiet("A draining member sends its clients to the other members, and its /readyz fails."),
    noHistory && notice("info", `Charts and events of ${name} are missing. ${sentence(noHistory)}`),
  ];
}
