// Selects the page from the URL, and shows who is logged in.
import { change, session } from "./api.js";
import { dataPage } from "./data.js";
import { ask, element, labelled, part } from "./dom.js";
import { ensemblePage } from "./ensemble.js";

/** @typedef {import("./api.js").Access} Access */

const main = part("main");
const account = part("account");
const NOBODY = { user: null, token: null, may_read: false, may_write: false };

/** Stops the updates of the previous page. */
let leave = () => {};

async function show() {
  leave();
  const hash = location.hash.slice(1) || "/";
  const isData = hash.startsWith("/data");
  for (const link of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll("nav a"))) {
    if ((link.dataset.page === "data") === isData) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  document.title = isData ? "Data – zkd" : "Ensemble – zkd";
  const access = await session().catch(() => NOBODY);
  showAccount(access);
  if (isData) {
    dataPage(main, hash.slice("/data".length).split("/").map(decodeURIComponent).join("/") || "/", access, logIn);
    leave = () => {};
  } else {
    leave = ensemblePage(main);
  }
}

/** @param {Access} access */
function showAccount(access) {
  const logged = [element("span", { class: "quiet" }, access.user), element("button", { onclick: logOut }, "Log out")];
  account.replaceChildren(...(access.user ? logged : [element("button", { onclick: logIn }, "Log in")]));
}

function logIn() {
  const name = element("input", { name: "name", required: true, autocomplete: "username", autofocus: true, spellcheck: "false" });
  const password = element("input", { name: "password", type: "password", required: true, autocomplete: "current-password" });
  const hint = "Log in with any digest user name and password, as with addauth in zkd cli. ACLs determine what you can read and change.";
  const fields = [element("p", { class: "quiet" }, hint), labelled("Name", name), labelled("Password", password)];
  ask("Log in", fields, "Log in", async (form) => {
    await change("login", form);
    show();
  });
}

async function logOut() {
  await change("logout", {});
  show();
}

addEventListener("hashchange", () => {
  show();
  main.focus({ preventScroll: true });
});
show();
