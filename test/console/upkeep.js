// Broker settings, views of keys, partitions without a commit, and emptying a topic.

import { it } from "node:test";
import { stop } from "./processes.js";

export function upkeep(world) {
  it("changes a setting of all brokers, and shows it in larger units", async () => {
    const { admin } = world;
    await admin.go("overview");
    await admin.follow("Broker 2");
    await admin.sees(/This broker may be stopped now|Stopping this broker causes downtime/);
    await admin.fill({ "Search settings": "log.roll" });
    await admin.submit("Edit log.roll.ms", { Value: "93600000", "Apply to": "all" }, "Save");
    await admin.row("Configuration", "log.roll.ms", "1 d 2 h", "cluster");
    await admin.review("broker");
    await admin.press("Edit log.roll.ms");
    await admin.dialog.getByLabel("Remove the override").check();
    await admin.press("Save");
    await admin.row("Configuration", "log.roll.ms", "default");
  });

  it("shows keys as integers and UUIDs", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create keys --partitions 2");
    const keys = ["8000000000000001", "0000002a", "123e4567e89b12d3a456426614174000"];
    await cluster.produce(
      "keys",
      keys.map((key, at) => ({
        key_base64: Buffer.from(key, "hex").toString("base64"),
        value: "v",
        partition: at % 2,
      })),
    );
    await admin.go("topic?topic=keys");
    await admin.fill({ "Key view": "Integer" });
    await admin.sees("-9223372036854775807", /^42$/, "no integer");
    await admin.fill({ "Key view": "UUID" });
    await admin.sees("123e4567-e89b-12d3-a456-426614174000");
  });

  it("does not take the lag for complete while a partition has no commit", async () => {
    const { admin, cluster } = world;
    await cluster.run("group reset-offsets newcomers --to keys:1=0 --execute");
    const member = cluster.spawn(
      "kafka-console-consumer --topic keys --group newcomers --consumer-property enable.auto.commit=false",
    );
    await admin.go("group?group=newcomers");
    await admin.sees("and up to 2 in partitions without a commit");
    await admin.go("groups");
    await admin.row("Groups", "newcomers", "at least 1");
    await stop(member);
  });

  it("empties a topic", async () => {
    const { admin } = world;
    await admin.go("topic?topic=keys");
    await admin.submit("Empty topic", { "Type keys to confirm": "keys" }, "Empty");
    await admin.sees("Emptied topic keys", "No records here");
  });
}
