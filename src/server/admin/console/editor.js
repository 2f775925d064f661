// The fields for the data of a znode: its text, or a file that replaces it. Bytes that the user has not edited stay as they are.
import { encode, textOf } from "./contents.js";
import { element, labelled, quiet } from "./dom.js";
import { number } from "./words.js";

/**
 * A text area has only line feeds, so it can edit a text only if all its lines end alike.
 * @param {Uint8Array} data
 * @returns {{ text: string, lineEnd: string } | string} The text, or why it cannot be edited.
 */
function editable(data) {
  const text = textOf(data);
  if (text === null) return "The data are not text.";
  const lineEnds = [...new Set(text.match(/\r\n|\r|\n/g))];
  return lineEnds.length > 1 ? "The data have line ends of several kinds." : { text, lineEnd: lineEnds[0] ?? "\n" };
}

/** @param {Uint8Array} data @param {number} bytesMax */
export function editor(data, bytesMax) {
  const original = editable(data);
  const isText = typeof original !== "string";
  const area = element("textarea", { rows: "12", spellcheck: "false" });
  area.value = isText ? original.text : "";
  const upload = element("input", { type: "file", required: !isText });
  upload.onchange = () => (area.disabled = Boolean(upload.files?.length));
  const fields = isText
    ? [labelled("Data", area), labelled("Or upload a file", upload)]
    : [quiet(`${original} Download them, change the file, and upload it here.`), labelled("Upload a file", upload)];

  /** What the user has entered, as the server takes it. */
  async function encoded() {
    const blob = upload.files?.[0] ?? new Blob([isText ? area.value.replaceAll("\n", original.lineEnd) : ""]);
    // A browser that is still sending a long request would not see the server's refusal.
    if (blob.size > bytesMax) throw new Error(`The data are too long: this server accepts at most ${number(bytesMax)} bytes (jute.maxbuffer).`);
    return encode(new Uint8Array(await blob.arrayBuffer()));
  }
  return { fields, encoded };
}
