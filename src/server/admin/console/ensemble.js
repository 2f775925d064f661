// The ensemble: members and verdict, the last hour, recent events, and the top clients and paths.
import { read } from "./api.js";
import { chart } from "./chart.js";
import { element, part, table } from "./dom.js";
import { address } from "./tree.js";
import { bytes, clock, duration, milliseconds, number, time } from "./words.js";

/** @template Row @typedef {import("./dom.js").Column<Row>} Column */

/**
 * @typedef {{ id?: number, address: string, error?: string, role?: string, behind?: number, clients?: number, latency_ms?: number,
 *   disk_free_bytes?: number, version?: string, uptime_seconds?: number }} Member
 * @typedef {{ verdict: { level: string, text: string }, members: Member[] }} Overview
 * @typedef {{ time_ms: number, level: string, text: string }} Event
 * @typedef {{ requests: (number | null)[], latency_ms: (number | null)[], sessions: (number | null)[] }} Series
 * @typedef {{ step_seconds: number, end_ms: number, series: Series, events: Event[] }} History
 * @typedef {Record<string, any>} Row
 */

const EVERY_MS = 2000;

/** @type {Column<Member>[]} */
const MEMBERS = [
  ["Server", (member) => element("span", {}, element("strong", {}, member.id), ` ${member.address}`)],
  ["Role", (member) => element("span", { class: `role ${member.error ? "away" : member.role}` }, member.error ? "no answer" : member.role)],
  ["Lag", (member) => (member.behind ? `${number(member.behind)} txns` : member.error ? "" : "–")],
  ["Clients", (member) => number(member.clients)],
  ["Latency", (member) => milliseconds(member.latency_ms)],
  ["Disk free", (member) => bytes(member.disk_free_bytes)],
  ["Version", (member) => member.version],
  ["Uptime", (member) => duration(member.uptime_seconds)],
];

/** @type {[title: string, name: keyof Series, words: (value: number) => string][]} */
const CHARTS = [
  ["Requests per second", "requests", number],
  ["Mean latency", "latency_ms", milliseconds],
  ["Sessions", "sessions", number],
];

/** @param {Row} row */
const client = (row) => [row.user, row.address, row.session].filter(Boolean).join(" ");
/** @param {Row} row */
const path = (row) => element("a", { href: address(row.path) }, row.path);

/** @type {[title: string, name: string, columns: Column<Row>[]][]} */
const LISTS = [
  ["Busiest clients", "clients", [["Client", client], ["Requests/s", (row) => number(row.requests)], ["Latency", (row) => `${row.latency_ms} ms`]]],
  ["Busiest paths", "paths", [["Path", path], ["Requests/s", (row) => number(row.requests)], ["Data/s", (row) => bytes(row.bytes)]]],
  ["Slow requests", "slow", [["When", (row) => clock(row.time_ms)], ["Request", (row) => `${row.operation} ${row.path ?? ""}`],
    ["Took", (row) => `${number(row.ms)} ms`], ["Time spent", (row) => row.stage]]],
  ["Largest znodes", "largest", [["Path", path], ["Size", (row) => bytes(row.bytes)]]],
  ["Most children", "children", [["Path", path], ["Children", (row) => number(row.children)]]],
  ["Most watches", "watches", [["Client", client], ["Watches", (row) => number(row.count)]]],
  ["Most ephemerals", "ephemerals", [["Client", client], ["Ephemerals", (row) => number(row.count)]]],
  ["Most connections", "connections", [["Address", (row) => row.address], ["Connections", (row) => number(row.count)]]],
];

/**
 * Fills `main`, and keeps it up to date.
 * @param {HTMLElement} main
 * @returns {() => void} ends that
 */
export function ensemblePage(main) {
  const offline = part("offline");
  const [verdict, members, history, events, lists] = ["verdict", "members", "history", "events", "lists"].map((id) => element("section", { id }));
  main.replaceChildren(element("h1", { class: "hidden" }, "Ensemble"), verdict, members, history, events, lists);
  let isLeft = false;
  let lostAt = 0;
  const update = async () => {
    try {
      /** @type {[Overview, History, Record<string, Row[]>]} */
      const [overview, past, top] = await Promise.all([read("ensemble"), read("history"), read("top")]);
      if (isLeft) return;
      lostAt = 0;
      verdict.className = overview.verdict.level;
      replace(verdict, overview.verdict, () => [element("p", { role: "status" }, overview.verdict.text)]);
      replace(members, overview.members, () => [element("h2", {}, "Members"), table("Members", MEMBERS, overview.members)]);
      replace(history, past.series, () => [element("h2", {}, "The last hour"), charts(past)]);
      replace(events, past.events, () => [element("h2", {}, "Recent events"), eventList(past.events)]);
      replace(lists, top, () => [element("h2", {}, "Top clients and paths"), element("div", { class: "lists" }, ...topLists(top))]);
    } catch {
      if (isLeft) return;
      lostAt ||= Date.now();
      offline.textContent = `This server has not answered since ${clock(lostAt)}. The data shown is out of date. Retrying …`;
    }
    offline.hidden = !lostAt;
    main.classList.toggle("old", lostAt > 0);
    setTimeout(() => isLeft || update(), EVERY_MS);
  };
  update();
  return () => {
    isLeft = true;
    offline.hidden = true;
    main.classList.remove("old");
  };
}

/** @param {History} history */
function charts({ series, end_ms, step_seconds }) {
  const one = CHARTS.map(([title, name, words]) => chart(title, series[name], end_ms, step_seconds * 1000, words));
  return element("div", { class: "charts" }, ...one);
}

/** @param {Event[]} events */
function eventList(events) {
  if (!events.length) return element("p", { class: "quiet" }, "Nothing has happened since this server started.");
  const line = (/** @type {Event} */ event) =>
    element("li", { class: event.level }, element("time", { title: time(event.time_ms) }, clock(event.time_ms)), " ", event.text);
  return element("ol", { class: "events" }, ...events.map(line));
}

/** @param {Record<string, Row[]>} top */
function topLists(top) {
  const full = LISTS.filter(([, name]) => top[name]?.length);
  if (!full.length) return [element("p", { class: "quiet" }, "Log in to see clients and paths.")];
  return full.map(([title, name, columns]) => element("div", { class: "card" }, element("h3", {}, title), table(title, columns, top[name])));
}

/** @type {WeakMap<HTMLElement, string>} */
const shown = new WeakMap();

/**
 * Leaves a section alone if nothing has changed: selections and the focus stay.
 * @param {HTMLElement} section
 * @param {unknown} value
 * @param {() => Node[]} make
 */
function replace(section, value, make) {
  const text = JSON.stringify(value);
  if (shown.get(section) === text) return;
  shown.set(section, text);
  section.replaceChildren(...make());
}
