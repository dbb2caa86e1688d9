// Measures the console against its performance targets, on one broker.
//
//   node test/console/bench.js BINARY [TOPICS [GROUPS [MEGABYTES]]]
//
// Linux only. Page times need Chromium and the tools of `test/console/install`.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { launch } from "./browser.js";
import { directory, freePorts, killAll, run, start, stop, until } from "./processes.js";
import { commitOffsets, createTopics } from "./wire.js";

assert(process.argv[2], "usage: bench.js BINARY [TOPICS [GROUPS [MEGABYTES]]]");
process.env.CONSOLE_BINARY = process.argv[2];
const [TOPICS = 10_000, GROUPS = 15_000, MEGABYTES = 1000] = process.argv.slice(3).map(Number);
const IDLE_SECONDS = 15;

const range = (count) => [...Array(count).keys()];
const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1];
const report = (name, value) => console.log(`${name.padEnd(58)}${value}`);

async function timed(rounds, work) {
  const times = [];
  for (const _ of range(rounds)) {
    const started = performance.now();
    await work();
    times.push(performance.now() - started);
  }
  return times;
}

async function broker(name, mode) {
  const [address, http] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const settings = [`vltava.http.listen=${http}`, `vltava.console.mode=${mode}`].flatMap((setting) => [
    "--set",
    setting,
  ]);
  const child = start(["serve", "--listen", address, "--data-dir", join(directory, name), ...settings]);
  await until("the broker", () => child.out.includes("is ready"));
  const get = async (path) => {
    const response = await fetch(`http://${http}/api/v1/${path}`);
    const text = await response.text();
    assert(response.ok && !text.includes('"warnings"'), text.slice(0, 500));
    return text;
  };
  return {
    child,
    address,
    get,
    url: `http://${http}/`,
    cli: (command, options) => run([...command.split(" "), "--bootstrap-server", address], "", options),
  };
}

/** Two idle brokers side by side, one with the console and one without. */
async function idle() {
  const brokers = [await broker("on", "read-write"), await broker("off", "off")];
  const cpuMs = ({ child: { pid } }) =>
    readdirSync(`/proc/${pid}/task`).reduce(
      (sum, task) => sum + Number.parseInt(readFileSync(`/proc/${pid}/task/${task}/schedstat`, "utf8"), 10) / 1e6,
      0,
    );
  const rssMb = ({ child: { pid } }) =>
    (Number(readFileSync(`/proc/${pid}/status`, "utf8").match(/VmRSS:\s*(\d+)/)[1]) * 1024) / 1e6;
  await sleep(6000);
  const before = brokers.map(cpuMs);
  await sleep(IDLE_SECONDS * 1000);
  report("unused: resident MB, console on / off", brokers.map((each) => rssMb(each).toFixed(1)).join(" / "));
  report(
    `unused: CPU ms in ${IDLE_SECONDS} s, console on / off`,
    brokers.map((each, index) => (cpuMs(each) - before[index]).toFixed(1)).join(" / "),
  );
  await stop(brokers[1].child);
  return brokers[0];
}

async function search({ cli, get }) {
  const records = MEGABYTES * 1000;
  await cli("topic create scan --partitions 3");
  await cli(`kafka-producer-perf-test --topic scan --num-records ${records} --record-size 1000 --throughput -1`);
  const scan = async (from) => {
    let [cursor, scanned] = ["", 0];
    do {
      const [progress, end] = (await get(`records?topic=scan&from=${from}&text=NEEDLE-42&cursor=${cursor}`))
        .trimEnd()
        .split("\n")
        .slice(-2)
        .map((line) => JSON.parse(line));
      [cursor, scanned] = [end.cursor, scanned + progress.records];
    } while (cursor);
    assert(scanned >= records, `scanned ${scanned}`);
  };
  const readers = {
    "Rust client (kafka-consumer-perf-test's rate)": null,
    "text search, newest first": () => scan("newest"),
    "text search, oldest first": () => scan("oldest"),
  };
  let baseline;
  for (const [name, read] of Object.entries(readers)) {
    const rates = [];
    for (const round of range(3)) {
      // The tool's own rate leaves out its start and the joining of its group.
      const fetchMs = async () =>
        Number(
          (await cli(`kafka-consumer-perf-test --topic scan --group perf-${round} --messages ${records}`))
            .trim()
            .split(",")
            .at(-3),
        );
      rates.push(MEGABYTES / ((read ? (await timed(1, read))[0] : await fetchMs()) / 1000));
    }
    baseline ??= median(rates);
    report(`${name}, MB/s`, `${median(rates).toFixed(0)} (${(median(rates) / baseline).toFixed(2)} of the client)`);
  }
  await cli("topic delete scan");
}

async function pages({ address, cli, get, url }) {
  const topic = (index) => `topic-${index % TOPICS}`;
  for (let first = 0; first < TOPICS; first += 500)
    await createTopics(
      address,
      range(Math.min(500, TOPICS - first)).map((index) => topic(first + index)),
    );
  await cli("group reset-offsets group-0 topic-0 --to-earliest --execute --timeout 120");
  for (let first = 0; first < GROUPS; first += 500) {
    const pairs = range(Math.min(500, GROUPS - first)).map((index) => [`group-${first + index}`, topic(first + index)]);
    await until("the commits", async () => (await commitOffsets(address, pairs)) === pairs.length, 120);
  }
  const totals = await Promise.all(
    ["topics", "groups?search=group-"].map(async (path) => JSON.parse(await get(path)).total),
  );
  assert.deepEqual(totals, [TOPICS, GROUPS]);
  await sleep(5000);
  const summary = (times) => `${median(times).toFixed(0)} / ${Math.max(...times).toFixed(0)}`;
  console.log(`\n${TOPICS} topics and ${GROUPS} groups; milliseconds, median / maximum of 7`);
  const paths = [
    "overview",
    "charts",
    "tiering",
    "topics",
    "topics?search=77",
    "topics?sort=size",
    "topic?topic=topic-7",
    "topic/groups?topic=topic-7",
    "groups",
    "groups?search=77",
    "group?group=group-7",
    "transactions",
  ];
  for (const path of paths) report(`GET ${path}`, summary(await timed(7, () => get(path))));
  const browser = await launch();
  const page = await browser.newPage();
  await page.goto(`${url}#/none`);
  const tables = {
    overview: "Brokers",
    topics: "Topics",
    "topic?topic=topic-7&tab=partitions": "Partitions",
    "topic?topic=topic-7&tab=groups": "Groups",
    groups: "Groups",
    "group?group=group-7": "Partitions",
  };
  for (const [path, table] of Object.entries(tables)) {
    const times = [];
    for (const _ of range(7)) {
      // The overview's slower requests would otherwise run into the next round.
      await page.evaluate(() => location.assign("#/none"));
      await sleep(path === "overview" ? 1500 : 300);
      times.push(
        await page.evaluate(
          async ([path, table]) => {
            const started = performance.now();
            location.assign(`#/${path}`);
            while (!document.querySelector(`[aria-label="${table}"] tbody tr`) && performance.now() - started < 30_000)
              await new Promise(requestAnimationFrame);
            return performance.now() - started;
          },
          [path, table],
        ),
      );
    }
    report(`page ${path}`, summary(times));
  }
  await browser.close();
}

try {
  const node = await idle();
  await search(node);
  await pages(node);
} finally {
  killAll();
}
