// Groups of all four types, offset resets and dead letters.

import assert from "node:assert/strict";
import { it } from "node:test";
import { stop, until } from "./processes.js";
import { joinStreamsGroup } from "./wire.js";

const HOSTILE = "../<svg/onload=alert(1)>&group=#\u001b";

export function groups(world) {
  it("shows the members and assignments of each type of group", async () => {
    const { admin, cluster } = world;
    const members = [
      "consume orders --group billing --from-beginning -X client.id=billing-1",
      "consume orders --group shipping --from-beginning -X group.protocol=consumer -X client.id=shipping-1",
      "consume greetings --share-group mailers -X client.id=mailers-1",
    ].map((command) => cluster.spawn(command));
    await until("the streams group's tasks", async () => {
      await Promise.all(cluster.internal.map((address) => joinStreamsGroup(address, "word-count", "orders")));
      return (await admin.api("group?group=word-count")).text.includes("0_2");
    });
    await admin.go("group?group=word-count");
    await admin.row("Members", "thread-1", "0_0, 0_1, 0_2");
    for (const [group, assignment] of [
      ["billing", "orders 0, 1, 2"],
      ["shipping", "orders 0, 1, 2"],
      ["mailers", "greetings 0"],
    ]) {
      await admin.go(`group?group=${group}`);
      await admin.row("Members", `${group}-1`, assignment);
    }
    await until("the consumers", () => members.slice(0, 2).every((member) => member.out.split("\n").length > 120));
    await admin.go("group?group=billing");
    await admin.row("Members", "billing-1");
    await admin.submit("Reset offsets", {}, "Preview");
    await admin.sees("Stop its consumers first");
    assert(await admin.dialog.getByRole("button", { name: "Reset offsets" }).isDisabled());
    await admin.go("groups");
    for (const row of [
      ["billing", "classic"],
      ["shipping", "consumer"],
      ["mailers", "share"],
      ["word-count", "streams"],
    ])
      await admin.row("Groups", ...row);
    await admin.review("groups");
    await admin.fill({ Type: "share" });
    await admin.rows("Groups").nth(1).waitFor({ state: "detached" });
    await Promise.all(members.map((member) => stop(member)));
  });

  it("previews and resets offsets, and shows the lag in records and time with its trend", async () => {
    const { admin, cluster } = world;
    const lag = async () => (await cluster.json("group describe billing")).lag;
    await admin.go("group?group=billing");
    await admin.sees("No members");
    await admin.submit("Reset offsets", { "Reset to": "shift", Number: "-10" }, "Preview");
    await admin.sees("will read 30 records again and skip 0 records");
    await admin.review("group-reset");
    assert.equal(await lag(), 0);
    await admin.press("Reset offsets");
    await admin.sees("Reset 3 offsets", "Rising");
    assert.equal(await lag(), 30);
    // Order 90 is the oldest unread one, and was dated 510 s before this process started.
    await admin.row("Partitions", "orders", /(8|9|1\d) min \d+ s10$/);
    await admin.review("group");
    await admin.go("topic?topic=orders&tab=groups");
    await admin.row("Groups", "billing", "30");
    assert.equal(await admin.rows("Groups").filter({ hasText: "mailers" }).count(), 0);
    await admin.review("topic-groups");
  });

  it("says what a reset does in partitions without an offset, and why one is impossible", async () => {
    const { admin, cluster } = world;
    await cluster.run("group reset-offsets partial --to orders:0=40 --execute");
    await admin.go("group?group=partial");
    await admin.row("Partitions", "orders");
    await admin.submit("Reset offsets", { Topic: "orders" }, "Preview");
    await admin.sees("In 2 partitions without an offset so far, it will read the last 80 records");
    const preview = (query) => admin.api(`group/reset-preview?group=billing&${query}`);
    assert.equal((await preview("topic=orders&partition=3")).status, 404);
    assert.match((await preview("topic=greetings&to=shift&value=1")).text, /a shift requires: reset it to/);
  });

  it("neither grows nor deletes an internal topic", async () => {
    const { admin } = world;
    const topic = "__consumer_offsets";
    assert.equal((await admin.api("topic/add-partitions", { topic, partitions: 7, confirm: topic })).status, 409);
    assert.equal((await admin.api("topic/delete", { topic, confirm: topic })).status, 409);
    await admin.go(`topic?topic=${topic}&tab=partitions`);
    await admin.row("Partitions", "Broker");
    assert.equal(await admin.page.getByRole("button", { name: /Add partitions|Delete topic/ }).count(), 0);
  });

  it("shows a queue's backlog and dead letters, and sends them back", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create jobs --partitions 1");
    await cluster.run("topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true");
    await cluster.run(
      "config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs share.auto.offset.reset=earliest",
    );
    await cluster.run("produce jobs", "resize cat.png\nresize dog.png\n");
    await cluster.run("consume jobs --share-group workers --reject -n 2");
    await until("the dead letters", async () => (await cluster.run("group dead-letters workers")).includes("dog.png"));
    await cluster.run("produce jobs", "resize owl.png\n");
    await admin.go("group?group=workers");
    await admin.row("Dead letters", "jobs-0@1", "pending", "resize dog.png");
    await admin.sees(/^Backlog1records$/);
    await admin.review("group-queue");
    await admin.submit("Send back", {}, "Send back");
    await admin.sees("Sent back 2 dead letters", "No pending dead letters", /^Backlog3records$/);
    assert.equal(await cluster.run("consume jobs --offset 3 -e"), "resize cat.png\nresize dog.png\n");
  });

  it("does not take a record that is newer than its dead letter for the one that failed", async () => {
    const { admin, cluster } = world;
    const source = { topic: "jobs", partition: "0", offset: "2", group: "workers" };
    const headers = Object.entries(source).map(([name, value]) => ({ name: `__dlq.errors.${name}`, value }));
    // As if `jobs` had been recreated since the first letter. A producer's clock may be an hour ahead.
    await cluster.produce(
      "dlq.jobs",
      [120, 30].map((minutes) => ({ headers, timestamp: Date.now() - minutes * 60_000 })),
    );
    const { letters } = JSON.parse((await admin.api("group/dead-letters?group=workers")).text);
    assert.deepEqual(
      letters.map((letter) => letter.status),
      ["gone", "pending"],
    );
  });

  it("keeps a hostile group id as text, and deletes the group", async () => {
    const { admin, cluster } = world;
    const shown = HOSTILE.replace("\u001b", "\\u001b");
    await cluster.run(`group reset-offsets ${HOSTILE} greetings --to-earliest --execute`);
    await admin.go("groups");
    await admin.follow(shown);
    await admin.row("Partitions", "greetings");
    await admin.submit("Delete group", { [`Type ${shown} to confirm`]: shown }, "Delete");
    await admin.sees(`Deleted group ${shown}`);
    assert.doesNotMatch(await cluster.run("group list"), /onload/);
  });
}
