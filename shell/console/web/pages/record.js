// One record, on its own page or in a dialog.

import { download, get } from "../lib/api.js";
import { openDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { time } from "../lib/format.js";
import { payloadView, preview, schemaMark } from "../lib/payload.js";
import { button, card, failure, header, href, loading, muted, table, toast } from "../lib/widgets.js";
import { topicAccess } from "./topic.js";
import { transactionMarks } from "./visibility.js";

/** @param {Page} page */
export function record({ query }) {
  const at = {
    topic: query.get("topic") ?? "",
    partition: query.get("partition") ?? "",
    offset: query.get("offset") ?? "",
  };
  const actions = h("a", { href: href("topic", { ...at, from: "offset" }) }, "Browse from here");
  return [
    header(title(at), { parent: [at.topic, href("topic", { topic: at.topic })], actions }),
    card("Record", h("div", { class: "card-body" }, details(at))),
  ];
}

/** @param {Location64} at */
const title = (at) => `Partition ${at.partition}, offset ${at.offset}`;

/** A link to the record's page. A plain click opens a dialog instead, which keeps the search results. @param {Location64} location @param {string} text */
export function recordLink({ topic, partition, offset }, text) {
  const at = { topic, partition, offset };
  const link = h("a", { href: href("record", at) }, text);
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    // Browsers offer the clipboard only on HTTPS and loopback.
    const copy =
      navigator.clipboard &&
      button("Copy link", () => navigator.clipboard.writeText(link.href).then(() => toast("Copied the link")));
    openDialog(
      title(at),
      (close) =>
        h(
          "div",
          { class: "stack" },
          details(at),
          h(
            "div",
            { class: "actions end" },
            h("a", { href: link.href }, "Open as a page"),
            copy,
            button("Close", close, "primary"),
          ),
        ),
      true,
    );
  });
  return link;
}

/** @param {Location64} at */
function details(at) {
  const [element, problem] = [h("div", { class: "stack" }, loading()), h("div")];
  /** @param {string} part */
  const save = (part) =>
    button(
      "Download",
      () => {
        download("record/download", { ...at, part }, `${at.topic}-${at.partition}-${at.offset}.${part}`).catch(
          (error) => fill(problem, failure(error)),
        );
      },
      "small",
      part,
    );
  /** @param {KafkaRecord} data */
  const render = (data) =>
    fill(
      element,
      problem,
      h(
        "p",
        {},
        transactionMarks(at.topic)(data),
        muted("Timestamp "),
        time(data.timestamp),
        muted(` (${data.timestamp})`),
      ),
      payloadView("Key", data.key, "The record has no key.", save("key"), schemaMark(data.key, `${at.topic}-key`)),
      payloadView(
        "Value",
        data.value,
        "Tombstone: the value is null. In a compacted topic, it deletes the key.",
        save("value"),
        schemaMark(data.value, `${at.topic}-value`),
      ),
      h(
        "section",
        { class: "payload" },
        h(
          "h3",
          {},
          "Headers ",
          muted(
            data.header_count > data.headers.length
              ? `first ${data.headers.length} of ${data.header_count}`
              : data.header_count,
          ),
        ),
        data.headers.length > 0 &&
          table("Headers", data.headers, [
            ["Name", (row) => row.name, "mono wrap"],
            ["Value", (row) => preview(row.value), "mono wrap"],
          ]),
      ),
    );
  get("record", { ...at, decode: true }).then(render, (error) =>
    fill(element, failure(error, undefined, topicAccess(at.topic, "READ"))),
  );
  return element;
}
