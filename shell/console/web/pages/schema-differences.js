// The differences between two versions of a subject.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { live, setQuery } from "../lib/view.js";
import { badge, card, empty, field, select } from "../lib/widgets.js";

const MARKS = { same: "  ", added: "+ ", removed: "- " };

/** @param {Page} page @param {Subject} data */
export function differences(page, { subject, versions }) {
  if (versions.length < 2) return card(null, empty("There is only one version", "Differences need two."));
  const [from, to] = Object.entries({ from: versions.at(-2), to: versions.at(-1) }).map(([name, version]) =>
    select(versions.map(String), page.query.get(name) ?? String(version), {
      onchange() {
        setQuery(page, { from: from.value, to: to.value });
        view.refresh();
      },
    }),
  );
  /** @param {AbortSignal} signal @returns {Promise<SchemaDifference>} */
  const load = (signal) => get("subject/difference", { subject, from: from.value, to: to.value }, signal);
  /** @type {ReturnType<typeof live>} */
  const view = live(page, load, render, { ms: 600_000 });
  return [h("div", { class: "fields versions" }, field("From version", from), field("To version", to)), view.element];
}

/** @param {SchemaDifference} data */
function render({ from, to, lines, added, removed, truncated }) {
  const title = `Version ${from} to ${to}`;
  if (added + removed === 0) return card(title, empty("No differences", "The text and the references are the same."));
  /** @param {SchemaDifference["lines"][number]} line */
  const row = (line) =>
    line.change === "skipped"
      ? h("span", { class: "muted" }, `  … ${count(line.lines, "unchanged line")}`)
      : h(
          line.change === "added" ? "ins" : line.change === "removed" ? "del" : "span",
          {},
          MARKS[line.change],
          line.text,
        );
  return card(
    title,
    h(
      "div",
      { class: "card-body payload" },
      h("pre", { class: "schema difference", tabindex: 0, role: "group", "aria-label": "Differences" }, lines.map(row)),
      truncated && h("p", { class: "muted" }, "Only the first differences are shown."),
    ),
    [badge(`${count(added, "line")} added`, "good"), badge(`${count(removed, "line")} removed`, "bad")],
  );
}
