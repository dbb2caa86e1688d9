// The progress and result of the user's latest job on one subject.

import { get, post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, number, sentence } from "../lib/format.js";
import { live } from "../lib/view.js";
import { action, badge, card, notice, prose } from "../lib/widgets.js";

/** @type {Record<Job["state"], Tone>} */
const TONES = { running: "info", done: "good", failed: "bad", stopped: "warn" };

/** @param {Page} page @param {string} subject @param {() => void} changed Called when the job starts or ends. */
export function jobs(page, subject, changed) {
  /** @type {string | undefined} */
  let known;
  /** @param {{jobs: Job[]}} data */
  const render = (data) => {
    const job = data.jobs.find((each) => each.subject === subject);
    const state = `${job?.id} ${job?.state}`;
    if (known !== undefined && known !== state) changed();
    known = state;
    return (
      job &&
      card(
        sentence(job.title),
        h(
          "div",
          { class: "card-body stack" },
          job.state === "running" && progress(job),
          job.result && h("p", {}, prose(sentence(job.result))),
          job.warnings.map((warning) => notice("warn", null, prose(sentence(warning)))),
        ),
        [
          badge(job.state, TONES[job.state]),
          job.state === "running" &&
            action(page, "Stop", () => post("job/stop", { id: job.id }).finally(view.refresh), "small"),
        ],
      )
    );
  };
  /** @type {ReturnType<typeof live>} */
  const view = live(page, (signal) => get("jobs", {}, signal), render, { ms: 1000, isOptional: true });
  return view;
}

/** @param {Job} job */
function progress({ progress: { position, total, unit, message } }) {
  const format = unit === "bytes" ? bytes : number;
  return [
    h("progress", { "aria-label": "Progress", max: total || 1, value: total ? position : null }),
    h("p", { class: "muted" }, format(position), total ? ` of ${format(total)}` : " done", message && `, ${message}`),
  ];
}
