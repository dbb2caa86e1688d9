// One group: its lag and the trend of it, its partitions and its members.

import { get, post } from "../lib/api.js";
import { chart } from "../lib/chart.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { compact, count, duration, number, sentence, UNKNOWN } from "../lib/format.js";
import { live, pager } from "../lib/view.js";
import { action, bar, card, empty, header, href, muted, stats, table, topicLink } from "../lib/widgets.js";
import { deadLetters } from "./dead-letters.js";
import { stateBadge } from "./groups.js";
import { resetOffsets } from "./reset.js";

const SAMPLES_MAX = 200;
const TREND_MS = 60_000;

/** @typedef {{time: number, lag: number | null, seconds: number | null}} LagSample */

/** @param {string} group @param {string} operation */
export const groupAccess = (group, operation) => ({ resource_type: "GROUP", resource_name: group, operation });

/** @param {Page} page */
export function group(page) {
  const id = page.query.get("group") ?? "";
  /** @type {LagSample[]} */
  let samples = [];
  /** @type {string[]} */
  let topics = [];
  const queue = h("div", { class: "stack" });
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    /** @type {Group} */
    const data = await get("group", { group: id, skip: page.query.get("skip") }, signal);
    const lag = data.lag_complete && data.lag !== null ? Number(data.lag) : null;
    samples = [...samples.slice(1 - SAMPLES_MAX), { time: data.time, lag, seconds: data.lag_seconds }];
    topics = data.topics;
    if (data.type === "share" && !queue.firstChild) queue.append(deadLetters(page, id));
    return data;
  };
  /** @param {Group} data */
  const render = (data) => [
    summary(data, samples),
    charts(data, samples),
    partitions(data, pager(page, data.partition_count, view.refresh)),
    members(data),
  ];
  /** @type {ReturnType<typeof live>} */
  const view = live(page, load, render, { ms: 3000, access: groupAccess(id, "DESCRIBE") });
  const actions = [
    action(page, "Reset offsets", () => resetOffsets(id, topics, view.changed)),
    action(page, "Delete group", () => remove(id), "danger"),
  ];
  return [header(id, { parent: ["Groups", href("groups")], actions }), view.element, queue];
}

/** @param {LagSample[]} samples @returns {[string, string]} */
function trend(samples) {
  const last = samples[samples.length - 1];
  const first = samples.find((sample) => sample.lag !== null && last.time - sample.time <= TREND_MS);
  if (last.lag === null || !first || first.lag === null || last.time - first.time < 1000)
    return [UNKNOWN, last.lag === null ? "the lag is unknown" : "collecting samples"];
  const rate = (last.lag - first.lag) / ((last.time - first.time) / 1000);
  if (last.lag === 0) return ["Caught up", "nothing is waiting"];
  if (rate === 0) return ["Steady", "no change"];
  return rate > 0
    ? ["Rising", `by ${compact(rate)} records/s`]
    : ["Falling", `caught up in ${duration(last.lag / -rate)}`];
}

/** @param {Group} data @param {LagSample[]} samples */
function summary(data, samples) {
  return stats([
    ["Type", [sentence(data.type), " ", stateBadge(data.state)], data.assignor && `${data.assignor} assignor`],
    ["Members", number(data.member_count), count(data.partition_count, "partition")],
    [
      data.type === "share" ? "Backlog" : "Lag",
      number(data.lag),
      data.lag_complete
        ? "records"
        : data.uncommitted_records
          ? `records, and up to ${number(data.uncommitted_records)} in partitions without a commit`
          : "records, in the partitions that report it",
    ],
    ["Lag in time", duration(data.lag_seconds), "oldest unread record"],
    ["Trend", ...trend(samples)],
  ]);
}

/** @param {Group} data @param {LagSample[]} samples */
function charts({ type }, samples) {
  return h(
    "div",
    { class: "charts" },
    chart(
      type === "share" ? "Backlog" : "Lag",
      "since this page opened",
      samples.map(({ time, lag }) => ({ time, values: { Records: lag } })),
      compact,
    ),
    chart(
      "Lag in time",
      "since this page opened",
      samples.map(({ time, seconds }) => ({ time, values: { Seconds: seconds } })),
      compact,
    ),
  );
}

/** @param {Group} data @param {Child} pages */
function partitions({ partitions, type }, pages) {
  const most = Math.max(...partitions.map((row) => Number(row.lag)));
  return card("Partitions", [
    partitions.length === 0
      ? empty("No offsets", "The group has no assignment, and has not committed an offset.")
      : table("Partitions", partitions, [
          ["Topic", (row) => topicLink(row.topic), "name"],
          ["Partition", (row) => row.partition, "number"],
          ["Assigned to", (row) => row.clients.join(", ") || muted("nobody"), "wrap"],
          [
            type === "share" ? "Start offset" : "Committed",
            (row) =>
              row.offset === null
                ? UNKNOWN
                : h(
                    "a",
                    {
                      href: href("topic", {
                        topic: row.topic,
                        partition: row.partition,
                        from: "offset",
                        offset: row.offset,
                      }),
                    },
                    number(row.offset),
                  ),
            "number",
          ],
          ["End offset", (row) => number(row.end_offset), "number"],
          ["Lag in time", (row) => duration(row.lag_seconds), "number"],
          [
            type === "share" ? "Backlog" : "Lag",
            (row) => [number(row.lag), bar(Number(row.lag) / most, "warn")],
            "number",
          ],
        ]),
    pages,
  ]);
}

/** @param {Group} data */
function members({ members, type, member_count: total }) {
  return card(
    "Members",
    members.length === 0
      ? empty("No members", "No consumer of this group is running.")
      : table("Members", members, [
          ["Client", (member) => [member.client, member.instance && muted(` (${member.instance})`)], "wrap"],
          ["Host", (member) => member.host.replace(/^\//, ""), "mono"],
          ["Member id", (member) => member.member, "mono wrap"],
          type === "streams" && ["Active tasks", (member) => member.tasks?.active.join(", ") || UNKNOWN, "wrap"],
          type === "streams" && ["Standby tasks", (member) => member.tasks?.standby.join(", ") || UNKNOWN, "wrap"],
          [
            "Assignment",
            (member) =>
              member.assignment.length === 0
                ? muted("none")
                : member.assignment.map(({ topic, partitions }) =>
                    h("div", {}, topicLink(topic), muted(` ${partitions.join(", ")}`)),
                  ),
            "wrap",
          ],
        ]),
    total > members.length && muted(`first ${members.length} of ${number(total)}`),
  );
}

/** @param {string} group */
function remove(group) {
  formDialog({
    title: "Delete group",
    text: "This deletes the group with its offsets. Its consumers then start from their `auto.offset.reset`.",
    typed: group,
    label: "Delete",
    isDestructive: true,
    access: groupAccess(group, "DELETE"),
    async submit() {
      await post("group/delete", { group, confirm: group });
      location.hash = href("groups");
      return `Deleted group ${group}`;
    },
  });
}
