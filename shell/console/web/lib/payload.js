// Shows a key, value or header decoded with its schema, or as text, JSON, hex, an integer or a UUID.

import { fill, h } from "./dom.js";
import { bytes, sentence } from "./format.js";
import { badge, href, muted, notice } from "./widgets.js";

/** A browser takes seconds to lay out more. */
export const SHOWN_CHARACTERS_MAX = 200_000;
const HEX_BYTES_MAX = 16_384;
const COLORED_TOKENS_MAX = 20_000;
const INDENT_MAX = 40;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** @param {NonNullable<Payload>} payload */
function octets({ text, base64 }) {
  return text === undefined
    ? Uint8Array.from(atob(base64 ?? ""), (character) => character.charCodeAt(0))
    : new TextEncoder().encode(text);
}

/** @param {Uint8Array} data */
const hex = (data) => [...data].map((byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** A signed big-endian integer, as Kafka's serializers write it, or a UUID of 16 bytes. @param {NonNullable<Payload>} payload @param {string} format */
function decoded(payload, format) {
  const digits = () => hex(octets(payload)).replaceAll(" ", "");
  if (format === "Integer" && [2, 4, 8].includes(payload.size))
    return String(BigInt.asIntN(8 * payload.size, BigInt(`0x${digits()}`)));
  if (format === "UUID" && payload.size === 16) return digits().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** One line for a table. @param {Payload} payload @param {string} [nullLabel] @param {string} [format] */
export function preview(payload, nullLabel = "null", format = "Text") {
  if (!payload) return badge(nullLabel);
  if (format !== "Text") return decoded(payload, format) ?? muted(`no ${format === "UUID" ? format : "integer"}`);
  if (payload.decoded) return payload.decoded.text + (payload.decoded.truncated ? "…" : "");
  if (payload.size === 0) return muted("empty");
  if (payload.text === undefined) return [badge("binary", "info"), " ", hex(octets(payload).subarray(0, 48))];
  return payload.text + (payload.truncated ? "…" : "");
}

/** Links to the schema of a key or value, or marks one that could not be decoded. @param {Payload} payload @param {string} subject */
export function schemaMark(payload, subject) {
  if (payload?.decode_error)
    return [h("span", { class: "badge warn", title: sentence(payload.decode_error) }, "not decoded"), " "];
  if (!payload?.decoded) return null;
  const id = String(payload.schema_id);
  // A GUID would fill the cell.
  const label = `schema ${id.includes("-") ? id.slice(0, 8) : id}`;
  return [h("a", { class: "badge info", href: href("schema", { id, subject }) }, label), " "];
}

/** @param {Uint8Array} data */
function dump(data) {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    const text = [...row].map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(row).padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indented text for editing, or the same text if it is not JSON. @param {string} text */
export const reindent = (text) => (isJson(text) ? String(indented(text, false)) : text);

/** Indents valid JSON token by token. Parsing it would round large integers and drop repeated keys. @param {string} text */
export function indented(text, mayColor = true) {
  const tokens = text.match(JSON_TOKEN) ?? [];
  const isPlain = !mayColor || tokens.length > COLORED_TOKENS_MAX;
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const parts = tokens.map((token, index) => {
    const [before, after] = [tokens[index - 1], tokens[index + 1]];
    if (token === "{" || token === "[") {
      depth++;
      return after === "}" || after === "]" ? token : token + line();
    }
    if (token === "}" || token === "]") {
      depth--;
      return before === "{" || before === "[" ? token : line() + token;
    }
    if (token === "," || token === ":") return token === "," ? token + line() : ": ";
    if (isPlain) return token;
    return h(
      "span",
      { class: after === ":" ? "json-key" : token.startsWith('"') ? "json-string" : "json-literal" },
      token,
    );
  });
  return isPlain ? parts.join("") : parts;
}

/** @param {string} title @param {Payload} payload @param {string} nullText @param {Child} download @param {Child} [mark] */
export function payloadView(title, payload, nullText, download, mark) {
  const heading = h("h3", {}, title, " ", mark, payload && muted(bytes(payload.size)));
  if (!payload) return h("section", { class: "payload" }, heading, h("p", { class: "muted" }, nullText));
  const data = octets(payload);
  const text = payload.text ?? new TextDecoder().decode(data);
  const hasJson =
    payload.text !== undefined && !payload.truncated && text.length <= SHOWN_CHARACTERS_MAX && isJson(text);
  const [pre, note] = [h("pre", { tabindex: 0, role: "group", "aria-label": title }), h("p", { class: "muted" })];
  const tabs = [
    ...(payload.decoded ? ["Decoded"] : []),
    ...(hasJson ? ["JSON"] : []),
    "Text",
    "Hex",
    ...["Integer", "UUID"].filter((name) => decoded(payload, name)),
  ].map((name) => h("button", { type: "button", onclick: () => show(name) }, name));
  /** @param {string} name */
  const show = (name) => {
    for (const tab of tabs) tab.setAttribute("aria-pressed", String(tab.textContent === name));
    pre.classList.toggle("hex", name === "Hex");
    if (name === "Decoded" && payload.decoded) return showDecoded(pre, note, payload.decoded);
    fill(
      pre,
      name === "JSON"
        ? indented(text)
        : name === "Hex"
          ? dump(data.subarray(0, HEX_BYTES_MAX))
          : (decoded(payload, name) ?? text.slice(0, SHOWN_CHARACTERS_MAX)),
    );
    const isCut =
      payload.truncated || (name === "Hex" ? data.length > HEX_BYTES_MAX : text.length > SHOWN_CHARACTERS_MAX);
    fill(
      note,
      payload.text === undefined && "This is not valid UTF-8. ",
      isCut && `Only the beginning is shown. Download it for all ${bytes(payload.size)}.`,
    );
  };
  const plain = payload.text === undefined ? "Hex" : hasJson && /^\s*[[{]/.test(text) ? "JSON" : "Text";
  show(payload.decoded ? "Decoded" : plain);
  const views = h("div", { class: "segments", role: "group", "aria-label": `${title} format` }, tabs);
  return h(
    "section",
    { class: "payload" },
    h("div", { class: "row" }, heading, h("div", { class: "actions" }, views, download)),
    payload.decode_error && notice("warn", null, sentence(payload.decode_error)),
    pre,
    note,
  );
}

/** @param {HTMLElement} pre @param {HTMLElement} note @param {Decoded} json */
function showDecoded(pre, note, { text, size, truncated }) {
  const isCut = truncated || text.length > SHOWN_CHARACTERS_MAX;
  fill(pre, isCut ? text.slice(0, SHOWN_CHARACTERS_MAX) : indented(text));
  fill(note, isCut && `Only the beginning is shown. An export has all ${bytes(size)} of JSON.`);
}
