// The console with a broker down, and then with its own broker down.

import assert from "node:assert/strict";
import { it } from "node:test";
import { eventually, stop, until } from "./processes.js";

export function failures(world) {
  it("shows a broker in maintenance", async () => {
    const { admin, cluster } = world;
    await cluster.run("broker maintenance start 3 --wait --allow-downtime");
    await admin.go("overview");
    await admin.sees("Node 3 is in maintenance");
    await admin.row("Brokers", "maintenance");
    await cluster.run("broker maintenance end 3");
    await admin.sees("The cluster is healthy");
  });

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
    // The drain has reduced their replication factor.
    for (const topic of ["__consumer_offsets", "__transaction_state"])
      await cluster.run(`topic set-replication-factor ${topic} 3`);
    await admin.go("overview");
    await admin.sees("The cluster is healthy");
    await stop(cluster.nodes[2], "SIGKILL");
    await admin.sees(
      "Broker 3 is down",
      /partitions? offline/,
      "under min.insync.replicas",
      "quorum has 2 of 3 voters",
      "2 of 3",
      "Remedy: Start it",
    );
    await until("one banner", async () => (await admin.page.locator(".findings .bad").count()) === 1);
    assert.doesNotMatch(await admin.page.locator(".findings").innerText(), /remove-voter|unregister/);
    await admin.page.getByRole("img", { name: "on broker 3: out-of-sync" }).first().waitFor();
    await admin.review("overview-broker-down");
  });

  it("says why another broker must not stop meanwhile", async () => {
    const { admin } = world;
    await admin.go("broker?broker=2");
    await admin.sees(
      "Do not stop this broker now",
      "these voters are down or behind: 3",
      "Another replica is out of sync",
    );
    await admin.fill({ "Search settings": "log.roll" });
    await admin.review("broker-cannot-stop");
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

  it("changes topics, users, ACLs and quotas with a broker down", async () => {
    const { admin, cluster } = world;
    await admin.go("topic?topic=degraded&tab=configuration");
    await admin.submit("Edit max.message.bytes", { Value: "3000000" }, "Save");
    await admin.row("Configuration", "max.message.bytes", "3000000");
    await admin.submit("Add partitions", { "Total partitions": "2" }, "Add partitions");
    await admin.sees("degraded has 2 partitions");
    await admin.submit("Delete topic", { "Type degraded to confirm": "degraded" }, "Delete");
    await admin.sees("Deleted topic degraded");
    await admin.go("users");
    await admin.submit("Add user", { Name: "oncall", Password: "secret", "Repeat the password": "secret" }, "Save");
    await admin.row("Users", "oncall");
    await admin.go("acls");
    const access = { Principal: "oncall", Operation: "READ", "Resource type": "TOPIC", "Resource name": "orders" };
    await admin.submit("Add ACL", access, "Add");
    await admin.submit("Delete ALLOW User:oncall READ on TOPIC orders from *", {}, "Delete");
    await admin.lacks("ACLs", "oncall");
    await admin.go("quotas");
    await admin.submit("Add quota", { User: "oncall", "Produce (bytes/s)": "1048576" }, "Save");
    await admin.submit("Delete User oncall", {}, "Delete");
    await admin.sees("No quotas");
    await admin.go("users");
    await admin.submit("Delete oncall", { "Type oncall to confirm": "oncall" }, "Delete");
    await admin.lacks("Users", "oncall");
    await eventually(async () => assert.doesNotMatch(await cluster.run("user list"), /oncall/));
  });

  it("aborts a transaction and deletes a group with a broker down", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create refunds --partitions 1 --replication-factor 2");
    const options = "--num-records 600 --record-size 10 --throughput 1 --transaction-duration-ms 600000";
    const producer = cluster.spawn(`kafka-producer-perf-test --topic refunds --transactional-id refund-1 ${options}`);
    await until("the transaction", async () => (await admin.api("transactions")).text.includes("refund-1"));
    await admin.go("transactions");
    await admin.submit("Abort refund-1", {}, "Abort");
    await admin.sees("No open transactions");
    await stop(producer, "SIGKILL");
    await cluster.run("group reset-offsets retired refunds --to-earliest --execute");
    await admin.go("group?group=retired");
    await admin.submit("Delete group", { "Type retired to confirm": "retired" }, "Delete");
    await admin.sees("Deleted group retired");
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

  it("drains a broker that is down, and names the partitions that cannot be copied", async () => {
    const { admin, cluster } = world;
    await admin.go("balance");
    await admin.press("Drain broker 3");
    await admin.dialog.getByLabel("Reduce the replication factor").check();
    await admin.press("Preview");
    await admin.press("Start");
    await admin.sees(/still has \d+ replicas?: .*start broker 3 and drain it again/);
    await eventually(async () => {
      const [{ replicas }] = (await cluster.json("topic describe strict")).partitions;
      assert.deepEqual(replicas.toSorted(), [1, 2]);
    });
  });

  it("names a lost quorum, and calls no list empty while a coordinator is down", async () => {
    const { admin, cluster } = world;
    await stop(cluster.nodes[1], "SIGKILL");
    for (const path of ["groups?search=nobody", "transactions"]) {
      await admin.go(path);
      await admin.sees("The list is incomplete", "of broker 2 are missing");
    }
    await admin.go("overview");
    await admin.sees("The controller is unavailable", "no majority of the metadata quorum");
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
