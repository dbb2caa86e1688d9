// One broker's configuration.

import { post } from "../lib/api.js";
import { configTable, valueInput } from "../lib/configs.js";
import { formDialog } from "../lib/dialog.js";
import { checkbox, field, header, href, input, select } from "../lib/widgets.js";
import { clusterAccess } from "./acls.js";

/** @param {Page} page */
export function broker(page) {
  const id = page.query.get("broker") ?? "";
  return [
    header(`Broker ${id}`, { parent: ["Overview", href("overview")] }),
    configTable(page, {
      path: "broker/configs",
      query: { broker: id },
      access: clusterAccess("DESCRIBE_CONFIGS"),
      own: ["broker", "cluster", "file"],
      edit: (config, done) => edit(id, config, done),
    }),
  ];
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
