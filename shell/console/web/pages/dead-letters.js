// The dead letters of a share group, and sending them back.

import { ApiError, get, post } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { number, sentence, time, UNKNOWN } from "../lib/format.js";
import { preview } from "../lib/payload.js";
import { live } from "../lib/view.js";
import { action, badge, card, empty, field, input, muted, prose, table, topicLink } from "../lib/widgets.js";
import { groupAccess } from "./group.js";
import { jobs } from "./jobs.js";
import { recordLink } from "./record.js";

/** @param {Page} page @param {string} group */
export function deadLetters(page, group) {
  /** @param {AbortSignal} signal @returns {Promise<DeadLetters | string>} */
  const load = (signal) =>
    get("group/dead-letters", { group }, signal).catch((error) => {
      if (error instanceof ApiError && error.status === 404) return error.message;
      throw error;
    });
  /** @param {DeadLetters | string} data */
  const render = (data) =>
    typeof data === "string"
      ? card("Dead letters", empty("No dead-letter topic", prose(sentence(data))))
      : card(
          "Dead letters",
          [
            data.letters.length === 0
              ? empty(
                  data.more ? "None found so far" : "No pending dead letters",
                  "Records that the group rejects or fails on too often appear here.",
                )
              : letters(data),
            data.more &&
              h(
                "div",
                { class: "card-footer" },
                muted(prose("There may be more. `vltava group dead-letters` lists them all.")),
              ),
          ],
          [
            muted("in ", ...data.topic.split(", ").flatMap((topic, at) => [at > 0 && ", ", topicLink(topic)])),
            (data.letters.length > 0 || data.more) &&
              action(page, "Send back", () => sendBack(group, running.refresh), "small"),
          ],
        );
  const view = live(page, load, render, { ms: 15_000, access: groupAccess(group, "DESCRIBE_CONFIGS") });
  const running = jobs(page, `redrive ${group}`, view.refresh);
  return h("div", { class: "stack" }, running.element, view.element);
}

/** @param {DeadLetters} data */
function letters({ letters }) {
  return table("Dead letters", letters, [
    ["Time", (letter) => recordLink(letter, time(letter.timestamp).slice(0, 19)), "mono"],
    [
      "Source",
      ({ source }) => (source ? recordLink(source, `${source.topic}-${source.partition}@${source.offset}`) : UNKNOWN),
      "mono",
    ],
    ["Deliveries", (letter) => number(letter.delivery_count), "number"],
    ["Status", (letter) => badge(letter.status, letter.status === "pending" ? "warn" : "bad")],
    ["Value", (letter) => preview(letter.value), "mono wide"],
    ["Error", (letter) => letter.error ?? UNKNOWN, "wrap"],
  ]);
}

/** @param {string} group @param {() => void} started */
function sendBack(group, started) {
  const limit = input({ type: "number", min: 1, placeholder: "All" });
  formDialog({
    title: "Send dead letters back",
    text: "The pending letters are produced to their source topics again, oldest first. Every other group that reads those topics receives them again too.",
    body: field("Letters at most", limit),
    label: "Send back",
    isDestructive: true,
    async submit() {
      await post("group/redrive", { group, limit: limit.value, confirm: group });
      started();
      return undefined;
    },
  });
}
