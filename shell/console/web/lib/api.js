// Calls the JSON API.

export class ApiError extends Error {
  /** @param {number} status 0 if there was no response. @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** A proxy can serve several consoles under one origin. */
const TOKEN = `token:${new URL(".", location.href).pathname}`;

const NO_RESPONSE =
  "The console does not respond. Its broker may be down: try again, or open the console of another broker.";

export const getToken = () => localStorage.getItem(TOKEN) ?? "";

/** @param {string | null} token */
export function setToken(token) {
  if (token) localStorage.setItem(TOKEN, token);
  else localStorage.removeItem(TOKEN);
}

/** Leaves out what is empty. @param {Query} query */
function parameters(query) {
  const given = Object.entries(query).filter(
    ([, value]) => value !== null && value !== undefined && value !== "" && value !== false,
  );
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]));
}

/** @param {Query} query */
export function encode(query) {
  const text = new URLSearchParams(parameters(query)).toString();
  return text && `?${text}`;
}

/** Keeps an integer that a number would round as a string of its digits. @param {string} text */
function parse(text) {
  /** @param {string} _key @param {unknown} value @param {{source?: string}} [context] */
  const revive = (_key, value, context) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) ? (context?.source ?? value) : value;
  return /\d{16}/.test(text) ? JSON.parse(text, revive) : JSON.parse(text);
}

/** @param {string} path @param {number} status @param {string} message */
function refused(path, status, message) {
  if (status === 401 && path !== "sign-in") dispatchEvent(new CustomEvent("signed-out", { detail: message }));
  return new ApiError(status, message);
}

/** @param {string} path @param {RequestInit} init */
async function send(path, init) {
  const headers = { "content-type": "application/json", "x-console-token": getToken() };
  const response = await fetch(`api/v1/${path}`, { ...init, headers }).catch((error) => {
    throw init.signal?.aborted ? error : new ApiError(0, NO_RESPONSE);
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  // A proxy responds in the console's place.
  if (!body.error && [502, 503, 504].includes(response.status)) throw new ApiError(0, NO_RESPONSE);
  throw refused(path, response.status, body.error ?? `HTTP status ${response.status}`);
}

/** @template T @param {string} path @param {Query} [query] @param {AbortSignal} [signal] @returns {Promise<T>} */
export async function get(path, query = {}, signal) {
  return parse(await (await send(path + encode(query), { signal })).text());
}

/** @template T @param {string} path @param {object} body @returns {Promise<T>} */
export async function post(path, body) {
  return parse(await (await send(path, { method: "POST", body: JSON.stringify(body) })).text());
}

/**
 * Passes the events of a stream to `handle`, as many at a time as have arrived, and returns its `end` event.
 * @param {string} path @param {Query} query @param {AbortSignal} signal @param {(events: StreamEvent[]) => void} handle
 */
export async function stream(path, query, signal, handle) {
  // A cursor can be too long for a URL.
  const response = await (query.cursor
    ? send(path, { method: "POST", body: JSON.stringify(parameters(query)), signal })
    : send(path + encode(query), { signal }));
  const reader = /** @type {ReadableStream} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value } = await reader.read().catch(() => ({ value: undefined }));
    if (value === undefined) throw new ApiError(0, "The connection to the console was interrupted.");
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    /** @type {StreamEvent[]} */
    const events = lines.map(parse);
    handle(events);
    const last = events.at(-1);
    if (last?.type === "error") throw refused(path, last.status, last.error);
    if (last?.type === "end") return last;
  }
}

/** Saves a response as a file. A link cannot, because it does not send the token. @param {string} path @param {Query} query @param {string} name */
export async function download(path, query, name) {
  const response = await send(path + encode(query), {});
  const blob = await response.blob().catch(() => {
    throw new ApiError(
      0,
      "The download was aborted: it was too large or too slow, or a broker failed. Export fewer records, or use `vltava consume --json`.",
    );
  });
  // A proxy can hide that the connection broke.
  const cause = path === "records/export" && (await blob.slice(-4096).text()).match(/\nINCOMPLETE EXPORT: (.*)/)?.[1];
  if (cause)
    throw new ApiError(409, `The export failed: ${cause}. Export fewer records, or use \`vltava consume --json\`.`);
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(blob), download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
  return response.headers;
}
