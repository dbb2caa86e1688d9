// Views that load their data, refresh it while they are visible, and page through lists.

import { ApiError, encode, get } from "./api.js";
import { fill, h } from "./dom.js";
import { number, sentence } from "./format.js";
import { button, failure, input, loading, notice, prose } from "./widgets.js";

const REFRESH_MS = 5000;
const BACKOFF_MS_MAX = 8000;
const PAGE_ROWS = 50;
const FOCUSABLE = "a, button, [tabindex]";

/** Records the state of a page in its URL, so that it can be shared and reloaded. @param {Page} page @param {Query} changes */
export function setQuery(page, changes) {
  if (page.signal.aborted) return;
  const query = encode({ ...Object.fromEntries(page.query), ...changes });
  page.query = new URLSearchParams(query);
  history.replaceState(null, "", location.hash.split("?")[0] + query);
}

/** Opens a page, or shows it afresh if it is open. @param {string} hash */
export function go(hash) {
  if (location.hash === hash) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = hash;
}

/** Waits, and then for the tab to be visible: a hidden one causes no load. @param {number} ms */
async function pause(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  if (document.hidden)
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/**
 * Shows what `render` makes of the data from `load`. If a refresh fails, the last data stays below the error.
 * @template T @param {Page} page @param {(signal: AbortSignal) => Promise<T>} load @param {(data: T) => Child} render
 * @param {{ms?: number, access?: Query, isOptional?: boolean}} [options] An optional view shows neither loading nor errors.
 */
export function live(page, load, render, { ms = REFRESH_MS, access, isOptional } = {}) {
  const [status, content] = [h("div", { class: "stack" }), h("div", { class: "stack" }, !isOptional && loading())];
  let [shown, run] = ["", 0];
  /** @param {boolean} isRequested */
  async function refresh(isRequested) {
    const own = ++run;
    const started = performance.now();
    let isFinal = false;
    try {
      const data = await load(page.signal);
      if (own !== run) return;
      const warnings = /** @type {{warnings?: string[]}} */ (data).warnings ?? [];
      fill(
        status,
        warnings.map((warning) => notice("warn", null, prose(sentence(warning)))),
      );
      const selection = getSelection();
      const isSelecting = selection && !selection.isCollapsed && content.contains(selection.anchorNode);
      const text = JSON.stringify(data);
      if (isRequested || (text !== shown && !isSelecting)) {
        shown = text;
        redraw(content, () => render(data));
      }
    } catch (error) {
      if (own !== run || page.signal.aborted) return;
      // Repeating a denied request would only fill the audit log.
      isFinal = error instanceof ApiError && [400, 401, 403].includes(error.status);
      const isGone = isFinal || (error instanceof ApiError && error.status === 404);
      if (!isOptional)
        fill(
          status,
          failure(error, () => refresh(true), access),
        );
      if (isGone || !shown) {
        shown = "";
        fill(content);
      }
    }
    // A large or busy cluster is polled less often.
    await pause(Math.max(ms, Math.min(BACKOFF_MS_MAX, 5 * (performance.now() - started))));
    if (own === run && !isFinal && !page.signal.aborted) refresh(false);
  }
  // After the caller has its reference to this view.
  queueMicrotask(() => refresh(true));
  /** Brokers apply a change one after another, so this reads twice. */
  const changed = () => {
    refresh(true);
    setTimeout(() => page.signal.aborted || refresh(false), 700);
  };
  return { element: h("div", { class: "stack live" }, status, content), refresh: () => refresh(true), changed };
}

/** Replaces the content, and keeps the focus and the scroll positions. @param {HTMLElement} content @param {() => Child} render */
function redraw(content, render) {
  const focused = [...content.querySelectorAll(FOCUSABLE)].indexOf(document.activeElement ?? content);
  const label = document.activeElement?.getAttribute("aria-label") ?? document.activeElement?.textContent;
  const scrolled = [...content.querySelectorAll(".table")].map((element) => element.scrollLeft);
  fill(content, render());
  for (const [index, element] of content.querySelectorAll(".table").entries())
    element.scrollLeft = scrolled[index] ?? 0;
  if (focused < 0) return;
  // If rows have moved, the same position may be the button of another row.
  const candidates = [...content.querySelectorAll(FOCUSABLE)];
  const same = [candidates[focused], ...candidates].find(
    (element) => element && (element.getAttribute("aria-label") ?? element.textContent) === label,
  );
  if (same instanceof HTMLElement) same.focus({ preventScroll: true });
}

/**
 * A live view of one page of a list. `names` are the parameters of the URL that the request takes.
 * @template {Paged} T @param {Page} page @param {string} path @param {string[]} names @param {(data: T, pages: Child) => Child} render @param {Query} [access] @param {number} [ms]
 */
export function list(page, path, names, render, access, ms) {
  const query = () => Object.fromEntries([...names, "skip"].map((name) => [name, page.query.get(name)]));
  /** @param {AbortSignal} signal @returns {Promise<T>} */
  const load = (signal) => get(path, query(), signal);
  /** @type {ReturnType<typeof live>} */
  const view = live(page, load, (data) => render(data, pager(page, data.total, view.refresh)), { access, ms });
  /** @param {Query} changes */
  const filter = (changes) => {
    setQuery(page, { ...changes, skip: null });
    view.refresh();
  };
  /** @param {string} label */
  const search = (label) => {
    const box = input({ type: "search", "aria-label": label, placeholder: label, value: page.query.get("search") });
    let timer = 0;
    box.addEventListener("input", () => {
      clearTimeout(timer);
      timer = setTimeout(() => filter({ search: box.value }), 150);
    });
    return box;
  };
  return { ...view, filter, search };
}

/** @param {Page} page @param {number} total @param {() => void} refresh */
export function pager(page, total, refresh) {
  const skip = Number(page.query.get("skip")) || 0;
  if (total <= PAGE_ROWS && skip === 0) return null;
  /** @param {string} label @param {number} to @param {boolean} disabled */
  const step = (label, to, disabled) =>
    Object.assign(
      button(label, () => {
        setQuery(page, { skip: to || null });
        refresh();
      }),
      { disabled },
    );
  return h(
    "div",
    { class: "card-footer" },
    h(
      "span",
      { class: "muted" },
      `${number(Math.min(total, skip + 1))} to ${number(Math.min(total, skip + PAGE_ROWS))} of ${number(total)}`,
    ),
    step("Previous", Math.max(0, skip - PAGE_ROWS), skip === 0),
    step("Next", skip + PAGE_ROWS, skip + PAGE_ROWS >= total),
  );
}
