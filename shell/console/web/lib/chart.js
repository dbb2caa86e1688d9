// A line chart over time. Its legend shows the latest values, or those under the pointer.

import { fill, h, svg } from "./dom.js";
import { time, UNKNOWN } from "./format.js";

/** @typedef {{time: number, values: Record<string, number | null>}} Point */

const [WIDTH, HEIGHT] = [600, 120];
const SPAN_MS_MIN = 20_000;
const COLORS = 6;

/** A round number at or above the value, whose half is round too. @param {number} value */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return power * ([1, 2, 4, 6, 8, 10].find((step) => step * power >= value) ?? 10);
}

/** @param {string} title @param {string} detail @param {Point[]} points @param {(value: number) => string} format */
export function chart(title, detail, points, format) {
  const names = [...new Set(points.flatMap((point) => Object.keys(point.values)))];
  const top = ceiling(Math.max(2, ...points.flatMap((point) => Object.values(point.values).map(Number))));
  const end = points.at(-1)?.time ?? Date.now();
  const start = Math.min(points[0]?.time ?? end, end - SPAN_MS_MIN);
  /** @param {Point} point */
  const x = (point) => ((point.time - start) / (end - start)) * WIDTH;
  const lines = names.map((name, index) => {
    /** The stretches between missing values. @type {number[][][]} */
    const runs = [[]];
    for (const point of points) {
      const value = point.values[name];
      if (typeof value === "number") runs[runs.length - 1].push([x(point), HEIGHT - (value / top) * HEIGHT]);
      else runs.push([]);
    }
    return svg(
      "g",
      { class: `series-${index % COLORS}` },
      runs
        .filter((run) => run.length)
        .map((run) => [
          names.length <= 2 && svg("path", { class: "area", d: `M${run[0][0]},${HEIGHT}L${run.join("L")}V${HEIGHT}z` }),
          svg("path", { class: "line", d: `M${run.join("L")}` }),
          svg("path", { class: "line dot", d: `M${run.at(-1)}h0` }),
        ]),
    );
  });
  const legend = h("div", { class: "legend" });
  const marker = svg("path", { class: "marker" });
  /** @param {Point | undefined} point */
  const describe = (point) =>
    fill(
      legend,
      names.map((name, index) => {
        const value = point?.values[name];
        return h(
          "span",
          {},
          h("i", { class: `key series-${index % COLORS}` }),
          name,
          h("b", {}, typeof value === "number" ? format(value) : UNKNOWN),
        );
      }),
    );
  const plot = svg(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": `${title} over time` },
    svg("path", { class: "grid", d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0,${y}H${WIDTH}`).join("") }),
    lines,
    marker,
  );
  plot.addEventListener("pointermove", (event) => {
    const box = plot.getBoundingClientRect();
    const at = ((event.clientX - box.left) / box.width) * WIDTH;
    const nearest = points.toSorted((one, other) => Math.abs(x(one) - at) - Math.abs(x(other) - at))[0];
    if (nearest) marker.setAttribute("d", `M${x(nearest)},0V${HEIGHT}`);
    describe(nearest);
  });
  plot.addEventListener("pointerleave", () => {
    marker.removeAttribute("d");
    describe(points.at(-1));
  });
  describe(points.at(-1));
  const hasData = points.some((point) => Object.values(point.values).some((value) => value !== null));
  return h(
    "section",
    { class: "card chart" },
    h("div", { class: "card-header" }, h("h2", {}, title), h("span", { class: "muted" }, detail)),
    legend,
    h(
      "div",
      { class: "plot" },
      h(
        "div",
        { class: "axis-y", "aria-hidden": "true" },
        [top, top / 2, 0].map((value) => h("span", {}, hasData ? format(value) : "")),
      ),
      plot,
      !hasData && h("span", { class: "waiting" }, points.length ? "No requests" : "Collecting samples"),
      h(
        "div",
        { class: "axis-x", "aria-hidden": "true" },
        [start, end].map((ms) => h("span", {}, time(ms).slice(11, 19))),
      ),
    ),
  );
}
