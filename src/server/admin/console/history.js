// The last hour and the events of all members. A server forgets them when it restarts, so the page keeps what it has seen.
import { read } from "./api.js";
import { Feed } from "./feed.js";

/**
 * @typedef {"requests" | "latency_ms" | "flush_ms" | "event_loop_percent" | "clients" | "outstanding" | "sessions" | "watches" | "znodes" | "data_bytes"} Figure
 * @typedef {Partial<Record<Figure, number | null>>} Figures
 * @typedef {import("./types").RecentEvent} ServerEvent
 * @typedef {{ step_seconds: number, end_ms: number, series: Record<Figure, (number | null)[]>, current: Figures, events: ServerEvent[] }} Report
 * @typedef {{ id: number | null, error: string | null, report: Report | null }} Answer
 * @typedef {{ id: number | null, error: string | null, current: Figures, samples: Map<number, Figures>, events: ServerEvent[] }} Past
 * @typedef {{ age_ms: number, nowMs: number, stepMs: number, members: Past[] }} History
 */

export const HOUR_MS = 3_600_000;

/** @type {Feed<History>} */
export const history = new Feed(load, 3000);

/** @returns {Promise<History>} */
async function load() {
  /** @type {{ age_ms: number, now_ms: number, members: Answer[] }} */
  const { age_ms, now_ms, members } = await read("history", { members: "all" });
  const stepMs = (members.find(({ report }) => report)?.report?.step_seconds ?? 10) * 1000;
  return { age_ms, nowMs: now_ms - age_ms, stepMs, members: members.map((answer) => merge(answer, now_ms)) };
}

/** @param {Answer} answer @param {number} nowMs @returns {Past} */
function merge({ id, error, report }, nowMs) {
  const { samples, events } = pastOf(id) ?? { samples: new Map(), events: [] };
  for (const ms of samples.keys()) if (ms < nowMs - HOUR_MS) samples.delete(ms);
  if (!report) return { id, error, current: {}, samples, events };
  for (const [figure, values] of Object.entries(report.series)) {
    values.forEach((value, at) => {
      const ms = report.end_ms - (values.length - 1 - at) * report.step_seconds * 1000;
      if (value !== null) samples.set(ms, Object.assign(samples.get(ms) ?? {}, { [figure]: value }));
    });
  }
  const beganMs = Math.min(...report.events.map((event) => event.first_ms));
  const older = events.filter((event) => event.time_ms < beganMs).slice(0, 200);
  return { id, error, current: report.current, samples, events: [...report.events, ...older] };
}

/** @param {number | null} id @returns {Past | undefined} */
export const pastOf = (id) => history.value?.members.find((past) => past.id === id);
