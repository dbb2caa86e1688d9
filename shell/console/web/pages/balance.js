// Drains a broker or balances the cluster, with a preview and progress.

import { get, post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { bytes, count, duration, sentence } from "../lib/format.js";
import { list, live } from "../lib/view.js";
import {
  action,
  card,
  checkbox,
  empty,
  field,
  header,
  input,
  muted,
  notice,
  prose,
  table,
  topicLink,
} from "../lib/widgets.js";
import { clusterAccess } from "./acls.js";
import { jobs } from "./jobs.js";
import { brokers } from "./overview.js";

/** @param {Page} page */
export function balance(page) {
  /** @param {Overview} data */
  const renderBrokers = (data) =>
    brokers(
      data.brokers,
      data,
      (broker) =>
        broker.replicas > 0 &&
        action(page, "Drain", () => choose(broker.id, job.refresh), "small", `broker ${broker.id}`),
    );
  /** @param {Paged & {reassignments: Reassignment[]}} data @param {Child} pages */
  const renderMoves = (data, pages) =>
    card(
      "Reassignments in progress",
      [
        data.total === 0
          ? empty("No partition is moving")
          : table("Reassignments", data.reassignments, [
              ["Topic", (row) => topicLink(row.topic), "name"],
              ["Partition", (row) => row.partition, "number"],
              ["Target", (row) => row.replicas.join(", ")],
              ["Adding", (row) => row.adding.join(", ")],
              ["Removing", (row) => row.removing.join(", ")],
              ["Left to copy", (row) => bytes(row.bytes_left), "number"],
              ["Time left", (row) => duration(row.seconds_left), "number"],
            ]),
        pages,
      ],
      action(
        page,
        data.total > 0 ? "Cancel all" : "Remove throttles",
        () => cancel(changed, data.total > 0),
        "small danger",
      ),
    );
  const cluster = live(page, (signal) => get("overview", {}, signal), renderBrokers);
  const moves = list(page, "reassignments", [], renderMoves, clusterAccess("DESCRIBE"));
  const changed = () => {
    cluster.changed();
    moves.changed();
  };
  /** @type {ReturnType<typeof live>} */
  const job = jobs(page, "reassignment", changed);
  const actions = action(page, "Balance cluster", () => choose(null, job.refresh), "primary");
  return [
    header("Balance", {
      detail: "Spread replicas and leaders evenly, or drain a broker before you remove it.",
      actions,
    }),
    job.element,
    cluster.element,
    moves.element,
  ];
}

/** @param {number | null} drain @param {() => void} started */
function choose(drain, started) {
  const throttle = input({ placeholder: "None" });
  const fewer = input({ type: "checkbox" });
  formDialog({
    title: drain === null ? "Balance cluster" : `Drain broker ${drain}`,
    text: "The plan keeps replicas spread over racks. Nothing moves until you confirm it.",
    body: [
      field("Throttle", throttle, "The replication rate for each broker, such as `50MB/s`."),
      drain !== null && checkbox("Reduce the replication factor where no other broker is free", fewer),
    ],
    label: "Preview",
    access: clusterAccess("DESCRIBE"),
    async submit() {
      const options = { drain, throttle: throttle.value, allow_fewer_replicas: fewer.checked };
      /** @type {ReassignmentPlan} */
      const plan = await get("reassignment/plan", options);
      setTimeout(() => confirmPlan(plan, options, started));
      return undefined;
    },
  });
}

/** @param {ReassignmentPlan} plan @param {Query} options @param {() => void} started */
function confirmPlan(plan, options, started) {
  const hasWork = plan.total > 0 || plan.elections > 0;
  const moves = `${count(plan.total, "partition")} to move and ${bytes(plan.bytes)} to copy, in about ${duration(plan.estimated_seconds)}.`;
  formDialog({
    title: `Plan: ${plan.title}`,
    text: plan.total
      ? moves
      : hasWork
        ? `Nothing to move. ${count(plan.elections, "partition")} will return to the preferred leader.`
        : "There is nothing to move.",
    body: [
      plan.notes.map((note) => notice("warn", null, prose(sentence(note)))),
      plan.total > 0 &&
        table("Moves", plan.moves, [
          ["Topic", (move) => move.topic],
          ["Partition", (move) => move.partition, "number"],
          ["From", (move) => move.from.join(", ")],
          ["To", (move) => move.to.join(", ")],
          ["Copies", (move) => bytes(move.bytes), "number"],
          ["Reason", (move) => move.reasons.join(", ")],
        ]),
      plan.total > plan.moves.length && muted(`And ${plan.total - plan.moves.length} more.`),
    ],
    label: "Start",
    isDisabled: !hasWork,
    isWide: true,
    access: clusterAccess("ALTER"),
    async submit() {
      await post("reassignment/start", { ...options, confirm: plan.title });
      started();
      return undefined;
    },
  });
}

/** @param {() => void} done @param {boolean} hasMoves If not, a stopped job may still have left its throttle. */
function cancel(done, hasMoves) {
  formDialog({
    title: hasMoves ? "Cancel all reassignments" : "Remove throttles",
    text: "The throttles of reassignments are removed, and standing ones remain. Any partition that is moving returns to its previous replicas, whoever started the move.",
    label: hasMoves ? "Cancel reassignments" : "Remove",
    isDestructive: true,
    access: clusterAccess("ALTER"),
    async submit() {
      /** @type {{cancelled: number, warnings?: string[]}} */
      const { cancelled, warnings } = await post("reassignment/cancel", { confirm: "cancel" });
      done();
      if (warnings)
        throw new Error(
          `${cancelled ? `Cancelled ${count(cancelled, "reassignment")}, but ` : ""}${warnings.join("; ")}`,
        );
      return cancelled ? `Cancelled ${count(cancelled, "reassignment")}` : "Removed the throttles";
    },
  });
}
