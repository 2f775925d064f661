// The data of a znode as JSON, as text, in hexadecimal and as a file.
import { button, element, notice, render } from "./dom.js";
import { nameIn } from "./tree.js";
import { bytes, number } from "./words.js";

/** More of a znode is not shown in hexadecimal. */
const HEX_BYTES_MAX = 65536;
/** Deeper levels of JSON are not indented further. */
const INDENTS_MAX = 40;
/** In valid JSON: a string, an empty object or array, a punctuation mark, or a number or word. */
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;
/** How long a browser may take to begin a download, ms. */
const DOWNLOAD_MS = 60_000;

/** @param {string} base64 */
export const decode = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/** @param {Uint8Array} data */
export const encode = (data) => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));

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

/** @param {import("./data.js").Znode} znode */
export function dataCard(znode) {
  if (znode.data === null) return notice("info", "You do not have permission to read the data.");
  const data = decode(znode.data);
  const text = textOf(data);
  /** @type {[name: string, make: () => string][]} */
  const forms = [["Hex", () => hex(data)]];
  if (text !== null) forms.unshift(["Text", () => text]);
  if (text !== null && isJson(text)) forms.unshift(["JSON", () => indented(text)]);
  const view = element("div");
  const buttons = forms.map(([name, make]) => element("button", { onclick: () => choose(name, make) }, name));
  const choose = (/** @type {string} */ name, /** @type {() => string} */ make) => {
    render(view, element("pre", { class: name === "Hex" && "hex", tabindex: "0", "aria-label": "Data" }, make()));
    for (const one of buttons) one.setAttribute("aria-pressed", String(one.textContent === name));
  };
  choose(...forms[0]);
  const size = element("span", { class: "quiet" }, data.length ? bytes(data.length) : "none");
  const tools = [button("Download", () => download(data, nameIn(znode.path)), "link"), element("div", { class: "choice" }, ...buttons)];
  const head = element("div", { class: "heading" }, element("h3", {}, "Data"), size, ...(data.length ? tools : []));
  return element("div", { class: "card" }, head, data.length > 0 && view);
}

/** @param {Uint8Array<ArrayBuffer>} data @param {string} name */
function download(data, name) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  element("a", { href, download: name || "root" }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}

/** Whether this is an object or an array in JSON. @param {string} text */
function isJson(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

/**
 * Changes only the space between tokens. Parsing would round numbers, decode escapes, and reorder or merge keys.
 * @param {string} json
 */
function indented(json) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENTS_MAX))}`;
  const spaced = (/** @type {string} */ token) => {
    if (token === "{" || token === "[") {
      depth += 1;
      return token + newLine();
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return newLine() + token;
    }
    if (token === ",") return token + newLine();
    return token === ":" ? ": " : token;
  };
  return (json.match(JSON_TOKEN) ?? []).map(spaced).join("");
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
