// Mirror links, with their lag, time remaining and safe point.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, duration, number, sentence, UNKNOWN } from "../lib/format.js";
import { live } from "../lib/view.js";
import { badge, card, empty, header, muted, notice, prose, stats, table, topicLink } from "../lib/widgets.js";

/** @type {Record<string, Tone>} */
const TONES = { mirroring: "good", paused: "warn", failing: "bad", stopped: "bad", promoting: "info" };

/** @param {number | null} ms */
const span = (ms) => (ms === null ? "Unknown" : duration(ms / 1000));

/** @param {AbortSignal} [signal] @returns {Promise<{links: MirrorLink[]}>} */
export const loadMirrors = (signal) => get("mirrors", {}, signal);

/** @param {Page} page */
export function mirrors(page) {
  const view = live(page, loadMirrors, ({ links }) =>
    links.length
      ? links.map(section)
      : card(null, empty("No mirror links", prose("`vltava mirror create` copies topics from another cluster."))),
  );
  return [
    header("Mirrors", { detail: prose("Copies of other clusters' topics. Manage them with `vltava mirror`.") }),
    view.element,
  ];
}

/** @param {MirrorLink} link */
function section(link) {
  return h(
    "section",
    { class: "stack", "aria-label": `Link ${link.link}` },
    h(
      "h2",
      {},
      link.link,
      " ",
      muted(`from ${link.source ?? UNKNOWN} `),
      badge(sentence(link.state), TONES[link.state]),
    ),
    link.problems.map((text) => notice("bad", null, prose(text))),
    link.refusal && notice("warn", "The last promotion was refused", h("p", {}, prose(link.refusal))),
    link.notes.map((text) => notice("info", null, prose(text))),
    link.state !== "promoted" &&
      stats([
        ["Lag", span(link.lag_ms), link.lag_offsets !== null && count(link.lag_offsets, "offset")],
        ["Time remaining", span(link.remaining_ms), `Copying ${bytes(link.bytes_per_second)}/s`],
        ["Safe point age", span(link.safe_point_age_ms), link.delayed_by && `Delayed by: ${link.delayed_by}`],
      ]),
    card(null, link.topic_count ? topics(link) : empty("No topics yet", "Matching topics of the source appear here.")),
  );
}

/** @param {MirrorLink} link */
function topics(link) {
  return [
    table(`Topics of ${link.link}`, link.topics, [
      ["Topic", (row) => topicLink(row.topic), "name"],
      ["Phase", (row) => badge(sentence(row.phase))],
      ["Partitions", (row) => number(row.partitions), "number"],
      ["Lag", (row) => (row.lag_ms === null ? UNKNOWN : span(row.lag_ms)), "number"],
      ["Offsets behind", (row) => number(row.lag_offsets), "number"],
    ]),
    link.topic_count > link.topics.length &&
      h(
        "div",
        { class: "card-footer" },
        muted(`The ${link.topics.length} of ${count(link.topic_count, "topic")} with the most lag`),
      ),
  ];
}
