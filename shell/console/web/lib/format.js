// Formats numbers, sizes and times.

export const UNKNOWN = "–";
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {Int64 | null | undefined} value */
export function number(value) {
  if (value === null || value === undefined) return UNKNOWN;
  return (typeof value === "string" && /^-?\d+$/.test(value) ? BigInt(value) : Number(value)).toLocaleString("en");
}

/** @param {number} value */
export function compact(value) {
  return COMPACT.format(value);
}

/** @param {Int64} value @param {string} noun */
export function count(value, noun) {
  return `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (value === null || value === undefined) return UNKNOWN;
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(value || 1) / 10)));
  return `${(value / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number | null} seconds */
export function duration(seconds) {
  if (seconds === null) return UNKNOWN;
  const whole = Math.round(seconds);
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  if (whole < 86_400) return `${Math.floor(whole / 3600)} h ${Math.floor(whole / 60) % 60} min`;
  return `${Math.floor(whole / 86_400)} d ${Math.floor(whole / 3600) % 24} h`;
}

/** In the browser's time zone. A producer can set any timestamp, also one that is no date. @param {Int64} ms */
export function time(ms) {
  const date = new Date(Number(ms));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  if (Number(ms) < 0 || Number.isNaN(local.getTime())) return String(ms);
  return local.toISOString().replace("T", " ").replace("Z", "");
}

/** @param {string} text */
export function sentence(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
