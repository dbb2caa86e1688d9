// Shows a schema: its text, its references, and the links to it.

import { h } from "./dom.js";
import { bytes, number } from "./format.js";
import { indented, isJson, SHOWN_CHARACTERS_MAX } from "./payload.js";
import { card, href, table } from "./widgets.js";

/** @type {[SchemaFormat, string][]} */
export const FORMATS = [
  ["AVRO", "Avro"],
  ["PROTOBUF", "Protobuf"],
  ["JSON", "JSON Schema"],
];

/** @param {SchemaFormat} format */
export const formatName = (format) => new Map(FORMATS).get(format) ?? format;

/** @param {string} subject @param {number} [version] */
export const subjectLink = (subject, version) => h("a", { href: href("subject", { subject, version }) }, subject);

/** @param {Schema} data @param {Child} [aside] */
export function schemaCards({ format, schema, references }, aside) {
  const isCut = schema.length > SHOWN_CHARACTERS_MAX;
  const text =
    format !== "PROTOBUF" && !isCut && isJson(schema) ? indented(schema) : schema.slice(0, SHOWN_CHARACTERS_MAX);
  return [
    card(
      "Schema",
      h(
        "div",
        { class: "card-body payload" },
        h("pre", { class: "schema", tabindex: 0, role: "group", "aria-label": "Schema text" }, text),
        isCut && h("p", { class: "muted" }, `Only the beginning of ${bytes(new Blob([schema]).size)} is shown.`),
      ),
      aside,
    ),
    references.length > 0 &&
      card(
        "References",
        table("References", references, [
          ["Name", (row) => row.name, "mono wrap"],
          ["Subject", (row) => subjectLink(row.subject, row.version), "name"],
          ["Version", (row) => number(row.version), "number"],
        ]),
      ),
  ];
}
