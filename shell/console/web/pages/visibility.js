// Marks the records of aborted and pending transactions.

import { get } from "../lib/api.js";
import { fill, h } from "../lib/dom.js";
import { badge } from "../lib/widgets.js";

const RECORDS_MAX = 100;
const RETRY_MS = 2000;
const PAUSE_MS = 100;
/** @type {Record<string, [label: string, tone: Tone]>} */
const BADGES = {
  aborted: ["aborted", "bad"],
  pending: ["pending transaction", "warn"],
  deleted: ["deleted", "plain"],
  unknown: ["may be aborted", "plain"],
};

/** Returns a function that makes a record's mark. Marks are updated until they are final or leave the page. @param {string} topic */
export function transactionMarks(topic) {
  /** @type {{at: string, element: HTMLElement, due: number}[]} */
  let open = [];
  const update = async () => {
    const due = open
      .filter((mark) => mark.due <= Date.now())
      .sort((one, other) => one.due - other.due)
      .slice(0, RECORDS_MAX);
    const offsets = due.map((mark) => mark.at).join(",");
    /** @type {{records?: Record<string, string>}} */
    const { records } = offsets ? await get("records/transactions", { topic, offsets }).catch(() => ({})) : {};
    for (const mark of due) {
      const state = records?.[mark.at] ?? "unknown";
      fill(mark.element, state in BADGES && [badge(...BADGES[state]), " "]);
      mark.due = state === "pending" || state === "unknown" ? Date.now() + RETRY_MS : Infinity;
    }
    open = open.filter((mark) => mark.due < Infinity && mark.element.isConnected);
    if (open.length) setTimeout(update, PAUSE_MS);
  };
  /** @param {KafkaRecord} record */
  return ({ partition, offset }) => {
    const element = h("span");
    if (open.push({ at: `${partition}:${offset}`, element, due: 0 }) === 1) setTimeout(update, PAUSE_MS);
    return element;
  };
}
