// Formats numbers and times. An unknown value becomes an empty string.

const BYTES = ["B", "kB", "MB", "GB", "TB"];

/** @param {number | null | undefined} count */
export function bytes(count) {
  if (count == null) return "";
  let power = 0;
  while (count >= 1000 && power < BYTES.length - 1) {
    count /= 1000;
    power += 1;
  }
  return `${count.toFixed(power && count < 10 ? 1 : 0)} ${BYTES[power]}`;
}

/** @param {number | null | undefined} value */
export const percent = (value) => (value == null ? "" : `${Math.round(value)}%`);

/** In the units of settings and options, which are powers of 1024. @param {number} count */
export function size(count) {
  let power = [4, 3, 2, 1].find((power) => count >= 1024 ** power) ?? 0;
  // 1500M is not rounded to 1.46G.
  if (power > 1 && (count * 100) % 1024 ** power && count % 1024 ** (power - 1) === 0) power -= 1;
  return `${Number((count / 1024 ** power).toFixed(2))}${[" B", "K", "M", "G", "T"][power]}`;
}

/** @param {number | null | undefined} count */
export const number = (count) => (count == null ? "" : Math.round(count).toLocaleString("en"));

/** @param {number | null | undefined} ms */
export const milliseconds = (ms) => (ms == null ? "" : `${ms >= 100 ? number(ms) : Number(ms.toFixed(ms < 1 ? 2 : 1))} ms`);

/** @param {number | null | undefined} count */
export const rate = (count) => (count != null && count < 10 ? String(Number(count.toFixed(1))) : number(count));

/** @param {number} count @param {string} noun */
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number | null | undefined} seconds */
export function duration(seconds) {
  if (seconds == null) return "";
  const [days, hours, minutes] = [Math.floor(seconds / 86400), Math.floor(seconds / 3600) % 24, Math.floor(seconds / 60) % 60];
  if (days) return `${days} d ${hours} h`;
  if (hours) return `${hours} h ${minutes} min`;
  return minutes ? `${minutes} min` : `${Math.floor(seconds)} s`;
}

/** @param {number} ms since 1970 */
export const time = (ms) => new Date(ms).toLocaleString([], { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });

const CLOCK = new Intl.DateTimeFormat([], { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat([], { dateStyle: "full" });

/** @param {number} ms since 1970 */
export const clock = (ms) => CLOCK.format(ms);

/** @param {number} ms since 1970 */
export const day = (ms) => DAY.format(ms);

/**
 * A text of the server as a sentence.
 * @param {string} text
 */
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]* )(?!kd )/, (letter) => letter.toUpperCase()) + (/[.:?]$/.test(text) ? "" : ".");
