// `vltava console` against an empty cluster of any Kafka implementation.

import assert from "node:assert/strict";
import { it } from "node:test";
import { launch, Tab } from "./browser.js";
import { consoleUrl, killAll, run, start } from "./processes.js";

it("manages topics, records and groups of another cluster", { timeout: 180_000 }, async (test) => {
  const bootstrap = ["--bootstrap", process.env.CONSOLE_BOOTSTRAP, "--timeout", "30"];
  const browser = await launch();
  test.after(killAll);
  test.after(() => browser.close());
  const tab = await Tab.open(browser, await consoleUrl(start(["console", "--listen", "127.0.0.1:0", ...bootstrap])));
  await tab.sees("The cluster is healthy", "Send your first record");
  await tab.row("Brokers", "alive", "Kafka");
  await tab.row("Metadata quorum", "leader");
  await tab.go("topics");
  await tab.submit("Create topic", { Name: "rivers", Partitions: "2" }, "Create");
  await tab.sees("No records here");
  await tab.press("Live tail");
  await tab.sees("Waiting for records");
  await tab.submit("Produce", { Key: "longest", Value: '{"name":"Vltava"}' }, "Produce");
  await tab.row("Records", "longest", "Vltava");
  await tab.go("topic?topic=rivers&field=name%3DVltava");
  await tab.sees("1 matching record");
  await run([
    "consume",
    "rivers",
    "--group",
    "readers",
    "--from-beginning",
    "-n",
    "1",
    "-X",
    "group.protocol=consumer",
    ...bootstrap,
  ]);
  await tab.go("topic?topic=rivers&tab=groups");
  await tab.follow("readers");
  await tab.sees("No members");
  await tab.submit("Reset offsets", {}, "Preview");
  await tab.sees("will read 1 record again");
  await tab.press("Reset offsets");
  await tab.sees(/^Lag1records$/, /^Lag in time\d+ s/);
  const pages = {
    "topic?topic=rivers&tab=configuration": "cleanup.policy",
    groups: "readers",
    transactions: "No open",
    users: "No users",
    acls: "No authorizer",
    quotas: "No quotas",
    balance: "No partition is moving",
  };
  for (const [path, text] of Object.entries(pages)) {
    await tab.go(path);
    await tab.sees(text);
  }
  assert.deepEqual(JSON.parse((await tab.api("tiering")).text).topics, []);
  await tab.go("overview");
  await tab.sees("Round trip", "Leaders and replicas");
  await tab.review("kafka-overview");
  await tab.close();
});
