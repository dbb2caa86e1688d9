// The overview's charts. They plot the differences between samples of the cluster's counters.

import { get } from "../lib/api.js";
import { chart } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { compact } from "../lib/format.js";
import { live } from "../lib/view.js";

const INTERVAL_MS = 2000;
const HISTORY_MS = 300_000;
/** After a longer gap, such as on another page, a difference would only be an average. */
const GAP_MS_MAX = 30_000;

/** @type {Sample[]} */
let samples = [];

/** @param {Page} page */
export function liveCharts(page) {
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    /** @type {Sample} */
    const sample = await get("charts", {}, signal);
    const isContinued = sample.time - (samples.at(-1)?.time ?? 0) < GAP_MS_MAX;
    samples = [
      ...samples.filter((old) => isContinued && old.time < sample.time && sample.time - old.time < HISTORY_MS),
      sample,
    ];
    return sample;
  };
  return live(page, load, render, { ms: INTERVAL_MS, isOptional: true }).element;
}

/** The upper bound of the bucket that holds a quantile, in milliseconds. @param {Bucket[]} before @param {Bucket[]} after @param {number} share */
function quantile(before, after, share) {
  const counts = after.map((bucket, index) => bucket.count - (before[index]?.count ?? 0));
  let left = share * counts.reduce((sum, count) => sum + count, 0);
  if (left <= 0) return null;
  for (const [index, count] of counts.entries()) {
    left -= count;
    if (left <= 0) return (after[index].below_us ?? 2 * (after[index - 1].below_us ?? 0)) / 1000;
  }
  return null;
}

/** @param {Sample} last */
function render({ local }) {
  /** @param {(before: Sample, after: Sample, rate: (difference: number) => number | null) => Record<string, number | null>} values */
  const differences = (values) =>
    samples.slice(1).map((after, index) => {
      const seconds = (after.time - samples[index].time) / 1000;
      return {
        time: after.time,
        values: values(samples[index], after, (difference) => (difference >= 0 ? difference / seconds : null)),
      };
    });
  // The sum jumps when partitions come or go.
  const records = differences((before, after, rate) => ({
    Produced:
      before.partitions === after.partitions
        ? rate(Number(BigInt(after.end_offset_sum) - BigInt(before.end_offset_sum)))
        : null,
  }));
  const traffic = differences(({ local: before }, { local: after }, rate) => ({
    In: before && after && rate(after.bytes_in - before.bytes_in),
    Out: before && after && rate(after.bytes_out - before.bytes_out),
  }));
  const latency = differences(({ local: before }, { local: after }) => ({
    p50: before && after && quantile(before.produce_latency, after.produce_latency, 0.5),
    p99: before && after && quantile(before.produce_latency, after.produce_latency, 0.99),
  }));
  const trips = samples.map(({ time, round_trips }) => ({
    time,
    values: Object.fromEntries(round_trips.map(({ broker, ms }) => [`#${broker}`, ms])),
  }));
  /** @param {number} value */
  const ms = (value) => `${compact(Number(value.toPrecision(2)))} ms`;
  /** @param {number} value */
  const bytesPerSecond = (value) =>
    `${compact(value).replace(/[KMBT]?$/, (unit) => ` ${{ K: "k", B: "G" }[unit] ?? unit}`)}B/s`;
  return h(
    "div",
    { class: "charts" },
    chart("Records", "all topics", records, (value) => `${compact(value)}/s`),
    local && chart("Throughput", `broker ${local.broker}`, traffic, bytesPerSecond),
    local && chart("Produce latency", `broker ${local.broker}`, latency, ms),
    chart("Round trip", "to each broker", trips, ms),
  );
}
