// The ensemble: verdict, totals, a line for each member, charts, recent events, and the busiest clients.
import { ensembleActions } from "./actions.js";
import { charts } from "./chart.js";
import { element, heading, prose, render, table, tile } from "./dom.js";
import { isNotable, timeline } from "./events.js";
import { greyIfStale } from "./feed.js";
import { history, pastOf } from "./history.js";
import { findingNotice, findings, memberLink, members, overview, stateBadge, toneOf, verdict } from "./overview.js";
import { topLists } from "./top.js";
import { bytes, counted, duration, milliseconds, number, rate, sentence } from "./words.js";

/** @typedef {import("./overview.js").Member} Member */
/** @typedef {import("./history.js").Figure} Figure */

/** @param {Member} member @param {Figure} figure */
export const current = (member, figure) => (member.error ? null : pastOf(member.id)?.current[figure]);

/**
 * A member without a history, such as an Apache server, reports its mean over a longer time.
 * @param {Member} member
 */
export const latency = (member) => (pastOf(member.id)?.error ? member.latency_ms : current(member, "latency_ms"));

/**
 * A member's figure, highlighted while there is a warning about it.
 * @param {string} text @param {import("./types").Subject} subject @param {Member} member
 */
export function marked(text, subject, member) {
  const tone = toneOf([subject], member);
  return text && tone ? element("span", { class: `badge ${tone}` }, text) : text;
}

/** In seconds if the member measures it, and otherwise in transactions. @param {Member} member */
export function lag(member) {
  if (!member.serves) return "";
  if (member.lag_ms != null) return marked(`${(member.lag_ms / 1000).toFixed(1)} s`, "lag", member);
  return member.behind == null ? "" : marked(counted(member.behind, "txn"), "lag", member);
}

/** @type {import("./dom.js").Column<Member>[]} */
const COLUMNS = [
  ["Member", (member) => element("span", {}, memberLink(member.id), element("small", {}, member.address))],
  ["State", stateBadge],
  ["Requests/s", (member) => rate(current(member, "requests")), "figure"],
  ["Latency", (member) => milliseconds(latency(member)), "figure"],
  ["Clients", (member) => number(member.clients), "figure"],
  ["Lag", lag, "figure"],
  ["Disk free", (member) => marked(bytes(member.disk_free_bytes), "disk", member), "figure"],
  ["Uptime", (member) => duration(member.uptime_seconds || null), "figure"],
  ["Version", (member) => member.version, "whole"],
];

/** @type {import("./main.js").PageMaker} */
export function ensemblePage(visit) {
  const [banner, totals, list, events] = ["verdict", "totals", "members", "events"].map((id) => element("section", { id }));
  const plots = charts(["requests", "latency_ms", "clients", "flush_ms", "event_loop_percent", "outstanding", "watches"], () => true, visit.left);
  const lists = topLists(visit);
  function draw() {
    const { title, tone, text } = verdict();
    const summary = element("div", { class: `verdict ${tone}`, role: "status" }, element("strong", {}, title),
      element("span", {}, ...prose(text && sentence(text))));
    // Notices leave an ensemble healthy, and would be overlooked in its green box.
    const notices = overview.isStale ? [] : findings().filter((finding) => finding.severity === "notice");
    render(banner, summary, ...notices.map(findingNotice));
    render(totals, element("div", { class: "tiles" }, ...tiles()));
    const id = members().find((member) => member.role === "leader")?.ensemble_id;
    render(list, heading(id ? `Members of ensemble ${id}` : "Members", element("div", { class: "buttons" }, ...ensembleActions(visit))),
      element("div", { class: "card flush stacked" }, table("Members", COLUMNS, members())));
    render(events, heading("Recent events", element("a", { href: "#/events" }, "All events")), timeline(isNotable, 6));
    greyIfStale(totals, overview, history);
    greyIfStale(list, overview);
    greyIfStale(events, history);
    plots.draw();
    lists.draw();
  }
  return { title: "Ensemble", parts: [banner, totals, list, plots.section, events, lists.section], feeds: [overview, history, ...lists.feeds], draw };
}

function tiles() {
  const all = members();
  /** @param {string} name @param {(member: Member) => number | null | undefined} value @param {typeof number} words @param {string} [tone] */
  function sum(name, value, words, tone) {
    const known = all.map(value).filter((one) => one != null);
    const note = known.length > 0 && known.length < all.length && `${known.length} of ${all.length} members`;
    return tile(name, known.length ? words(known.reduce((total, one) => total + one)) : "", note, tone);
  }
  // All members have the same data. The one that lags least knows them best.
  const serving = all.filter((member) => member.serves);
  const [best] = serving.filter((member) => current(member, "znodes") != null).sort((one, other) => (one.behind ?? 0) - (other.behind ?? 0));
  const silent = all.filter((member) => member.error).length;
  return [
    tile("Members serving", all.length ? `${serving.length} of ${all.length}` : "", silent > 0 && `${silent} not answering`,
      toneOf(["quorum", "service"])),
    sum("Requests/s", (member) => current(member, "requests"), rate),
    sum("Clients", (member) => member.clients, number),
    sum("Watches", (member) => current(member, "watches"), number, toneOf(["watches"])),
    tile("Sessions", number(best && current(best, "sessions"))),
    tile("Znodes", number(best && current(best, "znodes")), bytes(best && current(best, "data_bytes")), toneOf(["data"])),
    backupTile(),
  ];
}

function backupTile() {
  const last = overview.value?.backup;
  if (!last) return tile("Last backup", "", overview.value && "none reported");
  const age = element("span", {}, duration(last.age_seconds), element("span", { class: "unit" }, " ago"));
  return tile("Last backup", age, last.is_overdue ? "overdue" : `up to ${last.zxid}`, toneOf(["backup"]));
}
