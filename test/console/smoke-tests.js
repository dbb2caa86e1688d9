// `vltava console` against an empty Apache Kafka cluster, which a Vltava broker then joins.

import assert from "node:assert/strict";
import { join } from "node:path";
import { it } from "node:test";
import { launch, Tab } from "./browser.js";
import { consoleUrl, directory, freePorts, killAll, run, start } from "./processes.js";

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
    usage: "does not report its usage",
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

it("shows the migration once a Vltava broker has joined", { timeout: 180_000 }, async (test) => {
  const browser = await launch();
  test.after(killAll);
  test.after(() => browser.close());
  const bootstrap = ["--bootstrap-server", process.env.CONSOLE_BOOTSTRAP];
  const quorum = await run(["kafka-metadata-quorum", ...bootstrap, "describe", "--status"]);
  const [, voter, listener, address] = quorum.match(/"id": (\d+).*?"endpoints": \["(\w+):\/\/(.*?)"/);
  const [client, http] = await freePorts(2);
  const settings = [
    "node.id=100",
    "process.roles=broker",
    `listeners=PLAINTEXT://127.0.0.1:${client}`,
    `controller.listener.names=${listener}`,
    `controller.quorum.voters=${voter}@${address}`,
    `log.dirs=${join(directory, "joined")}`,
    `vltava.http.listen=127.0.0.1:${http}`,
  ];
  const broker = start(["serve", ...settings.flatMap((setting) => ["--set", setting])]);
  const tab = await Tab.open(browser, await consoleUrl(broker));
  await tab.sees("Migration from Kafka in progress", "1 of 2 running brokers run Vltava");
  await tab.row("Brokers", "alive", "Kafka");
  await tab.row("Brokers", "100", "alive", "Vltava");
  await tab.close();
});
