// Talks to the server that this page came from.

/** @typedef {{ user: string | null, token: string | null, may_read: boolean, may_write: boolean }} Access */

/**
 * Changes need this token, which other sites cannot read. It lives as long as the page.
 * @type {string | null}
 */
let token = null;

/** @param {string} method @param {string} path @param {object} [body] */
async function call(method, path, body) {
  /** @type {Record<string, string>} */
  const headers = { Accept: "application/json" };
  if (body) headers["Content-Type"] = "application/json";
  if (token) headers["X-Console-Token"] = token;
  const response = await fetch(`console/${path}`, { method, headers, body: body && JSON.stringify(body) });
  const answer = await response.json().catch(() => ({}));
  if (!response.ok) throw new Error(answer.error || `The server returned HTTP status ${response.status}.`);
  return answer;
}

/** @param {string} path @param {Record<string, string>} parameters */
export const read = (path, parameters = {}) => call("GET", `${path}?${new URLSearchParams(parameters)}`);

/** @param {string} path @param {object} body */
export const change = (path, body) => call("POST", path, body);

/**
 * Who is logged in, and what the console may do.
 * @returns {Promise<Access>}
 */
export async function session() {
  const answer = await call("GET", "session");
  token = answer.token;
  return answer;
}
