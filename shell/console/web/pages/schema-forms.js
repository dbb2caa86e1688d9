// The forms that take a schema's text: the compatibility check and registration.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { reindent } from "../lib/payload.js";
import { FORMATS } from "../lib/schema.js";
import { go } from "../lib/view.js";
import { failure, field, form, href, input, notice, pairs, select } from "../lib/widgets.js";

/** The fields of a schema, filled in from an existing version. @param {Schema | null} start */
function editor(start) {
  const format = select(FORMATS, start?.format);
  const text = h("textarea", { rows: 14, spellcheck: "false", required: true });
  const references = h("textarea", { rows: 2, spellcheck: "false", placeholder: "com.example.Address=address:1" });
  if (start) {
    text.value = start.format === "PROTOBUF" ? start.schema : reindent(start.schema);
    references.value = start.references.map(({ name, subject, version }) => `${name}=${subject}:${version}`).join("\n");
  }
  return {
    format: field("Format", format),
    fields: [field("Schema", text), field("References", references, "One `name=subject:version` per line.")],
    read: () => ({
      format: format.value,
      schema: text.value,
      references: pairs(references.value, "References").map(reference),
    }),
  };
}

/** @param {[string, string]} pair */
function reference([name, target]) {
  const [, subject, version] = target.trim().match(/^(.+):(\d+)$/) ?? [];
  if (!subject) throw new Error(`References: expected name=subject:version, found \`${name}=${target}\``);
  return { name, subject, version: Number(version) };
}

/** @param {Subject} data */
export function compatibilityCheck(data) {
  const { format, fields, read } = editor(data);
  const result = h("div", { role: "status" });
  let run = 0;
  const clear = () => {
    fill(result);
    return ++run;
  };
  const check = async () => {
    const own = clear();
    /** @returns {Promise<Verdict>} */
    const send = async () => post("subject/check", { subject: data.subject, ...read() });
    const shown = await send().then(verdict, failure);
    if (own !== run) return;
    fill(result, shown);
    result.scrollIntoView({ block: "nearest" });
  };
  return [
    form(
      check,
      // A verdict must not outlive the text that it is about.
      { class: "card filters", "aria-label": "Compatibility check", oninput: clear },
      h("div", { class: "fields versions" }, format),
      fields,
      h(
        "div",
        { class: "actions" },
        h("button", { class: "primary" }, "Check"),
        h("span", { class: "muted" }, "Nothing is registered."),
      ),
    ),
    result,
  ];
}

/** @param {Verdict} data */
function verdict({ compatible, reasons }) {
  if (compatible)
    return notice("good", "Compatible", h("p", {}, "The subject's compatibility level allows this schema."));
  return notice(
    "bad",
    "Not compatible",
    h(
      "ul",
      {},
      reasons.map(readable).map((reason) => reason && h("li", {}, reason)),
    ),
  );
}

/** Registries write their reasons in a notation that is not JSON. What has another form is shown as it is. @param {string} reason @returns {Child} */
function readable(reason) {
  const [, kind, description] = reason.match(/^\{errorType:['"](\w+)['"], description:['"](.*)['"]\}$/s) ?? [];
  if (kind)
    return [
      description.replace(/', additionalInfo:'(?!.*', additionalInfo:')(.*)$/s, " ($1)"),
      " ",
      h("code", {}, kind),
    ];
  const [, name, value] = reason.match(/^\{(oldSchemaVersion|compatibility): '?(\w+)'?\}$/) ?? [];
  if (name) return name === "compatibility" ? `The level is ${value}` : `Compared with version ${value}`;
  return reason.startsWith("{oldSchema: ") ? null : reason;
}

/** @param {Subject | null} existing */
export function register(existing) {
  const name = input({ required: true, placeholder: "orders-value" });
  const { format, fields, read } = editor(existing);
  formDialog({
    title: existing ? `Register a version of ${existing.subject}` : "Register schema",
    body: [h("div", { class: "fields two" }, !existing && field("Subject", name), format), fields],
    label: "Register",
    isWide: true,
    async submit() {
      const subject = existing?.subject ?? name.value;
      /** @type {{id: number}} */
      const { id } = await post("subject/register", { subject, ...read() });
      go(href("subject", { subject }));
      return `Registered schema ${id}`;
    },
  });
}
