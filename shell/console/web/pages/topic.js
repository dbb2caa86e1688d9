// One topic: its records, partitions, groups and configuration.

import { get, post } from "../lib/api.js";
import { configTable, valueInput } from "../lib/configs.js";
import { formDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { bytes, number } from "../lib/format.js";
import { list, live, pager } from "../lib/view.js";
import {
  action,
  badge,
  bar,
  card,
  checkbox,
  empty,
  field,
  header,
  href,
  incomplete,
  input,
  stats,
  table,
} from "../lib/widgets.js";
import { groupTable } from "./groups.js";
import { replica, replicaLegend } from "./overview.js";
import { records } from "./records.js";
import { replicationBadge, skew } from "./topics.js";

const TABS = { records: "Records", partitions: "Partitions", groups: "Groups", configuration: "Configuration" };

/** @param {string} topic @param {string} operation */
export const topicAccess = (topic, operation) => ({ resource_type: "TOPIC", resource_name: topic, operation });

/** @param {Page} page */
export function topic(page) {
  const [name, tab] = [page.query.get("topic") ?? "", page.query.get("tab") ?? "records"];
  const tabs = h(
    "nav",
    { class: "tabs", "aria-label": "Topic" },
    Object.entries(TABS).map(([key, label]) =>
      h("a", { href: href("topic", { topic: name, tab: key }), "aria-current": key === tab && "page" }, label),
    ),
  );
  // The tab's content has its own state, so it is built once, when the topic is known to exist.
  const below = h("div", { class: "stack" });
  const actions = h("div", { class: "actions" });
  let partitionCount = 0;
  /** @param {Topic} data */
  const render = (data) => {
    if (partitionCount === 0 && tab !== "partitions") {
      below.append(
        tab === "groups"
          ? groups(page)
          : tab === "configuration"
            ? configuration(page, name)
            : records(page, data, view.changed),
      );
    }
    if (partitionCount === 0 && !data.internal) fill(actions, changes());
    partitionCount = data.partition_count;
    return [
      summary(data),
      tabs,
      tab === "partitions" && partitions(data, pager(page, data.partition_count, view.refresh)),
    ];
  };
  /** @param {AbortSignal} signal @returns {Promise<Topic>} */
  const load = (signal) => get("topic", { topic: name, skip: tab === "partitions" && page.query.get("skip") }, signal);
  /** @type {ReturnType<typeof live>} */
  const view = live(page, load, render, { access: topicAccess(name, "DESCRIBE") });
  const changes = () => [
    action(page, "Add partitions", () => addPartitions(name, partitionCount, view.changed)),
    action(page, "Empty topic", () => emptyTopic(name), "danger"),
    action(page, "Delete topic", () => remove(name), "danger"),
  ];
  return [header(name, { parent: ["Topics", href("topics")], actions }), view.element, below];
}

/** @param {Topic} data */
function summary(data) {
  /** @type {Parameters<typeof stats>[0]} */
  const tiering = data.tiered ? [["Tiered storage", number(data.upload_lag), "records not uploaded"]] : [];
  return stats([
    ["Records", number(data.records)],
    ["Size", bytes(data.size_bytes), data.tiered && "on local disks"],
    ["Partitions", number(data.partition_count)],
    ["Skew", skew(data)],
    ["Replicas", [number(data.replication_factor), " ", replicationBadge(data)]],
    ...tiering,
  ]);
}

/** @param {Topic} data @param {Child} pages */
function partitions({ partitions, tiered }, pages) {
  const largest = Math.max(...partitions.map((partition) => partition.size_bytes ?? 0));
  return card(
    "Partitions",
    [
      table("Partitions", partitions, [
        ["Partition", (row) => h("b", {}, row.partition)],
        ["Leader", (row) => (row.leader === null ? badge("offline", "bad") : `Broker ${row.leader}`)],
        [
          "Replicas",
          (row) =>
            h(
              "div",
              { class: "chips" },
              row.replicas.map((broker) => replica(row, broker, broker)),
            ),
        ],
        ["ISR", (row) => `${row.isr.length} of ${row.replicas.length}`],
        ["Start offset", (row) => number(row.start_offset), "number"],
        tiered && ["Local start", (row) => number(row.tiering?.local_start_offset), "number"],
        tiered && ["Last tiered", (row) => number(row.tiering?.last_tiered_offset), "number"],
        ["End offset", (row) => number(row.end_offset), "number"],
        ["Size", (row) => [bytes(row.size_bytes), largest > 0 && bar((row.size_bytes ?? 0) / largest)], "number"],
      ]),
      pages,
    ],
    replicaLegend(),
  );
}

/** @param {Page} page */
function groups(page) {
  /** @param {Paged & {groups: GroupSummary[]}} data @param {Child} pages */
  const render = (data, pages) =>
    incomplete(data) ??
    card(null, [
      data.total
        ? groupTable(data.groups, false)
        : empty("No groups", "No group that you may describe has offsets in this topic."),
      pages,
    ]);
  return list(page, "topic/groups", ["topic"], render).element;
}

/** @param {Page} page @param {string} name */
function configuration(page, name) {
  return configTable(page, {
    path: "topic/configs",
    query: { topic: name },
    access: topicAccess(name, "DESCRIBE_CONFIGS"),
    own: ["topic"],
    edit: (config, done) => edit(name, config, done),
  });
}

/** @param {string} topic @param {Config} config @param {() => void} done */
function edit(topic, config, done) {
  const { box: value, units } = valueInput(config);
  const restore = input({ type: "checkbox", onchange: () => Object.assign(value, { disabled: restore.checked }) });
  const isDestructive = config.destructive;
  formDialog({
    title: `Edit ${config.name}`,
    text: isDestructive
      ? "A change of this setting can delete records or their backup. They cannot be restored."
      : undefined,
    body: [
      field("Value", value, config.documentation ?? undefined),
      units,
      config.source === "topic" && checkbox("Restore the default", restore),
    ],
    label: "Save",
    isDestructive,
    access: topicAccess(topic, "ALTER_CONFIGS"),
    async submit() {
      await post("topic/configure", {
        topic,
        configs: { [config.name]: restore.checked ? null : value.value },
        confirm: topic,
      });
      done();
      return `Saved ${config.name}`;
    },
  });
}

/** @param {string} topic @param {number} current @param {() => void} done */
function addPartitions(topic, current, done) {
  const total = input({ type: "number", min: current + 1, value: current + 1, required: true });
  formDialog({
    title: "Add partitions",
    text: "Partitions cannot be removed again. Keys then map to other partitions, so new records of a key may overtake its older ones.",
    body: field("Total partitions", total, `The topic has ${current}.`),
    label: "Add partitions",
    access: topicAccess(topic, "ALTER"),
    async submit() {
      await post("topic/add-partitions", { topic, partitions: total.value, confirm: topic });
      done();
      return `${topic} has ${total.value} partitions`;
    },
  });
}

/** @param {string} topic */
function remove(topic) {
  formDialog({
    title: "Delete topic",
    text: "This deletes the topic with all its records, and cannot be undone.",
    typed: topic,
    label: "Delete",
    isDestructive: true,
    access: topicAccess(topic, "DELETE"),
    async submit() {
      await post("topic/delete", { topic, confirm: topic });
      location.hash = href("topics");
      return `Deleted topic ${topic}`;
    },
  });
}

/** @param {string} topic */
function emptyTopic(topic) {
  formDialog({
    title: "Empty topic",
    text: "This deletes all records. The topic keeps its configuration, and its offsets continue.",
    typed: topic,
    label: "Empty",
    isDestructive: true,
    access: topicAccess(topic, "DELETE"),
    async submit() {
      await post("topic/empty", { topic, confirm: topic });
      // Reloads the page with its records.
      dispatchEvent(new Event("hashchange"));
      return `Emptied topic ${topic}`;
    },
  });
}
