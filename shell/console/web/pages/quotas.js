// Client quotas.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { bytes, number } from "../lib/format.js";
import { list } from "../lib/view.js";
import { action, card, empty, field, header, input, muted, table } from "../lib/widgets.js";
import { clusterAccess } from "./acls.js";

/** @type {[name: string, title: string, unit: string, format: (value: number) => string][]} */
const LIMITS = [
  ["producer_byte_rate", "Produce", "bytes/s", (value) => `${bytes(value)}/s`],
  ["consumer_byte_rate", "Consume", "bytes/s", (value) => `${bytes(value)}/s`],
  ["request_percentage", "Request time", "% of a core", (value) => `${number(value)}%`],
  ["controller_mutation_rate", "Partition changes", "per second", (value) => `${number(value)}/s`],
  ["connection_creation_rate", "Connections", "per second", (value) => `${number(value)}/s`],
];
const KINDS = [
  ["user", "User"],
  ["client-id", "Client id"],
  ["ip", "IP address"],
];

/** @param {Quota["entity"]} entity */
function label(entity) {
  const parts = KINDS.filter(([kind]) => kind in entity);
  return parts.map(([kind, title]) => `${title} ${entity[kind] ?? "(default)"}`).join(", ");
}

/** @param {Page} page */
export function quotas(page) {
  /** @type {Column<Quota>[]} */
  const limits = LIMITS.map(([name, title, , format]) => [
    title,
    (quota) => (name in quota.limits ? format(quota.limits[name]) : muted("none")),
    "number",
  ]);
  /** @param {Paged & {quotas: Quota[]}} data @param {Child} pages */
  const render = (data, pages) =>
    card(null, [
      data.total === 0
        ? empty("No quotas", "Clients may use as much bandwidth and request time as they can get.")
        : table("Quotas", data.quotas, [
            ["Applies to", (quota) => h("b", {}, label(quota.entity)), "wrap"],
            ...limits,
            [
              "",
              (quota) =>
                h(
                  "div",
                  { class: "actions end" },
                  action(page, "Edit", () => edit(quota, view.changed), "small", label(quota.entity)),
                  action(page, "Delete", () => remove(quota, view.changed), "small danger", label(quota.entity)),
                ),
              "end",
            ],
          ]),
      pages,
    ]);
  /** @type {ReturnType<typeof list>} */
  const view = list(page, "quotas", [], render, clusterAccess("DESCRIBE_CONFIGS"));
  const actions = action(page, "Add quota", () => edit(null, view.changed), "primary");
  return [
    header("Quotas", {
      detail: "Each broker throttles a client that exceeds its quota. No records are lost.",
      actions,
    }),
    view.element,
  ];
}

/** @param {Quota | null} quota @param {() => void} done */
function edit(quota, done) {
  const names = KINDS.map(() => input());
  const values = LIMITS.map(([name]) =>
    input({ type: "number", min: 0, step: "any", placeholder: "No limit", value: quota?.limits[name] }),
  );
  formDialog({
    title: quota ? `Quota of ${label(quota.entity)}` : "Add quota",
    text: quota
      ? undefined
      : "Name a user, a client id, both, or an IP address; `*` is the default for all without their own quota. Only addresses have a connection rate.",
    body: [
      !quota &&
        h(
          "div",
          { class: "fields" },
          KINDS.map(([, title], index) => field(title, names[index])),
        ),
      h(
        "div",
        { class: "fields two" },
        LIMITS.map(([, title, unit], index) => field(`${title} (${unit})`, values[index])),
      ),
    ],
    label: "Save",
    access: clusterAccess("ALTER_CONFIGS"),
    async submit() {
      const named = KINDS.flatMap(([kind], index) =>
        names[index].value ? [[kind, names[index].value === "*" ? null : names[index].value]] : [],
      );
      const given = LIMITS.map(([name], index) => ({ name, value: values[index].value }))
        .filter(({ name, value }) => value || (quota && name in quota.limits))
        .map(({ name, value }) => [name, value ? Number(value) : null]);
      await post("quota/set", {
        entity: quota?.entity ?? Object.fromEntries(named),
        limits: Object.fromEntries(given),
      });
      done();
      return "Saved the quota";
    },
  });
}

/** @param {Quota} quota @param {() => void} done */
function remove({ entity }, done) {
  formDialog({
    title: "Delete quota",
    text: `This removes all limits of ${label(entity)}. A default quota applies then, if there is one.`,
    label: "Delete",
    isDestructive: true,
    access: clusterAccess("ALTER_CONFIGS"),
    async submit() {
      await post("quota/delete", { entity, confirm: "delete" });
      done();
      return "Deleted the quota";
    },
  });
}
