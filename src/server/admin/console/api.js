// Talks to the server that this page came from. Every request has a timeout.

/** @typedef {import("./types").Access} Access */

/** @typedef {{ member: number | null, parameters: Record<string, string> }} Call A request to one member's admin server. */
/**
 * One line of a member's response. Its last one has `result` or `error`. A line with `merged` is about all members.
 * @typedef {{ member: number | null, progress?: string, item?: any, result?: any, message?: string, error?: string, merged?: any }} Line
 */

const READ_MS = 6000;
const CHANGE_MS = 15_000;
/** The server sends several lines a second while an action runs. */
const SILENCE_MS = 8000;

/** @type {Access} */
export const NOBODY = { user: null, token: null, member: null, may_read: false, may_write: false, may_operate: false, is_writable: false,
  read_refusal: null, operate_refusal: null, data_bytes_max: 0 };

/**
 * Changes need this token, which other sites cannot read. It lives as long as the page.
 * @type {string | null}
 */
let token = null;

/** The server has answered, with an error. */
export class Refusal extends Error {
  /** @param {string} text @param {number} status */
  constructor(text, status) {
    super(text);
    this.status = status;
  }
}

/** Whether a change was refused because the znode is no longer what the page has shown. @param {unknown} error */
export const isOutdated = (error) => error instanceof Refusal && error.status === 412;

/** @param {string} path @param {object | undefined} body @param {AbortSignal} signal */
async function send(path, body, signal) {
  /** @type {Record<string, string>} */
  const headers = { Accept: "application/json" };
  if (body) headers["Content-Type"] = "application/json";
  if (token) headers["X-Console-Token"] = token;
  const response = await fetch(`console/${path}`, { method: body ? "POST" : "GET", headers, body: body && JSON.stringify(body), signal });
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event("loggedout"));
  const { error } = await response.json().catch(() => ({}));
  throw new Refusal(error || `The server returned HTTP status ${response.status}.`, response.status);
}

/** @param {string} path @param {object | undefined} body @param {number} ms */
async function call(path, body, ms) {
  const signal = AbortSignal.timeout(ms);
  try {
    return await (await send(path, body, signal)).json();
  } catch (error) {
    if (error instanceof Refusal) throw error;
    const what = signal.aborted ? `The server did not answer within ${ms / 1000} s.` : "The server cannot be reached.";
    throw new Error(body && path !== "login" ? `${what} The change may or may not have been made.` : what);
  }
}

/** @param {string} path @param {Record<string, string>} parameters */
export const read = (path, parameters = {}, ms = READ_MS) => call(`${path}?${new URLSearchParams(parameters)}`, undefined, ms);

/** @param {string} path @param {object} body */
export const change = (path, body, ms = CHANGE_MS) => call(path, body, ms);

/**
 * Who is logged in, and what the console may do.
 * @returns {Promise<Access>}
 */
export async function session() {
  const answer = await read("session");
  token = answer.token;
  return answer;
}

/**
 * Calls a route on several members at once, and passes on their lines as they come.
 * @param {string} route
 * @param {Call[]} calls
 * @param {(line: Line) => void} onLine
 * @param {AbortSignal} [stop]
 */
export async function act(route, calls, onLine, stop) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE_MS);
  let running = calls.length;
  let isMerged = false;
  let isWhole = false;
  try {
    const response = await send("act", { route, calls }, AbortSignal.any([silence.signal, ...(stop ? [stop] : [])]));
    const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_MS);
      const texts = (rest + piece.value).split("\n");
      rest = texts.pop() ?? "";
      for (const line of texts.map((text) => JSON.parse(text)).filter((line) => "member" in line || "merged" in line)) {
        if ("result" in line || "error" in line) running -= 1;
        isMerged ||= "merged" in line;
        onLine(line);
      }
    }
    isWhole = true;
  } catch (error) {
    if (error instanceof Refusal) throw error;
  } finally {
    clearTimeout(timer);
  }
  // A rebalance calls a member any number of times, and ends with a merged line.
  const isComplete = isMerged || (isWhole && running <= 0);
  if (!isComplete && !stop?.aborted) throw new Error("The connection to this server was lost before the result came.");
}

/**
 * Like `act`, but returns only the last line of each member, and the merged one.
 * @param {string} route
 * @param {Call[]} calls
 */
export async function gather(route, calls) {
  /** @type {Line[]} */
  const lines = [];
  const limit = AbortSignal.timeout(CHANGE_MS);
  await act(route, calls, (line) => !("progress" in line || "item" in line) && lines.push(line), limit);
  const late = calls.filter(({ member }) => lines.every((line) => line.member !== member));
  return lines.concat(late.map(({ member }) => ({ member, error: `No answer within ${CHANGE_MS / 1000} s.` })));
}
