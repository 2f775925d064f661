// Selects the page from the URL, keeps its data up to date, and draws what is around it: links, the verdict, the age of the data,
// and who is logged in.
import { accessPage } from "./access.js";
import { NOBODY, change, session } from "./api.js";
import { applicationsPage } from "./applications.js";
import { dataPage } from "./data.js";
import { ask, dismiss, tell } from "./dialog.js";
import { button, element, labelled, message, part, prose, quiet, render, visible } from "./dom.js";
import { ensemblePage } from "./ensemble.js";
import { eventsPage } from "./events.js";
import { Feed } from "./feed.js";
import { memberAddress } from "./links.js";
import { memberPage } from "./member.js";
import { members, nameOf, overview, stateOf, swatch, verdict } from "./overview.js";
import { sessionPage } from "./session.js";
import { sessionsPage } from "./sessions.js";
import { tracePage } from "./trace.js";
import { clock, duration } from "./words.js";

/**
 * @typedef {object} Visit What a page is opened with.
 * @property {string} rest The path of the URL after the page's name.
 * @property {URLSearchParams} parameters
 * @property {import("./api.js").Access} access
 * @property {() => void} logIn
 * @property {AbortSignal} left Aborted when the user leaves the page.
 *
 * @typedef {object} Page
 * @property {string} title
 * @property {Node[]} parts
 * @property {Feed<unknown>[]} feeds They are polled while the page is open.
 * @property {() => void} draw Called when a feed has news, and every second.
 * @property {(rest: string) => void} [move] Shows another path without leaving the page.
 *
 * @typedef {(visit: Visit) => Page} PageMaker
 */

/** @type {Map<string, [make: PageMaker, link: string]>} */
const PAGES = new Map([
  ["", [ensemblePage, "Ensemble"]],
  ["events", [eventsPage, "Events"]],
  ["sessions", [sessionsPage, "Sessions"]],
  ["applications", [applicationsPage, "Applications"]],
  ["access", [accessPage, "Access"]],
  ["data", [dataPage, "Data"]],
  ["trace", [tracePage, "Trace"]],
  ["member", [memberPage, ""]],
  ["session", [sessionPage, ""]],
]);

const main = part("main");
/** Rights change when a login expires, the server restarts, or the configuration changes. */
const rights = new Feed(session, 15_000);
/** @type {{ name: string, rights: string, page: Page, leaving: AbortController } | undefined} */
let open;

/** The name of the page, the path after it, and the parameters. */
function place() {
  const [, name = "", rest = "", query = ""] = location.hash.match(/^#\/([a-z]*)([^?]*)\??(.*)$/) ?? [];
  const decode = (/** @type {string} */ text) => {
    try {
      return decodeURIComponent(text);
    } catch {
      return text;
    }
  };
  return { name: PAGES.has(name) ? name : "", rest: decode(rest), parameters: new URLSearchParams(query) };
}

function openPage() {
  const { name, rest, parameters } = place();
  open?.leaving.abort();
  const leaving = new AbortController();
  const make = PAGES.get(name)?.[0] ?? ensemblePage;
  const page = make({ rest, parameters, access: rights.value ?? NOBODY, logIn, left: leaving.signal });
  open = { name, rights: JSON.stringify(rights.value), page, leaving };
  main.replaceChildren(...page.parts);
  poll();
}

function poll() {
  overview.poll();
  if (!document.hidden || !open) for (const feed of [rights, ...(open?.page.feeds ?? [])]) feed.poll();
}

function draw() {
  // A dialog belongs to its page, and goes on after a new login.
  const isOutdated = !open || (open.rights !== JSON.stringify(rights.value) && !document.querySelector("dialog"));
  if ((rights.value || rights.error) && isOutdated) openPage();
  if (!open) return;
  const { title, tone } = verdict();
  document.title = visible(`${open.page.title} – ${tone === "good" ? "" : `${title} – `}zkd`);
  render(part("title"), open.page.title);
  render(part("state"), age(open.page.feeds), open.name !== "" && element("a", { href: "#/", class: `badge ${tone}` }, `Ensemble: ${title}`));
  const user = rights.value?.user;
  render(part("account"), user && element("bdi", {}, user), user ? button("Log out", logOut) : button("Log in", logIn));
  drawLinks(open.name);
  const offline = part("offline");
  offline.hidden = !(overview.error && overview.value);
  render(offline, !offline.hidden && `This server has not answered since ${clock(overview.atMs)}. The data shown are out of date. Retrying …`);
  open.page.draw();
}

/** @param {Feed<unknown>[]} feeds */
function age(feeds) {
  const loaded = [overview, ...feeds].filter((feed) => feed.value !== undefined);
  if (!loaded.length) return null;
  const seconds = Math.max(0, Date.now() - Math.min(...loaded.map((feed) => feed.atMs))) / 1000;
  return element("span", { id: "age", class: loaded.some((feed) => feed.isStale) ? "late" : "quiet" }, `Updated ${duration(seconds)} ago`);
}

/** @param {string} current */
function drawLinks(current) {
  const links = [...PAGES].map(([name, [, text]]) => {
    const isCurrent = name === current || name === `${current}s`;
    return text && element("a", { href: `#/${name}`, "aria-current": isCurrent && "page" }, text);
  });
  render(part("pages"), ...links.filter(Boolean));
  const memberLinks = members().map((member) => {
    const [href, [state, tone]] = [memberAddress(member.id), stateOf(member)];
    return element("a", { href, "aria-current": href === location.hash && "page" }, swatch(member.id), nameOf(member.id),
      element("small", { class: tone }, state.split(", ").at(-1)));
  });
  const here = rights.value?.member;
  render(part("member-links"), element("h2", {}, "Members"), ...memberLinks, here != null && quiet(`Seen from server ${here}`));
}

function logIn() {
  const name = element("input", { name: "name", required: true, autocomplete: "username", autofocus: true, spellcheck: "false" });
  const password = element("input", { name: "password", type: "password", required: true, autocomplete: "current-password" });
  const hint = "Run `zkd console` on this server's host, as root or as the server's user, and open the link that it prints. " +
    "Or log in with the password of the superuser, an operator or an application.";
  ask("Log in", [quiet(...prose(hint)), labelled("Name", name), labelled("Password", password)], "Log in", async (form) => {
    await change("login", form);
    await rights.refresh();
  });
}

/** Uses the token of a link from `zkd console`, and takes it out of the browser's history. */
async function followLink() {
  const token = place().parameters.get("token");
  if (!token) return;
  history.replaceState(null, "", "#/");
  await change("login", { token }).catch((error) => tell("Log in", message(error)));
  await rights.refresh();
}

async function logOut() {
  await change("logout", {}).catch((error) => tell("Log out", message(error)));
  await rights.refresh();
}

addEventListener("hashchange", () => {
  document.querySelectorAll("dialog").forEach(dismiss);
  followLink();
  const { name, rest } = place();
  if (open?.name === name && open.page.move) {
    open.page.move(rest);
  } else {
    openPage();
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  }
  draw();
});
addEventListener("redraw", draw);
addEventListener("loggedout", () => {
  rights.refresh();
  // The button for that is behind the dialog, and closing the dialog would lose the user's input.
  if (document.querySelector("dialog") && !document.querySelector("dialog[aria-label='Log in']")) logIn();
});
document.addEventListener("visibilitychange", draw);
part("skip").onclick = () => main.focus();
setInterval(poll, 250);
setInterval(draw, 1000);
followLink();
poll();
