// The schema that a record names by its id, and the subjects that have it.

import { get } from "../lib/api.js";
import { number } from "../lib/format.js";
import { formatName, schemaCards, subjectLink } from "../lib/schema.js";
import { live } from "../lib/view.js";
import { badge, card, header, href, table } from "../lib/widgets.js";

/** @param {Page} page */
export function schema(page) {
  const id = page.query.get("id") ?? "";
  /** @param {Schema & {versions: {subject: string, version: number}[] | null}} data */
  const render = (data) => [
    data.versions?.length
      ? card(
          "Subjects",
          table("Subjects", data.versions, [
            ["Subject", (row) => subjectLink(row.subject, row.version), "name"],
            ["Version", (row) => number(row.version), "number"],
          ]),
        )
      : null,
    schemaCards(data, badge(formatName(data.format))),
  ];
  const load = (/** @type {AbortSignal} */ signal) => get("schema", { id, subject: page.query.get("subject") }, signal);
  return [
    header(`Schema ${id}`, { parent: ["Schemas", href("subjects")] }),
    live(page, load, render, { ms: 60_000 }).element,
  ];
}
