// The console with a broker down, and then with its own broker down.

import assert from "node:assert/strict";
import { it } from "node:test";
import { stop } from "./processes.js";

export function failures(world) {
  it("names a broker that is down, its effects and the remedies", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create single --partitions 3 --replication-factor 1");
    await cluster.produce(
      "single",
      [0, 1, 2].map((partition) => ({ partition, value: `in ${partition}` })),
    );
    await cluster.run("topic create spread --partitions 3 --replication-factor 1 --config remote.storage.enable=true");
    await cluster.produce(
      "spread",
      Array.from({ length: 90 }, (_, index) => ({ partition: index % 3, value: `${index}` })),
    );
    await cluster.run("group reset-offsets current spread --to-latest --execute");
    await cluster.run("topic create strict --partitions 1 --config min.insync.replicas=3");
    await cluster.run("topic set-replication-factor __consumer_offsets 3");
    await admin.go("overview");
    await admin.sees("The cluster is healthy");
    await stop(cluster.nodes[2], "SIGKILL");
    await admin.sees(
      "Broker 3 is down",
      /partitions? offline/,
      "under min.insync.replicas",
      "Voter 3 is missing",
      "2 of 3",
      "Remedy: Start it",
    );
    await admin.page.getByRole("img", { name: "on broker 3: out-of-sync" }).first().waitFor();
    await admin.review("overview-broker-down");
  });

  it("keeps working with a broker down", async () => {
    const { admin } = world;
    await admin.go("topics");
    await admin.row("Topics", "single", "1 offline");
    await admin.row("Topics", "strict", "1 under-replicated");
    await admin.submit("Create topic", { Name: "degraded", "Replication factor": "2" }, "Create");
    await admin.submit("Produce", { Value: "still here" }, "Produce");
    await admin.row("Records", "still here");
    await admin.go("topic?topic=single");
    await admin.sees("These partitions are unavailable", "2 records. There are no more.");
    await admin.review("topic-broker-down");
    assert.equal((await admin.api("records/export?topic=single")).status, 503);
    await admin.go("topic?topic=orders&header=source%3Dphone");
    await admin.row("Records", "order-77");
    await admin.go("group?group=billing");
    await admin.row("Partitions", "orders");
    await admin.submit("Reset offsets", { "Reset to": "latest" }, "Preview");
    await admin.sees("skip 30 records");
    await admin.press("Reset offsets");
    await admin.sees("Caught up");
    for (const [path, text] of [
      ["groups", "shipping"],
      ["transactions", "No open"],
      ["users", "intern"],
      ["acls", "User:intern"],
      ["quotas", "No quotas"],
      ["balance", "fenced"],
    ]) {
      await admin.go(path);
      await admin.sees(text);
    }
    await admin.submit("Balance cluster", {}, "Preview");
    await admin.sees("Skipping offline brokers 3");
  });

  it("neither hides nor skips an offline partition", async () => {
    const { admin } = world;
    const get = async (path) => JSON.parse((await admin.api(path)).text.trimEnd().split("\n").at(-1));
    await admin.go("topic?topic=spread");
    await admin.press("Load more");
    await admin.sees("60 records. There are no more.", "These partitions are unavailable");
    assert.match((await get("records?topic=spread&cursor=0:7,1:7,2:7")).cursor, /^\d:7$/);
    assert.equal((await get("topic?topic=spread")).upload_lag, null);
    assert.deepEqual(await get("tiering"), {
      total: 1,
      upload_lag: null,
      topics: [{ topic: "spread", upload_lag: null }],
    });
    assert.equal((await get("group?group=current")).lag_seconds, null);
  });

  it("keeps the last data on the page when its own broker stops", async () => {
    const { admin, cluster } = world;
    await admin.go("topics");
    await admin.row("Topics", "orders");
    await stop(cluster.nodes[0], "SIGKILL");
    await admin.sees("Connection lost", "open the console of another broker");
    await admin.row("Topics", "orders");
    await admin.review("connection-lost");
  });
}
