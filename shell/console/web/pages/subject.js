// One subject: its versions, the differences between them, and the compatibility check.

import { get, post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { number, UNKNOWN } from "../lib/format.js";
import { formatName, schemaCards } from "../lib/schema.js";
import { go, live, setQuery } from "../lib/view.js";
import { action, field, header, href, select, stats } from "../lib/widgets.js";
import { differences } from "./schema-differences.js";
import { compatibilityCheck, register } from "./schema-forms.js";

const TABS = { schema: "Schema", differences: "Differences", check: "Compatibility check" };
const LEVELS = ["BACKWARD", "FORWARD", "FULL"].flatMap((level) => [level, `${level}_TRANSITIVE`]).concat("NONE");

/** @param {Page} page */
export function subject(page) {
  const [name, tab] = [page.query.get("subject") ?? "", page.query.get("tab") ?? "schema"];
  const tabs = h(
    "nav",
    { class: "tabs", "aria-label": "Subject" },
    Object.entries(TABS).map(([key, label]) =>
      h("a", { href: href("subject", { subject: name, tab: key }), "aria-current": key === tab && "page" }, label),
    ),
  );
  // These tabs have their own state, so they are built once, when the subject is known to exist.
  const below = h("div", { class: "stack" });
  const actions = h("div", { class: "actions" });
  /** @param {Subject} data */
  const render = (data) => {
    if (!below.firstChild && tab === "differences") fill(below, differences(page, data));
    if (!below.firstChild && tab === "check") fill(below, compatibilityCheck(data));
    fill(
      actions,
      action(page, "Register version", () => register(data)),
      action(page, "Set compatibility", () => configure(data, view.changed)),
      action(page, "Delete subject", () => remove(name, null), "danger"),
    );
    return [summary(data), tabs, tab === "schema" && schemaCards(data, versions(data))];
  };
  /** @param {Subject} data */
  const versions = (data) => {
    const choice = select(
      data.versions.map((version) => [String(version), `Version ${version}`]),
      String(data.version),
      {
        "aria-label": "Version",
        tabindex: 0,
        onchange() {
          setQuery(page, { version: choice.value });
          view.refresh();
        },
      },
    );
    const isOnly = data.versions.length === 1;
    return [choice, !isOnly && action(page, "Delete version", () => remove(name, data.version), "danger")];
  };
  /** @param {AbortSignal} signal @returns {Promise<Subject>} */
  const load = (signal) => get("subject", { subject: name, version: page.query.get("version") }, signal);
  /** @type {ReturnType<typeof live>} */
  const view = live(page, load, render, { ms: 15_000 });
  return [header(name, { parent: ["Schemas", href("subjects")], actions }), view.element, below];
}

/** @param {Subject} data */
function summary(data) {
  const isLatest = data.version === data.versions.at(-1);
  return stats([
    ["Format", formatName(data.format)],
    ["Version", number(data.version), isLatest ? "the latest" : `the latest is ${data.versions.at(-1)}`],
    ["Schema id", String(data.id)],
    [
      "Compatibility",
      data.compatibility?.replace("_", " ") ?? UNKNOWN,
      data.compatibility && (data.compatibility_inherited ? "the registry's default" : "set for this subject"),
    ],
  ]);
}

/** @param {Subject} data @param {() => void} done */
function configure({ subject, compatibility, compatibility_inherited: isInherited }, done) {
  const level = select([["", "The registry's default"], ...LEVELS], isInherited ? "" : compatibility);
  formDialog({
    title: `Set the compatibility of ${subject}`,
    text: "The level applies to new versions. Under `BACKWARD`, a new schema must read the data of the latest. `FORWARD` is the reverse, and `FULL` is both. A transitive level checks every version.",
    body: field("Level", level),
    label: "Save",
    async submit() {
      await post("subject/configure", { subject, compatibility: level.value || null });
      done();
      return `Saved the compatibility of ${subject}`;
    },
  });
}

/** @param {string} subject @param {number | null} version */
function remove(subject, version) {
  formDialog({
    title: version === null ? "Delete subject" : `Delete version ${version}`,
    text: "This is a soft deletion: existing records can still be decoded. Producers that do not register their schema can no longer use it.",
    typed: subject,
    label: "Delete",
    isDestructive: true,
    async submit() {
      await post("subject/delete", { subject, version, confirm: subject });
      go(version === null ? href("subjects") : href("subject", { subject }));
      return version === null ? `Deleted subject ${subject}` : `Deleted version ${version}`;
    },
  });
}
