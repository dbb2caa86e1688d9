// A searchable table of a topic's or a broker's settings.

import { get } from "./api.js";
import { fill, h } from "./dom.js";
import { bytes, duration, UNKNOWN } from "./format.js";
import { live } from "./view.js";
import { action, badge, card, empty, input, muted, table } from "./widgets.js";

/** @type {Record<string, number>} */
const SECONDS = { ms: 0.001, seconds: 1, minutes: 60, hours: 3600 };

/** A time or size in larger units, or nothing. @param {string} name @param {string | null} text */
function readable(name, text) {
  if (!/^-?\d+$/.test(text ?? "")) return "";
  const [value, seconds] = [Number(text), SECONDS[name.split(".").at(-1) ?? ""]];
  if (value >= 2 ** 63 || (value === -1 && name.includes("retention."))) return "unlimited";
  if (seconds) return value * seconds >= 60 ? duration(value * seconds) : "";
  const isSize = /\.bytes(\.|$)|buffer\.size$/.test(name) && value >= 1024;
  return isSize ? bytes(value) + (name.endsWith(".per.second") ? "/s" : "") : "";
}

/** An input for a setting, and a line that repeats its value in larger units. @param {Config} config */
export function valueInput({ name, value, sensitive }) {
  const units = h("p", { class: "muted" }, readable(name, value));
  const box = input({ value, type: sensitive ? "password" : "text" });
  box.addEventListener("input", () => fill(units, readable(name, box.value)));
  return { box, units };
}

/**
 * @param {Page} page
 * @param {{path: string, query: Query, access: Query, own: string[], edit: (config: Config, done: () => void) => void}} resource
 *   The sources in `own` are listed first.
 */
export function configTable(page, { path, query, access, own, edit }) {
  const label = "Search settings";
  const search = input({ type: "search", "aria-label": label, placeholder: label, oninput: () => view.refresh() });
  /** @param {Config} config */
  const shown = ({ name, value, sensitive }) =>
    sensitive ? muted("hidden") : value === "" ? muted("empty") : [value ?? UNKNOWN, " ", muted(readable(name, value))];
  /** @param {{configs: Config[]}} data */
  const render = ({ configs }) => {
    const rows = configs.filter((config) => config.name.includes(search.value.trim().toLowerCase()));
    rows.sort((one, other) => Number(own.includes(other.source)) - Number(own.includes(one.source)));
    if (rows.length === 0) return card(null, empty("No setting matches"));
    return card(
      null,
      table("Configuration", rows, [
        ["Setting", (config) => config.name, "mono"],
        ["Value", shown, "mono wide"],
        ["Source", (config) => badge(config.source, own.includes(config.source) ? "info" : "plain")],
        [
          "",
          (config) => !config.read_only && action(page, "Edit", () => edit(config, view.changed), "small", config.name),
          "end",
        ],
      ]),
    );
  };
  /** @type {ReturnType<typeof live>} */
  const view = live(page, (signal) => get(path, query, signal), render, { access });
  return h("div", { class: "stack" }, h("div", { class: "toolbar" }, search), view.element);
}
