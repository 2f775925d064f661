// A line chart over time. It shows the value under the pointer; for screen readers, the label gives the latest and the highest
// value.
import { drawing, element } from "./dom.js";
import { clock } from "./words.js";

const [WIDTH, HEIGHT] = [300, 80];

/**
 * @param {string} title
 * @param {(number | null)[]} values the newest last
 * @param {number} endMs the time of the last value
 * @param {number} stepMs the time between two values
 * @param {(value: number) => string} words
 */
export function chart(title, values, endMs, stepMs, words) {
  const known = values.filter((value) => value !== null);
  const most = Math.max(...known, 0);
  const last = known.length ? words(known[known.length - 1]) : "no data";
  const x = (/** @type {number} */ index) => ((index / Math.max(values.length - 1, 1)) * WIDTH).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT - 2 - (most ? (value / most) * (HEIGHT - 8) : 0)).toFixed(1);
  let line = "";
  values.forEach((value, index) => {
    if (value !== null) line += `${index && values[index - 1] !== null ? "L" : "M"}${x(index)} ${y(value)}`;
  });
  const pointer = drawing("line", { class: "pointer", y1: 0, y2: HEIGHT, visibility: "hidden" });
  const label = `${title}: latest ${last}, maximum ${words(most)}`;
  const picture = drawing("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": label },
    drawing("path", { class: "line", d: line }), pointer);
  const shown = element("span", { class: "value" }, last);
  const showLast = () => {
    shown.textContent = last;
    pointer.setAttribute("visibility", "hidden");
  };
  picture.addEventListener("pointermove", (event) => {
    const box = picture.getBoundingClientRect();
    const index = Math.round(((/** @type {PointerEvent} */ (event).clientX - box.left) / box.width) * (values.length - 1));
    const value = values[index];
    if (value == null) return showLast();
    for (const end of ["x1", "x2"]) pointer.setAttribute(end, x(index));
    pointer.setAttribute("visibility", "visible");
    shown.textContent = `${words(value)} at ${clock(endMs - (values.length - 1 - index) * stepMs)}`;
  });
  picture.addEventListener("pointerleave", showLast);
  return element("figure", { class: "card" }, element("figcaption", {}, element("span", {}, title), shown), picture,
    element("p", { class: "quiet most" }, `maximum ${words(most)}`));
}
