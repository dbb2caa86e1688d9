// The form that produces a record.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { field, input, pairs, select, shownIf } from "../lib/widgets.js";
import { topicAccess } from "./topic.js";

/** @param {string} topic @param {number} partitions @param {() => void} done */
export function produce(topic, partitions, done) {
  const key = input({ placeholder: "None" });
  const partition = input({ type: "number", min: 0, placeholder: partitions > 1 ? "By key" : "0" });
  const value = h("textarea", { rows: 7, spellcheck: "false" });
  const encoding = select(
    [
      ["value", "Text"],
      ["value_base64", "Base64"],
      ["schema", "JSON, with a schema"],
      ["null", "Null (tombstone)"],
    ],
    null,
    {
      onchange: () => Object.assign(value, { disabled: encoding.value === "null" }),
    },
  );
  const headers = h("textarea", { rows: 2, spellcheck: "false", placeholder: "content-type=application/json" });
  const subject = input({ required: true, value: `${topic}-value` });
  const message = input({ placeholder: "The first" });
  const keySubject = input({ placeholder: "None" });
  const schemaFields = h(
    "div",
    { class: "fields" },
    field("Subject", subject),
    field("Protobuf message", message),
    field("Subject of the key", keySubject),
  );
  formDialog({
    title: `Produce to ${topic}`,
    body: [
      h("div", { class: "fields" }, field("Key", key), field("Partition", partition), field("Encoding", encoding)),
      shownIf(encoding, (chosen) => chosen === "schema", schemaFields),
      field("Value", value),
      field("Headers", headers, "One `name=value` per line."),
    ],
    label: "Produce",
    access: topicAccess(topic, "WRITE"),
    async submit() {
      const hasSchema = encoding.value === "schema";
      const schemas = hasSchema && {
        value_subject: subject.value,
        value_message: message.value,
        key_subject: keySubject.value,
      };
      const record = {
        key: key.value || null,
        partition: partition.value ? Number(partition.value) : null,
        headers: pairs(headers.value, "Headers").map(([name, value]) => ({ name, value })),
        ...(encoding.value === "null" ? { value: null } : { [hasSchema ? "value" : encoding.value]: value.value }),
      };
      /** @type {{partition: number, offset: Int64}} */
      const stored = await post("record/produce", { topic, record, ...schemas });
      done();
      return `Produced to partition ${stored.partition} at offset ${stored.offset}`;
    },
  });
}
