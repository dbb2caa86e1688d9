// The building blocks of pages.

import { ApiError, encode } from "./api.js";
import { h, icon } from "./dom.js";
import { sentence } from "./format.js";

/** @param {string} page @param {Query} [query] */
export function href(page, query = {}) {
  return `#/${page}${encode(query)}`;
}

/** @param {string} topic */
export const topicLink = (topic) => h("a", { href: href("topic", { topic }) }, topic);
/** @param {string} group */
export const groupLink = (group) => h("a", { href: href("group", { group }) }, group);
/** @param {Child} text @param {Tone} [tone] */
export const badge = (text, tone = "plain") => h("span", { class: `badge ${tone}` }, text);
/** @param {Child[]} text */
export const muted = (...text) => h("span", { class: "muted" }, text);
/** Shows the parts of a message that are in backticks as code. @param {string} text */
export const prose = (text) => text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));

/** @param {string} label @param {() => unknown} onclick @param {string} [style] @param {string} [subject] Tells apart the buttons of table rows. */
export function button(label, onclick, style = "", subject) {
  return h("button", { type: "button", class: style, onclick, "aria-label": subject && `${label} ${subject}` }, label);
}

/** A button that changes something, which a read-only console leaves out. @param {Page} page @param {Parameters<typeof button>} rest */
export function action(page, ...rest) {
  return !page.session.read_only && button(...rest);
}

/** @param {string} title @param {{parent?: [string, string], detail?: Child, actions?: Child}} [parts] */
export function header(title, { parent, detail, actions } = {}) {
  return h(
    "div",
    { class: "page-header" },
    h(
      "div",
      {},
      parent && h("a", { class: "parent", href: parent[1] }, parent[0]),
      h("h1", {}, title),
      detail && h("p", { class: "muted" }, detail),
    ),
    h("div", { class: "actions" }, actions),
  );
}

/** @param {string | null} title @param {Child} body @param {Child} [aside] */
export function card(title, body, aside) {
  return h(
    "section",
    { class: "card" },
    title && h("div", { class: "card-header" }, h("h2", {}, title), h("div", { class: "actions" }, aside)),
    body,
  );
}

/** @param {[label: string, value: Child, detail?: Child][]} items */
export function stats(items) {
  return h(
    "dl",
    { class: "stats" },
    items.map(([label, value, detail]) =>
      h(
        "div",
        {},
        h("dt", {}, label),
        h("dd", { class: "value" }, value),
        detail && h("dd", { class: "muted" }, detail),
      ),
    ),
  );
}

/** @param {Tone} tone @param {Child} title @param {Child[]} body */
export function notice(tone, title, ...body) {
  return h("div", { class: `notice ${tone}` }, icon(tone), h("div", {}, title && h("strong", {}, title), body));
}

/** @param {string} title @param {Child[]} body */
export function empty(title, ...body) {
  return h("div", { class: "empty" }, h("strong", {}, title), h("p", {}, body));
}

/**
 * Replaces the message of an empty list if a part of the list could not be read.
 * @param {Paged} data
 */
export function incomplete({ total, warnings }) {
  return total === 0 && warnings?.length ? empty("The list is incomplete", "The warning above has the cause.") : null;
}

export function loading() {
  return h(
    "div",
    { class: "loading", role: "status" },
    h("span", { class: "hidden" }, "Loading"),
    h("i"),
    h("i"),
    h("i"),
  );
}

/** @param {unknown} error @param {() => unknown} [retry] @param {Query} [access] What was attempted, for the ACL check. */
export function failure(error, retry, access) {
  const status = error instanceof ApiError ? error.status : -1;
  const title = {
    0: "Connection lost",
    403: "Not authorized",
    404: "Not found",
    429: "Busy",
    503: "Cluster unavailable",
  }[status];
  const why = status === 403 && access && h("a", { href: href("acls", access) }, "Why was this denied?");
  const again = retry && status !== 403 && button("Try again", retry);
  const element = notice(
    "bad",
    title,
    h("p", {}, prose(sentence(error instanceof Error ? error.message : String(error)))),
    (why || again) && h("p", {}, why, again),
  );
  element.setAttribute("role", "alert");
  return element;
}

/** A column's style is `number`, `mono`, `wide` or `end`. @template Row @param {string} label @param {Row[]} rows @param {(Column<Row> | false)[]} columns */
export function table(label, rows, columns) {
  const shown = columns.filter((column) => column !== false);
  const head = shown.map(([title, , style]) =>
    h("th", { scope: "col", class: style }, title || h("span", { class: "hidden" }, "Actions")),
  );
  return h(
    "div",
    { class: "table", role: "group", "aria-label": label, tabindex: 0 },
    h(
      "table",
      {},
      h("thead", {}, h("tr", {}, head)),
      h(
        "tbody",
        {},
        rows.map((row) => tableRow(row, shown)),
      ),
    ),
  );
}

/** @template Row @param {Row} row @param {Column<Row>[]} columns */
export function tableRow(row, columns) {
  return h(
    "tr",
    {},
    columns.map(([title, cell, style]) => h("td", { class: style, "data-label": title }, cell(row))),
  );
}

/** A bar that repeats a number beside it. @param {number} share From 0 to 1. @param {Tone} [tone] */
export function bar(share, tone = "info") {
  const filled = h("i");
  filled.style.width = `${Math.min(100, Math.max(0, share * 100 || 0))}%`;
  return h("span", { class: `bar ${tone}`, "aria-hidden": "true" }, filled);
}

/** @param {string} label @param {HTMLElement} control @param {string} [hint] */
export function field(label, control, hint) {
  control.id ||= `field-${Math.random().toString(36).slice(2)}`;
  if (hint) control.setAttribute("aria-describedby", `${control.id}-hint`);
  return h(
    "div",
    { class: "field" },
    h("label", { for: control.id }, label),
    control,
    hint && h("small", { id: `${control.id}-hint` }, prose(hint)),
  );
}

/** @param {Attributes} [attributes] */
export const input = (attributes = {}) =>
  h("input", { type: "text", autocomplete: "off", spellcheck: "false", ...attributes });

/** @param {string} label @param {HTMLInputElement} box */
export const checkbox = (label, box) => h("label", { class: "check" }, box, label);

/** @param {(string | [value: string, label: string])[]} options @param {string | null} [selected] @param {Attributes} [attributes] */
export function select(options, selected, attributes = {}) {
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  return h(
    "select",
    attributes,
    pairs.map(([value, label]) => h("option", { value, selected: value === selected }, label)),
  );
}

/** @param {(event: Event) => unknown} submit @param {Attributes} attributes @param {Child[]} children */
export function form(submit, attributes, ...children) {
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    submit(event);
  };
  return h("form", { ...attributes, onsubmit }, children);
}

/** Shows a field only while `isShown` holds. @param {HTMLSelectElement} choice @param {(value: string) => boolean} isShown @param {HTMLElement} element */
export function shownIf(choice, isShown, element) {
  const update = () => {
    element.hidden = !isShown(choice.value);
    for (const control of element.querySelectorAll("input")) control.disabled = element.hidden;
  };
  choice.addEventListener("change", update);
  update();
  return element;
}

/** Reads lines of `name=value`. @param {string} text @param {string} what @returns {[string, string][]} */
export function pairs(text, what) {
  return text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new Error(`${what}: expected name=value, found \`${line}\``);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    });
}

/** @param {string} text */
export function toast(text) {
  const element = h("div", { class: "toast" }, icon("good"), text);
  document.getElementById("toasts")?.replaceChildren(element);
  setTimeout(() => element.remove(), 4000);
}
