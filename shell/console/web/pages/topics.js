// The list of topics, and creating one.

import { post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { bytes, number, UNKNOWN } from "../lib/format.js";
import { list, setQuery } from "../lib/view.js";
import {
  action,
  badge,
  card,
  checkbox,
  empty,
  field,
  header,
  href,
  input,
  pairs,
  select,
  table,
  topicLink,
} from "../lib/widgets.js";

/** @param {Page} page */
export function topics(page) {
  /** @param {Paged & {topics: TopicSummary[]}} data @param {Child} pages */
  const render = (data, pages) =>
    card(null, [
      data.total === 0
        ? page.query.has("search")
          ? empty("No topic matches", "Try a shorter part of the name.")
          : empty("No topics yet", "Create one, or produce a record with any Kafka client.")
        : table("Topics", data.topics, [
            ["Topic", (topic) => [topicLink(topic.topic), " ", topic.internal && badge("internal")], "name"],
            ["ISR", replicationBadge],
            ["Partitions", (topic) => number(topic.partition_count), "number"],
            ["Replicas", (topic) => number(topic.replication_factor), "number"],
            ["Records", (topic) => number(topic.records), "number"],
            ["Size", (topic) => bytes(topic.size_bytes), "number"],
            ["Skew", (topic) => skew(topic), "number"],
          ]),
      pages,
    ]);
  const view = list(page, "topics", ["search", "internal", "sort"], render);
  const internal = input({
    type: "checkbox",
    checked: page.query.has("internal"),
    onchange: () => view.filter({ internal: internal.checked }),
  });
  const sort = select(
    [
      ["name", "Sort by name"],
      ["size", "Largest first"],
      ["partitions", "Most partitions first"],
    ],
    page.query.get("sort"),
    {
      "aria-label": "Order",
      onchange: () => view.filter({ sort: sort.value }),
    },
  );
  if (page.query.has("create") && !page.session.read_only) {
    setQuery(page, { create: null });
    queueMicrotask(create);
  }
  return [
    header("Topics", { actions: action(page, "Create topic", create, "primary") }),
    h("div", { class: "toolbar" }, view.search("Search topics"), sort, checkbox("Show internal topics", internal)),
    view.element,
  ];
}

/** @param {TopicSummary} topic */
export function replicationBadge({ offline, under_replicated: behind }) {
  if (offline) return badge(`${offline} offline`, "bad");
  return behind ? badge(`${behind} under-replicated`, "warn") : badge("in sync", "good");
}

/** @param {TopicSummary} topic */
export function skew({ skew }) {
  return skew === null
    ? UNKNOWN
    : h("span", { title: "The largest partition as a multiple of the mean" }, `${skew.toFixed(1)}×`);
}

function create() {
  const name = input({ required: true, maxlength: 249 });
  const [partitions, replicas] = [0, 0].map(() => input({ type: "number", min: 1, placeholder: "Cluster default" }));
  const configs = h("textarea", { rows: 3, spellcheck: "false", placeholder: "retention.ms=86400000" });
  formDialog({
    title: "Create topic",
    label: "Create",
    body: [
      field("Name", name),
      h("div", { class: "fields" }, field("Partitions", partitions), field("Replication factor", replicas)),
      field("Configuration", configs, "One `name=value` per line."),
    ],
    async submit() {
      await post("topic/create", {
        topic: name.value,
        partitions: partitions.value,
        replication_factor: replicas.value,
        configs: Object.fromEntries(pairs(configs.value, "Configuration")),
      });
      location.hash = href("topic", { topic: name.value });
      return `Created topic ${name.value}`;
    },
  });
}
