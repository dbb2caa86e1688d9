// Creating, finding, configuring, growing and deleting topics.

import assert from "node:assert/strict";
import { it } from "node:test";
import { eventually } from "./processes.js";

export function topics(world) {
  it("creates a topic, and shows why an invalid one fails", async () => {
    const { admin, cluster } = world;
    await admin.go("topics");
    await admin.submit(
      "Create topic",
      { Name: "payments", Partitions: "2", "Replication factor": "9", Configuration: "retention.ms=86400000" },
      "Create",
    );
    await admin.dialog
      .getByRole("alert")
      .getByText(/replication factor/i)
      .waitFor();
    await admin.review("topic-create");
    await admin.fill({ "Replication factor": "2" });
    await admin.press("Create");
    await admin.sees("Created topic payments", "No records here");
    await eventually(async () => assert.match(await cluster.run("topic describe payments"), /retention\.ms.*86400000/));
  });

  it("configures a topic and adds partitions", async () => {
    const { admin, cluster } = world;
    await admin.go("topic?topic=payments&tab=configuration");
    await admin.submit("Edit max.message.bytes", { Value: "2000000" }, "Save");
    await admin.row("Configuration", "max.message.bytes", "2000000", "topic");
    await admin.fill({ "Search settings": "retention" });
    await admin.press("Edit retention.ms");
    await admin.sees("They cannot be restored");
    await admin.dialog.getByLabel("Restore the default").check();
    await admin.press("Save");
    await admin.row("Configuration", /^retention\.ms/, "default");
    await admin.review("topic-configuration");
    await eventually(async () => assert.doesNotMatch(await cluster.run("topic describe payments"), /86400000/));
    await admin.follow("Partitions");
    await admin.row("Partitions", "2 of 2");
    await admin.submit("Add partitions", { "Total partitions": "4" }, "Add partitions");
    await admin.rows("Partitions").nth(3).waitFor();
    await cluster.produce("payments", [{ partition: 1, value: "x".repeat(5000) }]);
    await admin.go("topic?topic=payments&tab=partitions");
    await admin.sees("4.0×");
    await admin.row("Partitions", "2 of 2", "5.0 KiB");
    await admin.review("topic-partitions");
  });

  it("treats every setting that can delete records or their backup as destructive", async () => {
    const { admin } = world;
    for (const name of ["vltava.remote.backup.enable", "remote.storage.enable", "unclean.leader.election.enable"]) {
      const { status, text } = await admin.api("topic/configure", { topic: "payments", configs: { [name]: "false" } });
      assert.equal(status, 400, text);
    }
    await admin.go("topic?topic=payments&tab=configuration");
    await admin.press("Edit remote.storage.enable");
    await admin.sees("They cannot be restored");
  });

  it("edits and restores a setting that brokers do not list", async () => {
    const { admin } = world;
    const name = "vltava.remote.backup.enable";
    await admin.go("topic?topic=payments&tab=configuration");
    await admin.press(`Edit ${name}`);
    await admin.sees("They cannot be restored");
    await admin.fill({ Value: "false" });
    await admin.press("Save");
    await admin.row("Configuration", name, "false", "topic");
    await admin.press(`Edit ${name}`);
    await admin.dialog.getByLabel("Restore the default").check();
    await admin.press("Save");
    await admin.row("Configuration", name, "true", "default");
  });

  it("searches topics, and deletes one only after its name is typed", async () => {
    const { admin, cluster } = world;
    for (const topic of ["page-views --partitions 12", "scratch --partitions 52 --replication-factor 1"])
      await cluster.run(`topic create ${topic}`);
    await admin.go("topics");
    await admin.row("Topics", "payments", "in sync", "5.0 KiB");
    await admin.review("topics");
    await admin.fill({ Order: "size" });
    await admin.rows("Topics").first().filter({ hasText: "payments" }).waitFor();
    await admin.fill({ "Search topics": "SCRA" });
    await admin.rows("Topics").nth(1).waitFor({ state: "detached" });
    await admin.follow("scratch");
    await admin.follow("Partitions");
    await admin.press("Next");
    await admin.sees("51 to 52 of 52");
    assert.deepEqual(await admin.column("Partitions", 1), ["50", "51"]);
    await admin.press("Delete topic");
    await admin.fill({ "Type scratch to confirm": "scratc" });
    assert(await admin.dialog.getByRole("button", { name: "Delete" }).isDisabled());
    await admin.fill({ "Type scratch to confirm": "scratch" });
    await admin.press("Delete");
    await admin.sees("Deleted topic scratch");
    await admin.go("topic?topic=scratch");
    await admin.sees("Not found", "does not exist");
  });
}
