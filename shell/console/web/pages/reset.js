// Resets a group's offsets in two steps: choose the target, then confirm the preview.

import { get, post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { count, number, time } from "../lib/format.js";
import { badge, field, input, muted, notice, select, shownIf, table } from "../lib/widgets.js";
import { groupAccess } from "./group.js";

const PREVIEW_ROWS_MAX = 500;

/** @param {string} group @param {string[]} topics @param {() => void} done */
export function resetOffsets(group, topics, done) {
  const to = select([
    ["earliest", "The earliest offset"],
    ["latest", "The latest offset"],
    ["time", "A time"],
    ["offset", "An offset"],
    ["shift", "A shift from the current offset"],
  ]);
  const topic = select([["", "All of the group's topics"], ...topics]);
  const partition = input({ type: "number", min: 0, placeholder: "All" });
  const amount = input({ pattern: "-?[0-9]+", required: true });
  const when = input({
    type: "datetime-local",
    step: 1,
    required: true,
    value: time(Date.now() - 3_600_000).slice(0, 19),
  });
  formDialog({
    title: "Reset offsets",
    text: "Nothing changes until you confirm the preview.",
    body: [
      h("div", { class: "fields" }, field("Topic", topic), shownIf(topic, Boolean, field("Partition", partition))),
      field("Reset to", to),
      shownIf(
        to,
        (value) => value === "offset" || value === "shift",
        field("Number", amount, "A shift may be negative."),
      ),
      shownIf(to, (value) => value === "time", field("Time", when)),
    ],
    label: "Preview",
    access: groupAccess(group, "DESCRIBE"),
    async submit() {
      const value = to.value === "time" ? new Date(when.value).getTime() : !amount.disabled && amount.value;
      /** @type {ResetPlan} */
      const plan = await get("group/reset-preview", {
        group,
        topic: topic.value,
        partition: topic.value && partition.value,
        to: to.value,
        value,
      });
      setTimeout(() => confirmReset(group, plan, done));
      return undefined;
    },
  });
}

/** @param {string} group @param {ResetPlan} plan @param {() => void} done */
function confirmReset(group, { offsets, member_count: members }, done) {
  const moved = offsets.filter((row) => row.from !== null).map((row) => Number(row.to) - Number(row.from));
  /** @param {number} sign */
  const total = (sign) =>
    count(
      moved.reduce((sum, by) => sum + Math.max(0, sign * by), 0),
      "record",
    );
  const fresh = offsets.filter((row) => row.from === null);
  const unread = fresh.reduce((sum, row) => sum + Number(row.lag), 0);
  const effects = [
    moved.length > 0 &&
      `In ${count(moved.length, "partition")}, the group will read ${total(-1)} again and skip ${total(1)}.`,
    fresh.length > 0 &&
      `In ${count(fresh.length, "partition")} without an offset so far, it will read the last ${count(unread, "record")} and skip any before them.`,
  ];
  formDialog({
    title: "Preview of the reset",
    text: effects.filter(Boolean).join(" ") || "The group has no offsets to reset.",
    body: [
      members > 0 && notice("warn", null, `The group has ${count(members, "member")}. Stop its consumers first.`),
      table("New offsets", offsets.slice(0, PREVIEW_ROWS_MAX), [
        ["Topic", (row) => row.topic],
        ["Partition", (row) => row.partition, "number"],
        ["Current", (row) => number(row.from), "number"],
        ["New", (row) => [row.clamped && badge("clamped", "warn"), " ", h("b", {}, number(row.to))], "number"],
        ["New lag", (row) => number(row.lag), "number"],
      ]),
      offsets.length > PREVIEW_ROWS_MAX && muted(`And ${number(offsets.length - PREVIEW_ROWS_MAX)} more.`),
    ],
    label: "Reset offsets",
    isDestructive: true,
    isDisabled: members > 0 || offsets.length === 0,
    isWide: true,
    access: groupAccess(group, "READ"),
    async submit() {
      await post("group/reset", {
        group,
        offsets: offsets.map(({ topic, partition, to }) => ({ topic, partition, to })),
        confirm: group,
      });
      done();
      return `Reset ${count(offsets.length, "offset")}`;
    },
  });
}
