// The shell of the console: navigation, routing by the URL's fragment, and the session.

import { ApiError, get, post, setToken } from "./lib/api.js";
import { closeDialogs } from "./lib/dialog.js";
import { fill, h, icon } from "./lib/dom.js";
import { badge, empty, failure, header, href } from "./lib/widgets.js";
import { acls } from "./pages/acls.js";
import { balance } from "./pages/balance.js";
import { broker } from "./pages/broker.js";
import { group } from "./pages/group.js";
import { groups } from "./pages/groups.js";
import { loadMirrors, mirrors } from "./pages/mirrors.js";
import { overview } from "./pages/overview.js";
import { quotas } from "./pages/quotas.js";
import { record } from "./pages/record.js";
import { schema } from "./pages/schema.js";
import { signIn } from "./pages/sign-in.js";
import { subject } from "./pages/subject.js";
import { subjects } from "./pages/subjects.js";
import { topic } from "./pages/topic.js";
import { topics } from "./pages/topics.js";
import { transactions } from "./pages/transactions.js";
import { usage } from "./pages/usage.js";
import { users } from "./pages/users.js";

/** @type {Map<string, (page: Page) => Child>} */
const PAGES = new Map(
  Object.entries({
    overview,
    broker,
    topics,
    topic,
    record,
    subjects,
    subject,
    schema,
    groups,
    group,
    transactions,
    usage,
    balance,
    mirrors,
    users,
    acls,
    quotas,
  }),
);
/** A heading, and for each link its label and the pages under it. */
const NAVIGATION = {
  Cluster: {
    Overview: ["overview", "broker"],
    Topics: ["topics", "topic", "record"],
    Schemas: ["subjects", "subject", "schema"],
    Groups: ["groups", "group"],
    Transactions: ["transactions"],
    Usage: ["usage"],
    Balance: ["balance"],
    Mirrors: ["mirrors"],
  },
  Access: { Users: ["users"], ACLs: ["acls"], Quotas: ["quotas"] },
};

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
/** @type {Session} */
let session;
let current = new AbortController();
/** @type {"unknown" | "denied" | "none" | "some"} */
let mirrorLinks = "unknown";

async function start() {
  try {
    session = await get("session");
    mirrorLinks = "unknown";
    show();
  } catch (error) {
    fill(
      app,
      h("main", { class: "center" }, h("div", { class: "card sign-in" }, h("h1", {}, "Vltava"), failure(error, start))),
    );
  }
}

function show() {
  if (!session) return;
  current.abort();
  current = new AbortController();
  closeDialogs();
  const [path, query] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  const page = { signal: current.signal, query: new URLSearchParams(query), session };
  if (!session.signed_in) {
    document.title = "Sign in · Vltava";
    fill(app, signIn(page, start));
    app.querySelector("input")?.focus();
    return;
  }
  if (path === "sign-in") return location.replace(href("overview"));
  const name = path || "overview";
  const content = PAGES.get(name)?.(page) ?? [
    header("Not found"),
    empty("There is no such page", "Choose one from the navigation."),
  ];
  const main = h("main", { tabindex: -1 }, content);
  fill(
    app,
    h(
      "div",
      { class: "shell" },
      h("button", { class: "skip", type: "button", onclick: () => main.focus() }, "Skip to content"),
      sidebar(name),
      main,
    ),
  );
  document.title = `${main.querySelector("h1")?.textContent} · Vltava`;
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
  updateMirrorsEntry(name, page.signal);
}

/** The navigation has this entry only while the cluster has links. @param {string} name @param {AbortSignal} signal */
async function updateMirrorsEntry(name, signal) {
  const entry = app.querySelector(`nav a[href="${href("mirrors")}"]`);
  const update = () => entry?.toggleAttribute("hidden", mirrorLinks !== "some");
  update();
  if (mirrorLinks === "denied" || (mirrorLinks !== "unknown" && !["overview", "mirrors"].includes(name))) return;
  try {
    mirrorLinks = (await loadMirrors(signal)).links.length ? "some" : "none";
  } catch (error) {
    // Repeating a denied request would only fill the audit log.
    if (error instanceof ApiError && error.status === 403) mirrorLinks = "denied";
  }
  update();
}

/** @param {string} name */
function sidebar(name) {
  const sections = Object.entries(NAVIGATION).map(([heading, links]) => [
    h("div", { class: "nav-heading" }, heading),
    Object.entries(links).map(([label, pages]) =>
      h("a", { href: href(pages[0]), "aria-current": pages.includes(name) && "page" }, icon(pages[0]), label),
    ),
  ]);
  const user =
    session.access === "anonymous"
      ? null
      : [
          h("span", { class: "user" }, session.user ?? "Signed in"),
          h("button", { type: "button", class: "quiet", onclick: signOut }, "Sign out"),
        ];
  return h(
    "header",
    { class: "sidebar" },
    h(
      "a",
      { class: "brand", href: href("overview") },
      h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }),
      "Vltava",
    ),
    h("nav", { "aria-label": "Main" }, sections),
    h(
      "div",
      { class: "account" },
      session.read_only && badge("Read-only", "warn"),
      user,
      h(
        "button",
        {
          type: "button",
          class: "quiet",
          "aria-label": "Switch between the light and dark theme",
          title: "Switch theme",
          onclick: switchTheme,
        },
        icon("theme"),
      ),
    ),
  );
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("theme", dataset.theme);
}

async function signOut() {
  try {
    await post("sign-out", {});
  } finally {
    setToken(null);
    // Reloading also drops what the pages have kept in memory.
    location.reload();
  }
}

addEventListener("hashchange", show);
addEventListener("signed-out", (event) => {
  if (!session?.signed_in || session.access === "anonymous") return;
  session = { ...session, signed_in: false, problem: /** @type {CustomEvent<string>} */ (event).detail };
  show();
});
addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
  const search = document.querySelector("main input[type=search]");
  if (event.key !== "/" || isTyping || !(search instanceof HTMLElement)) return;
  event.preventDefault();
  search.focus();
});
start();
