// The subjects of the schema registry.

import { h } from "../lib/dom.js";
import { UNKNOWN } from "../lib/format.js";
import { formatName, subjectLink } from "../lib/schema.js";
import { list } from "../lib/view.js";
import { action, badge, card, empty, header, table } from "../lib/widgets.js";
import { register } from "./schema-forms.js";

/** @param {Page} page */
export function subjects(page) {
  /** @param {Paged & {subjects: SubjectSummary[]}} data @param {Child} pages */
  const render = (data, pages) =>
    card(null, [
      data.total === 0
        ? page.query.has("search")
          ? empty("No subject matches", "Try a shorter part of the name.")
          : empty("No subjects yet", "A serializer registers its schema when it first produces.")
        : table("Subjects", data.subjects, [
            ["Subject", (row) => subjectLink(row.subject), "name"],
            ["Format", (row) => (row.format ? badge(formatName(row.format)) : UNKNOWN)],
            ["Latest version", (row) => row.version ?? UNKNOWN, "number"],
            ["Schema id", (row) => row.id ?? UNKNOWN, "number"],
          ]),
      pages,
    ]);
  // Each row takes a request to the registry.
  const view = list(page, "subjects", ["search"], render, undefined, 30_000);
  return [
    header("Schemas", { actions: action(page, "Register schema", () => register(null), "primary") }),
    h("div", { class: "toolbar" }, view.search("Search subjects")),
    view.element,
  ];
}
