// Whether one broker may stop, and its configuration.

import { get, post } from "../lib/api.js";
import { configTable, valueInput } from "../lib/configs.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { live } from "../lib/view.js";
import { checkbox, field, header, href, input, notice, prose, select } from "../lib/widgets.js";
import { clusterAccess } from "./acls.js";

/** @param {Page} page */
export function broker(page) {
  const id = page.query.get("broker") ?? "";
  return [
    header(`Broker ${id}`, { parent: ["Overview", href("overview")] }),
    live(page, (signal) => get("broker/can-stop", { broker: id }, signal), stopCheck, {
      access: clusterAccess("DESCRIBE"),
    }).element,
    configTable(page, {
      path: "broker/configs",
      query: { broker: id },
      access: clusterAccess("DESCRIBE_CONFIGS"),
      own: ["broker", "cluster", "file"],
      edit: (config, done) => edit(id, config, done),
    }),
  ];
}

/** @param {StopCheck} check */
function stopCheck({ can_stop, reasons }) {
  if (can_stop) return notice("good", "This broker may be stopped now", h("p", {}, "Stop one node at a time."));
  const lines = reasons.map(({ reason }) => h("p", {}, prose(sentence(reason))));
  return reasons.some(({ temporary }) => temporary)
    ? notice("bad", "Do not stop this broker now", lines)
    : notice("warn", "Stopping this broker causes downtime", lines);
}

/** @param {string} id @param {Config} config @param {() => void} done */
function edit(id, config, done) {
  const { box, units } = valueInput(config);
  const scope = select(
    [
      [id, `Broker ${id}`],
      ["all", "All brokers without their own value"],
    ],
    config.source === "cluster" ? "all" : id,
  );
  const remove = input({ type: "checkbox", onchange: () => Object.assign(box, { disabled: remove.checked }) });
  formDialog({
    title: `Edit ${config.name}`,
    text: "This applies at once. A broker setting can delete the records of many topics, or lock clients out.",
    body: [
      field("Value", box, config.documentation ?? undefined),
      units,
      field("Apply to", scope),
      ["broker", "cluster"].includes(config.source) && checkbox("Remove the override", remove),
    ],
    label: "Save",
    isDestructive: true,
    access: clusterAccess("ALTER_CONFIGS"),
    async submit() {
      await post("broker/configure", {
        broker: scope.value === "all" ? undefined : id,
        configs: { [config.name]: remove.checked ? null : box.value },
        confirm: scope.value,
      });
      done();
      return `Saved ${config.name}`;
    },
  });
}
