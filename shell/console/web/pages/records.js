// Browses, searches, tails and exports the records of a topic.

import { download, stream } from "../lib/api.js";
import { formDialog } from "../lib/dialog.js";
import { fill, h } from "../lib/dom.js";
import { bytes, count, number, sentence, time } from "../lib/format.js";
import { preview, schemaMark } from "../lib/payload.js";
import { setQuery } from "../lib/view.js";
import {
  action,
  button,
  empty,
  failure,
  field,
  form,
  input,
  loading,
  notice,
  select,
  shownIf,
  table,
  tableRow,
} from "../lib/widgets.js";
import { produce } from "./produce.js";
import { recordLink } from "./record.js";
import { topicAccess } from "./topic.js";
import { transactionMarks } from "./visibility.js";

const PAGE_RECORDS = 50;
const TAIL_ROWS_MAX = 200;
const ROWS_MAX = 2000;
const REASONS_MAX = 8;

/** @param {Page} page @param {Topic} data @param {() => void} changed */
export function records(page, { topic, partition_count: partitions }, changed) {
  const controls = selection(page.query, partitions);
  const results = new Results(topic);
  const tailButton = button("Live tail", () => (results.isTailing ? results.cancel() : tail()));
  const search = () => {
    setQuery(page, controls.query());
    results.search({ topic, ...controls.query() });
  };
  const tail = () => results.tail({ topic, ...controls.query(), from: null, offset: null, timestamp: null });
  results.onchange = () => tailButton.setAttribute("aria-pressed", String(results.isTailing));
  page.signal.addEventListener("abort", () => results.cancel());
  const produced = () => {
    changed();
    if (!results.isTailing) search();
  };
  results.search({ topic, ...controls.query() });
  return h(
    "div",
    { class: "stack" },
    form(
      search,
      { class: "card filters", "aria-label": "Records" },
      controls.fields,
      h(
        "div",
        { class: "actions" },
        h("button", { class: "primary" }, "Search"),
        tailButton,
        h("span", { class: "spacer" }),
        button("Export", () => exportRecords(topic, controls.query())),
        action(page, "Produce", () => produce(topic, partitions, produced)),
      ),
    ),
    results.element,
  );
}

/** The fields that select records. @param {URLSearchParams} query @param {number} partitions */
function selection(query, partitions) {
  const from = select(
    [
      ["newest", "Newest first"],
      ["oldest", "Oldest first"],
      ["offset", "From an offset"],
      ["time", "From a time"],
    ],
    query.get("from"),
  );
  const offset = input({ inputmode: "numeric", pattern: "[0-9]+", required: true, value: query.get("offset") });
  const when = input({
    type: "datetime-local",
    step: 1,
    required: true,
    value: time(query.get("timestamp") ?? Date.now() - 3_600_000).slice(0, 19),
  });
  const partition = input({
    type: "number",
    min: 0,
    placeholder: partitions > 1 ? `All (0 to ${partitions - 1})` : "All",
    value: query.get("partition"),
  });
  const [text, key, header, json] = [
    ["text", "In key or value"],
    ["key", "Exact key"],
    ["header", "name=value"],
    ["field", "customer.id=42"],
  ].map(([name, placeholder]) =>
    input({ type: name === "text" ? "search" : "text", placeholder, value: query.get(name) }),
  );
  return {
    fields: h(
      "div",
      { class: "fields" },
      field("Order", from),
      shownIf(from, (value) => value === "offset", field("Offset", offset)),
      shownIf(from, (value) => value === "time", field("Time", when)),
      field("Partition", partition),
      field("Contains text", text),
      field("Key", key),
      field("Header", header),
      field("JSON field", json),
    ),
    /** @returns {Query} */
    query: () => ({
      from: from.value,
      offset: from.value === "offset" && offset.value,
      timestamp: from.value === "time" && new Date(when.value).getTime(),
      partition: partition.value,
      text: text.value,
      key: key.value,
      header: header.value,
      field: json.value,
    }),
  };
}

/** The table of records, and the one search or tail that fills it. */
class Results {
  isTailing = false;
  onchange = () => {};
  running = new AbortController();
  /** @type {KafkaRecord[]} */
  rows = [];
  problems = h("div", { class: "stack" });
  status = h("span", { class: "muted", role: "status" });
  progress = h("progress", { max: 1, "aria-label": "Search progress" });
  stop = button("Cancel", () => this.cancel(), "small");
  keyFormat = select(
    [
      ["Text", "Keys as text"],
      ["Integer", "Keys as integers"],
      ["UUID", "Keys as UUIDs"],
    ],
    null,
    {
      "aria-label": "Key view",
      onchange: () =>
        fill(
          this.body,
          this.rows.map((row) => tableRow(row, this.columns)),
        ),
    },
  );
  /** How many records the filters could not be applied to, by the reason. @type {Map<string, number>} */
  undecoded = new Map();
  undecodedNotice = h("div", { role: "status" });
  placeholder = h("div");
  footer = h("div", { class: "card-footer" });

  /** @param {string} topic */
  constructor(topic) {
    this.topic = topic;
    const mark = transactionMarks(topic);
    /** @type {Column<KafkaRecord>[]} */
    this.columns = [
      ["Time", (record) => time(record.timestamp), "mono"],
      ["Partition", (record) => record.partition, "number"],
      ["Offset", (record) => recordLink({ topic, ...record }, String(record.offset)), "number"],
      ["Key", (record) => h("div", { class: "key-cell" }, preview(record.key, "null", this.keyFormat.value)), "mono"],
      [
        "Value",
        (record) => [mark(record), schemaMark(record.value, `${topic}-value`), preview(record.value, "tombstone")],
        "mono wide",
      ],
      ["Size", (record) => bytes((record.key?.size ?? 0) + (record.value?.size ?? 0)), "number"],
    ];
    this.table = table("Records", [], this.columns);
    this.body = /** @type {HTMLElement} */ (this.table.querySelector("tbody"));
    this.body.addEventListener("click", ({ target }) => {
      if (target instanceof Element && !target.closest("a") && getSelection()?.isCollapsed)
        target.closest("tr")?.querySelector("a")?.click();
    });
    const bar = h(
      "div",
      { class: "card-header" },
      this.status,
      h("div", { class: "actions" }, this.progress, this.stop, this.keyFormat),
    );
    this.element = h(
      "div",
      { class: "stack" },
      this.problems,
      this.undecodedNotice,
      h("section", { class: "card records" }, bar, this.table, this.placeholder, this.footer),
    );
  }

  cancel() {
    if (this.stop.hidden) return;
    this.running.abort();
    fill(
      this.status,
      `${this.isTailing ? "Tail stopped" : "Search cancelled"}. ${count(this.rows.length, "record")} shown.`,
    );
    this.finish(empty("No records so far"));
  }

  /** @param {boolean} isTail @param {boolean} keepsRows */
  begin(isTail, keepsRows) {
    this.running.abort();
    this.running = new AbortController();
    this.isTailing = isTail;
    if (!keepsRows) {
      this.rows = [];
      fill(this.body);
      this.undecoded.clear();
      fill(this.undecodedNotice);
    }
    fill(this.footer);
    fill(this.status, isTail ? "Connecting" : "Reading");
    fill(this.stop, isTail ? "Stop" : "Cancel");
    this.progress.removeAttribute("value");
    [this.progress.hidden, this.stop.hidden] = [isTail, false];
    this.showIfEmpty(loading());
    this.onchange();
    return this.running.signal;
  }

  /** @param {Child} ifEmpty */
  finish(ifEmpty) {
    [this.progress.hidden, this.stop.hidden, this.isTailing] = [true, true, false];
    this.showIfEmpty(ifEmpty);
    this.onchange();
  }

  /** @param {Child} content */
  showIfEmpty(content) {
    this.table.hidden = this.rows.length === 0;
    fill(this.placeholder, this.table.hidden && content);
  }

  /** Adds the records among the events: those of a tail at the top, others at the bottom. @param {StreamEvent[]} events */
  add(events) {
    for (const event of events) {
      if (event.type === "warning") fill(this.problems, notice("warn", null, sentence(event.warning)));
      if (event.type === "undecoded") this.addUndecoded(event.reasons);
      if (event.type !== "record") continue;
      const index = this.isTailing ? 0 : this.rows.length;
      this.rows.splice(index, 0, event);
      this.body.insertBefore(tableRow(event, this.columns), this.body.children[index] ?? null);
    }
    for (; this.isTailing && this.rows.length > TAIL_ROWS_MAX; this.rows.pop()) this.body.lastChild?.remove();
    if (this.rows.length) this.showIfEmpty(null);
  }

  /** @param {{reason: string, records: number}[]} reasons */
  addUndecoded(reasons) {
    for (const { reason, records } of reasons) {
      const key = this.undecoded.has(reason) || this.undecoded.size < REASONS_MAX ? reason : "other reasons";
      this.undecoded.set(key, (this.undecoded.get(key) ?? 0) + records);
    }
    const total = [...this.undecoded.values()].reduce((sum, records) => sum + records);
    const items = [...this.undecoded].map(([reason, records]) => h("li", {}, `${count(records, "record")}: ${reason}`));
    const title = `${count(total, "record")} could not be decoded, so matches may be missing`;
    fill(this.undecodedNotice, notice("warn", title, h("ul", {}, items)));
  }

  /** @param {unknown} error @param {() => void} retry */
  fail(error, retry) {
    fill(this.problems, failure(error, retry, topicAccess(this.topic, "READ")));
    fill(this.status, "Reading failed.");
    this.finish(null);
  }

  /** Reads one page, over as many requests as that takes. @param {Query} query @param {string | null} [cursor] */
  async search(query, cursor = null) {
    const signal = this.begin(false, cursor !== null && this.rows.length < ROWS_MAX);
    // A later page does not repeat the warning about partitions that the first one left out.
    if (cursor === null) fill(this.problems);
    const isFiltered = Boolean(query.text || query.key || query.header || query.field);
    const wanted = this.rows.length + PAGE_RECORDS;
    let [total, scanned, earlier] = [0, 0, 0];
    /** @param {StreamEvent[]} events */
    const handle = (events) => {
      this.add(events);
      for (const event of events.filter((each) => each.type === "progress")) {
        total ||= Number(event.remaining);
        scanned = earlier + event.records;
        this.progress.value = total ? 1 - Number(event.remaining) / total : 1;
        fill(this.status, `Scanned ${number(scanned)} of about ${count(total, "record")}`);
      }
    };
    try {
      let next = cursor;
      do {
        earlier = scanned;
        next = (
          await stream(
            "records",
            { ...query, decode: true, cursor: next, limit: wanted - this.rows.length },
            signal,
            handle,
          )
        ).cursor;
      } while (next && this.rows.length < wanted);
      fill(
        this.status,
        isFiltered
          ? `${count(this.rows.length, "matching record")} among ${number(scanned)} scanned`
          : count(this.rows.length, "record"),
        next ? "" : ". There are no more.",
      );
      fill(this.footer, next && button("Load more", () => this.search(query, next)));
      this.finish(
        isFiltered
          ? empty(
              this.undecoded.size ? "No decoded record matches" : "No record matches",
              "Filters are case-sensitive.",
            )
          : empty("No records here", "Produce one, or start the live tail and wait for the next."),
      );
    } catch (error) {
      if (!signal.aborted) this.fail(error, () => this.search(query));
    }
  }

  /** @param {Query} query */
  async tail(query) {
    const signal = this.begin(true, false);
    fill(this.problems);
    let skipped = 0;
    /** @param {StreamEvent[]} events */
    const handle = (events) => {
      this.add(events);
      this.showIfEmpty(empty("Waiting for records", "New records appear here as they arrive."));
      for (const event of events) skipped += event.type === "skipped" ? event.records : 0;
      const text = `Live. The latest ${TAIL_ROWS_MAX} records are kept${skipped ? `; ${number(skipped)} arrived too fast to show` : ""}.`;
      if (this.status.textContent !== text) fill(this.status, h("i", { class: "pulse" }), text);
    };
    try {
      /** @type {string | null} */
      let cursor = null;
      while (!signal.aborted)
        ({ cursor } = await stream("records/tail", { ...query, decode: true, cursor }, signal, handle));
    } catch (error) {
      if (!signal.aborted) this.fail(error, () => this.tail(query));
    }
  }
}

/** @param {string} topic @param {Query} query */
function exportRecords(topic, query) {
  const format = select([
    ["jsonl", "JSON lines"],
    ["csv", "CSV"],
  ]);
  const limit = input({ type: "number", min: 1, max: 100_000, placeholder: "All" });
  const isolation = select([
    ["read_committed", "Committed records"],
    ["read_uncommitted", "Also aborted and pending"],
  ]);
  const content = select([
    ["decoded", "Decoded to JSON"],
    ["stored", "As stored"],
  ]);
  const from = query.from === "newest" ? "oldest" : query.from;
  formDialog({
    title: "Export records",
    text: `Downloads the whole records that match the filters, from ${from === "oldest" ? "the start of the topic" : `the chosen ${from}`} onwards. \`vltava produce --from-json\` reads JSON lines back, with \`--encode\` if they are decoded.`,
    body: [
      h(
        "div",
        { class: "fields" },
        field("Format", format),
        field("Transactions", isolation),
        field("Records at most", limit, "A limit can leave out whole partitions."),
      ),
      field(
        "Records with a schema",
        content,
        "Filters apply to the decoded JSON. A record that they cannot be applied to is included.",
      ),
    ],
    label: "Download",
    access: topicAccess(topic, "READ"),
    async submit() {
      const headers = await download(
        "records/export",
        {
          topic,
          ...query,
          from,
          format: format.value,
          isolation: isolation.value,
          decode: true,
          content: content.value,
          limit: limit.value,
        },
        `${topic}.${format.value}`,
      );
      const held = Number(headers.get("x-console-held-back"));
      return `Exported ${topic}${held ? `, without ${count(held, "offset")} behind open transactions` : ""}`;
    },
  });
}
