// The busiest clients and paths, and other lists of `zkd top`, for one member or for all.
import { read } from "./api.js";
import { card, element, heading, notice, quiet, render, table } from "./dom.js";
import { Feed, greyIfStale } from "./feed.js";
import { sessionLink, znodeLink } from "./links.js";
import { memberLink, nameOf } from "./overview.js";
import { bytes, clock, milliseconds, number, sentence } from "./words.js";

/** @typedef {Record<string, any>} Row */
/** @typedef {import("./dom.js").Column<Row>} Column */
/** @typedef {{ members: { id: number | null, error: string | null, report: Record<string, Row[]> | null }[], ensemble?: Record<string, Row[]> }} Tops */

const ROWS_MAX = 8;

/** @param {Row} row */
const client = (row) => element("span", {}, row.session && sessionLink(row.session),
  element("small", {}, row.address, row.user && element("bdi", {}, ` ${row.user}`)));

/** @type {Column} */
const CLIENT = ["Client", client];
/** @type {Column} */
const PATH = ["Path", (row) => znodeLink(row.path)];
/** @type {Column} */
const MEMBER = ["Member", (row) => memberLink(row.member)];
/** @param {string} title @param {string} field @returns {Column} */
const figure = (title, field, words = number) => [title, (row) => words(row[field]), "figure"];

/** @type {Record<string, [title: string, sortedBy: string, columns: Column[]]>} */
const LISTS = {
  clients: ["Busiest clients", "requests", [CLIENT, figure("Requests/s", "requests"), figure("Latency", "latency_ms", milliseconds)]],
  paths: ["Busiest paths", "requests", [PATH, figure("Requests/s", "requests"), figure("Data/s", "bytes", bytes)]],
  slow: ["Slow requests", "time_ms", [["When", (row) => clock(row.time_ms), "whole"],
    ["Request", (row) => element("span", {}, `${row.operation} `, row.path && znodeLink(row.path), element("small", {}, row.stage))],
    figure("Took", "ms", milliseconds)]],
  watches: ["Most watches", "count", [CLIENT, figure("Watches", "count")]],
  ephemerals: ["Most ephemerals", "count", [CLIENT, figure("Ephemerals", "count")]],
  connections: ["Most connections", "count", [["Address", (row) => row.address], figure("Connections", "count")]],
  largest: ["Largest znodes", "bytes", [PATH, figure("Size", "bytes", bytes)]],
  children: ["Most children", "children", [PATH, figure("Children", "children")]],
};

/**
 * A section with the lists of the member `only`, or with the busiest clients and paths of all members.
 * @param {import("./main.js").Visit} visit
 * @param {number | null} [only]
 */
export function topLists({ access, logIn }, only) {
  const section = element("section", { id: "lists" });
  /** @type {Feed<Tops>} */
  const feed = new Feed(() => read("top", { members: "all" }), 3000);
  function content() {
    if (!access.user) return [quiet(element("button", { class: "link", onclick: logIn }, "Log in"), " to see clients and paths.")];
    if (!feed.value) return [quiet(feed.error || "Loading …")];
    const answers = feed.value.members.filter(({ id }) => only === undefined || id === only);
    const lists = only === undefined ? feed.value.ensemble : answers[0]?.report;
    const cards = (only === undefined ? ["clients", "paths"] : Object.keys(LISTS)).map((name) => {
      const [title, sortedBy, [first, ...others]] = LISTS[name];
      const most = (lists?.[name] ?? []).filter((row) => row[sortedBy] > 0).slice(0, ROWS_MAX);
      return most.length > 0 && card(title, table(title, [first, ...(answers.length > 1 && "member" in most[0] ? [MEMBER] : []), ...others], most));
    });
    const missing = answers.map(({ id, error }) => error && notice("warn", `The lists of ${nameOf(id)} are missing. ${sentence(error)}`));
    const isIdle = !cards.some(Boolean) && answers.some(({ report }) => report);
    return [...missing, isIdle ? quiet("No client is sending requests.") : element("div", { class: "lists" }, ...cards)];
  }
  function draw() {
    render(section, heading("Clients and paths"), ...content());
    greyIfStale(section, feed);
  }
  return { section, draw, feeds: access.user ? [feed] : [] };
}
