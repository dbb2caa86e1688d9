// The list of groups.

import { h } from "../lib/dom.js";
import { number, sentence } from "../lib/format.js";
import { list } from "../lib/view.js";
import {
  badge,
  bar,
  card,
  empty,
  groupLink,
  header,
  incomplete,
  muted,
  select,
  table,
  topicLink,
} from "../lib/widgets.js";

/** @param {Page} page */
export function groups(page) {
  /** @param {Paged & {groups: GroupSummary[]}} data @param {Child} pages */
  const render = (data, pages) =>
    incomplete(data) ??
    card(null, [
      data.total
        ? groupTable(data.groups, true)
        : page.query.has("search") || page.query.has("type")
          ? empty("No group matches", "Change the search or the type.")
          : empty("No groups yet", "A group appears when its first consumer joins."),
      pages,
    ]);
  const view = list(page, "groups", ["search", "type"], render);
  /** @type {[string, string][]} */
  const types = ["classic", "consumer", "share", "streams"].map((name) => [name, sentence(name)]);
  const type = select([["", "All types"], ...types], page.query.get("type"), {
    "aria-label": "Type",
    onchange: () => view.filter({ type: type.value }),
  });
  return [header("Groups"), h("div", { class: "toolbar" }, view.search("Search groups"), type), view.element];
}

/** @param {string} state */
export function stateBadge(state) {
  return badge(
    state || "unknown",
    state === "Stable" ? "good" : ["", "Empty", "Dead"].includes(state) ? "plain" : "warn",
  );
}

/** @param {GroupSummary[]} rows @param {boolean} hasTopics */
export function groupTable(rows, hasTopics) {
  const most = Math.max(...rows.map((row) => Number(row.lag)));
  return table("Groups", rows, [
    ["Group", (row) => groupLink(row.group), "name"],
    ["Type", (row) => row.type],
    ["State", (row) => stateBadge(row.state)],
    hasTopics && [
      "Topics",
      (row) => [
        row.topics.map((topic, index) => [index > 0 && ", ", topicLink(topic)]),
        row.topic_count > row.topics.length && muted(` and ${row.topic_count - row.topics.length} more`),
      ],
      "wrap",
    ],
    [
      "Lag",
      (row) => [
        row.lag !== null && !row.lag_complete && "at least ",
        number(row.lag),
        bar(Number(row.lag) / most, "warn"),
      ],
      "number",
    ],
  ]);
}
