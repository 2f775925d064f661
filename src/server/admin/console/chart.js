// Line charts of the recent past, with a line for each member and the values under the pointer.
import { element, heading, render, visible } from "./dom.js";
import { greyIfStale, redraw } from "./feed.js";
import { HOUR_MS, history } from "./history.js";
import { colourOf, nameOf, swatch } from "./overview.js";
import uPlot from "./vendor/uplot/uPlot.esm.js";
import { bytes, clock, milliseconds, number, percent, rate } from "./words.js";

/** @typedef {import("./history.js").Figure} Figure */
/** @typedef {import("./history.js").Past} Past */

const HEIGHT = 170;
/** Steps of an axis for counts, which have no fractions. */
const WHOLE_STEPS = Array.from({ length: 13 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 });
const DARK = matchMedia("(prefers-color-scheme: dark)");

/** @type {Record<Figure, [title: string, words: (value: number) => string]>} */
const FIGURES = {
  requests: ["Requests per second", rate],
  latency_ms: ["Mean latency", milliseconds],
  flush_ms: ["Mean time of a log flush", milliseconds],
  event_loop_percent: ["Event loop busy", percent],
  clients: ["Client connections", number],
  outstanding: ["Outstanding requests", number],
  sessions: ["Sessions", number],
  watches: ["Watches", number],
  znodes: ["Znodes", number],
  data_bytes: ["Size of the data", bytes],
};

/** @type {[text: string, ms: number][]} */
const RANGES = [["5 min", HOUR_MS / 12], ["15 min", HOUR_MS / 4], ["1 hour", HOUR_MS]];
/** The range that the user has chosen; 0 until then. */
let chosenMs = 0;

/** @param {string} name */
const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);

/**
 * A section with charts. `draw` updates it.
 * @param {Figure[]} figures
 * @param {(past: Past) => boolean} isShown
 * @param {AbortSignal} left
 */
export function charts(figures, isShown, left) {
  const head = element("div");
  const all = figures.map((figure) => chart(figure, left));
  const section = element("section", { id: "charts" }, head, element("div", { class: "charts" }, ...all.map(({ box }) => box)));
  let drawn = "";
  function draw() {
    const shown = history.value?.members.filter(isShown) ?? [];
    const rangeMs = chosenMs || fittingRange(shown);
    const legend = shown.map(({ id, error }) => element("span", { title: error && visible(error) }, swatch(id), nameOf(id), error && " (no data)"));
    const choose = (/** @type {number} */ ms) => () => {
      chosenMs = ms;
      redraw();
    };
    const ranges = RANGES.map(([text, ms]) => element("button", { "aria-pressed": String(ms === rangeMs), onclick: choose(ms) }, text));
    render(head, heading("Charts", element("div", { class: "legend" }, ...legend), element("div", { class: "choice" }, ...ranges)));
    greyIfStale(section, history);
    const state = [history.atMs, rangeMs, DARK.matches].join();
    if (!history.value || state === drawn) return;
    drawn = state;
    for (const one of all) one.show(shown, history.value, rangeMs);
  }
  return { section, draw };
}

/**
 * The shortest range that has all samples.
 * @param {Past[]} shown
 */
function fittingRange(shown) {
  const knownMs = (history.value?.nowMs ?? 0) - Math.min(...shown.flatMap((past) => [...past.samples.keys()]));
  return RANGES.find(([, ms]) => ms >= knownMs)?.[1] ?? HOUR_MS;
}

/** @param {Figure} figure @param {AbortSignal} left */
function chart(figure, left) {
  const [title, words] = FIGURES[figure];
  const area = element("div", { class: "plot", role: "img" });
  const tip = element("div", { class: "tip", hidden: true });
  const box = element("figure", { class: "card" }, element("figcaption", {}, title), area);
  /** @type {uPlot | undefined} */
  let plot;
  let madeFor = "";
  const resizing = new ResizeObserver(() => plot?.setSize({ width: area.clientWidth, height: HEIGHT }));
  resizing.observe(area);
  left.addEventListener("abort", () => {
    resizing.disconnect();
    plot?.destroy();
  });

  /** @param {Past[]} shown @param {import("./history.js").History} now @param {number} rangeMs */
  function show(shown, { nowMs, stepMs }, rangeMs) {
    /** @type {number[]} */
    const times = [];
    // The last step is left out while its sample may still be on the way: that would look like a gap.
    for (let ms = Math.ceil((nowMs - rangeMs) / stepMs) * stepMs; ms < nowMs - stepMs / 2; ms += stepMs) times.push(ms);
    const lines = shown.map((past) => [...times.map((ms) => past.samples.get(ms)?.[figure] ?? null), past.current[figure] ?? null]);
    /** @type {uPlot.AlignedData} */
    const data = [[...times, nowMs], ...lines];
    const ids = shown.map((past) => past.id);
    const latest = shown.map(({ id, current: { [figure]: value } }) => `${nameOf(id)} ${value == null ? "no data" : words(value)}`);
    area.setAttribute("aria-label", `${title}: ${latest.join(", ")}`);
    if (plot && madeFor === [ids, DARK.matches].join()) return plot.setData(data);
    madeFor = [ids, DARK.matches].join();
    plot?.destroy();
    plot = new uPlot({ width: area.clientWidth, height: HEIGHT, ...options(ids, words, tip) }, data, area);
    plot.over.append(tip);
  }
  return { box, show };
}

/**
 * @param {(number | null)[]} ids
 * @param {(value: number) => string} words
 * @param {HTMLElement} tip
 * @returns {Omit<uPlot.Options, "width" | "height">}
 */
function options(ids, words, tip) {
  const axis = { stroke: colour("quiet"), font: `11px ${colour("font")}`, ticks: { show: false }, grid: { stroke: colour("grid"), width: 1 } };
  const label = words === number || words === rate ? SHORT.format : words;
  const line = (/** @type {number | null} */ id) => {
    const stroke = colour(`colour-${colourOf(id)}`);
    return { stroke, width: 1.75, points: { show: false, size: 4, fill: stroke, filter: isolatedPoints } };
  };
  return {
    ms: 1,
    padding: [10, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "charts" }, points: { size: 7 } },
    scales: { y: { range: (_, __, most) => [0, (words === number ? Math.max(most * 1.15, 2) : most * 1.15) || 1] } },
    axes: [
      { ...axis, size: 26, space: 70, incrs: [1, 2, 5, 10, 15, 30].map((minutes) => minutes * 60_000),
        values: (_, times) => times.map((ms) => clock(ms).slice(0, 5)) },
      { ...axis, size: 58, space: 32, ...(words === number || words === bytes ? { incrs: WHOLE_STEPS } : {}),
        values: (_, values) => values.map((value) => label(value)) },
    ],
    series: [{}, ...ids.map(line)],
    hooks: { setCursor: [(plot) => showValues(plot, ids, words, tip)] },
  };
}

/**
 * A value between two gaps is no line, so it gets a dot.
 * @param {uPlot} plot
 * @param {number} series
 */
function isolatedPoints(plot, series) {
  const values = [...plot.data[series]];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

/** @param {uPlot} plot @param {(number | null)[]} ids @param {(value: number) => string} words @param {HTMLElement} tip */
function showValues(plot, ids, words, tip) {
  const { idx: at, left = 0 } = plot.cursor;
  tip.hidden = at == null || !plot.over.matches(":hover");
  if (at == null || tip.hidden) return;
  const row = (/** @type {number | null} */ id, /** @type {number} */ series) => {
    const value = plot.data[series + 1][at];
    return element("div", {}, swatch(id), nameOf(id), element("strong", {}, value == null ? "no data" : words(value)));
  };
  render(tip, element("time", {}, clock(plot.data[0][at])), ...ids.map(row));
  tip.style.left = `${left > plot.over.clientWidth / 2 ? left - tip.offsetWidth - 12 : left + 12}px`;
}
