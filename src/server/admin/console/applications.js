// Each application's sessions, data and requests against its limits.
import { gather } from "./api.js";
import { element, notice, prose, quiet, render, table } from "./dom.js";
import { Feed, greyIfStale } from "./feed.js";
import { lockedPage } from "./locked.js";
import { memberIds, nameOf } from "./overview.js";
import { number, sentence, size } from "./words.js";

/** @typedef {import("./types").ListedApp} Application */

/** @param {(count: number) => string} show @param {number} used @param {number | null} max */
const usage = (show, used, max, isPartial = false) => `${isPartial ? "over " : ""}${show(used)}${max == null ? "" : ` of ${show(max)}`}`;

/** @param {(string | HTMLElement)[]} texts */
const lines = (texts) => element("div", {}, ...texts.map((text) => element("div", {}, text)));

/** @param {string} text @param {string | null} note */
const noted = (text, note) => element("span", {}, text, element("small", {}, note));

/** @type {Record<string, string>} */
const BADGES = { enforce: "good", report: "warn", removed: "bad" };

/** @param {string} path @param {boolean} isFull */
const markedPath = (path, isFull) => element("span", {}, path, isFull && " ", isFull && element("span", { class: "badge bad" }, "quota full"));

/** @type {import("./dom.js").Column<Application>[]} */
const COLUMNS = [
  ["Application", (app) => noted(app.name, app.identity)],
  ["Mode", (app) => element("span", { class: `badge ${BADGES[app.mode] ?? "plain"}` }, app.mode)],
  ["Paths", (app) => lines([
    ...app.subtrees.map(({ path }) => markedPath(path, app.full_paths.includes(path))),
    ...app.read_paths.map((path) => `${path} (read-only)`),
  ]), "long"],
  ["Znodes", (app) => lines(app.subtrees.map((tree) => usage(number, tree.znodes, tree.max_znodes, tree.is_partial))), "figure"],
  ["Data", (app) => lines(app.subtrees.map((tree) => usage(size, tree.bytes, tree.max_bytes, tree.is_partial))), "figure"],
  ["Sessions", (app) => number(app.sessions), "figure"],
  ["Requests/s", (app) => usage(number, app.requests_per_second, app.max_rate), "figure"],
  ["Violations", (app) => noted(number(app.violations), app.recent_violation), "titled long"],
];

async function load() {
  const results = await gather("app_list", (await memberIds()).map((member) => ({ member, parameters: {} })));
  /** @type {Application[]} */
  const all = results.find((line) => line.merged)?.merged.applications ?? [];
  return { all, problems: results.flatMap(({ member, error }) => (error ? [`The figures of ${nameOf(member)} are missing. ${sentence(error)}`] : [])) };
}

/** @type {import("./main.js").PageMaker} */
export function applicationsPage(visit) {
  if (!visit.access.may_operate) return lockedPage("Applications", visit, "Log in to see the applications.", visit.access.operate_refusal);
  const [feed, list] = [new Feed(load, 5000), element("section", { id: "applications" })];
  function draw() {
    const { all = [], problems = [] } = feed.value ?? {};
    const hint = all.length ? "Requests are those of the busiest member." : "There are no applications. Add one with `zkd app add`.";
    render(list, feed.error && notice("error", feed.error), ...problems.map((text) => notice("warn", text)),
      all.length > 0 && element("div", { class: "card flush stacked" }, table("Applications", COLUMNS, all)),
      !feed.error && quiet(...prose(feed.value ? hint : "Loading …")));
    greyIfStale(list, feed);
  }
  return { title: "Applications", parts: [list], feeds: [feed], draw };
}
