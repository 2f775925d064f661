// The data of a znode as JSON, as text and in hexadecimal.
import { element, render } from "./dom.js";
import { bytes, number } from "./words.js";

/** More of a znode is not shown in hexadecimal. */
const HEX_BYTES_MAX = 65536;

/** @param {string} base64 */
export const decode = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/**
 * The data as the server takes them. A form sends line ends as CR LF.
 * @param {string} text
 */
export function encode(text) {
  const data = new TextEncoder().encode(text.replaceAll("\r\n", "\n"));
  return btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * The text, if these bytes are one.
 * @param {Uint8Array} data
 */
export function textOf(data) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    return null;
  }
}

/** @param {Uint8Array} data */
export function contents(data) {
  const text = textOf(data);
  /** @type {[name: string, make: () => string][]} */
  const forms = [["Hex", () => hex(data)]];
  if (text !== null) forms.unshift(["Text", () => text]);
  const json = text?.trim().match(/^[[{]/) ? pretty(text) : null;
  if (json !== null) forms.unshift(["JSON", () => json]);
  const view = element("div");
  const buttons = forms.map(([name, make]) => element("button", { onclick: () => choose(name, make) }, name));
  const choose = (/** @type {string} */ name, /** @type {() => string} */ make) => {
    render(view, element("pre", { class: name === "Hex" && "hex", tabindex: "0", "aria-label": "Data" }, make()));
    for (const button of buttons) button.setAttribute("aria-pressed", String(button.textContent === name));
  };
  choose(...forms[0]);
  const size = element("span", { class: "quiet" }, data.length ? bytes(data.length) : "none");
  const head = element("div", { class: "heading" }, element("h3", {}, "Data"), size, data.length > 0 && element("div", { class: "choice" }, ...buttons));
  return element("div", { class: "card" }, head, data.length > 0 && view);
}

/** @param {string} text */
function pretty(text) {
  try {
    // Large numbers, such as session ids, would be rounded.
    return /\d{16}/.test(text) ? null : JSON.stringify(JSON.parse(text), null, 2);
  } catch {
    return null;
  }
}

/** @param {Uint8Array} data */
function hex(data) {
  const lines = [];
  for (let at = 0; at < Math.min(data.length, HEX_BYTES_MAX); at += 16) {
    const part = [...data.slice(at, at + 16)];
    const codes = part.map((byte) => byte.toString(16).padStart(2, "0")).join(" ").padEnd(47);
    const text = part.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${codes}  ${text}`);
  }
  if (data.length > HEX_BYTES_MAX) lines.push(`… and ${number(data.length - HEX_BYTES_MAX)} more bytes`);
  return lines.join("\n");
}
