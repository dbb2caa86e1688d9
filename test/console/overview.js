// Signing in, the empty cluster, and the overview.

import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PASSWORDS } from "./cluster.js";
import { run, stop, until } from "./processes.js";

export function start(world) {
  it("requires a sign-in, which works with the keyboard alone", async () => {
    const { admin } = world;
    const { keyboard } = admin.page;
    await admin.sees("Sign in to Vltava");
    await keyboard.type("admin");
    await keyboard.press("Tab");
    await keyboard.type("wrong\n");
    await admin.page.getByRole("alert").waitFor();
    await admin.review("sign-in");
    await admin.fill({ Password: PASSWORDS.admin });
    await keyboard.press("Enter");
    await admin.sees("The cluster is healthy");
    assert.equal(await admin.page.evaluate(() => document.cookie), "");
  });

  it("shows commands that send the first record to an empty cluster", async () => {
    const { admin, cluster } = world;
    await admin.sees("Send your first record");
    await admin.review("overview-empty");
    const [create, produce] = (await admin.page.locator("pre").innerText()).split("\n");
    await admin.go("topics");
    await admin.sees("No topics yet");
    const login = [
      "security.protocol=SASL_PLAINTEXT",
      "sasl.mechanism=SCRAM-SHA-256",
      "sasl.username=admin",
      `sasl.password=${PASSWORDS.admin}`,
    ];
    const words = (line) =>
      line
        .split("vltava ")[1]
        .replace("--command-config client.properties", login.map((option) => `-X ${option}`).join(" "))
        .split(" ");
    await run(words(create));
    await run(words(produce), "ahoj\n");
    assert.equal(await cluster.run("consume greetings --from-beginning -e"), "ahoj\n");
  });
}

export function overview(world) {
  it("shows brokers, the quorum, disks, replicas and live charts", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic delete hostile");
    const load = cluster.spawn(
      "kafka-producer-perf-test --topic page-views --num-records 100000 --record-size 1000 --throughput 500",
    );
    await admin.go("overview");
    await admin.sees("The cluster is healthy", "3 of 3");
    await admin.row("Metadata quorum", "leader");
    assert.deepEqual(
      await Promise.all(["Brokers", "Metadata quorum", "Disks"].map((table) => admin.rows(table).count())),
      [3, 3, 3],
    );
    const orders = admin.rows("Replicas on each broker").filter({ hasText: "orders" });
    assert.deepEqual(
      [
        await orders.getByRole("img", { name: /leader/ }).count(),
        await orders.getByRole("img", { name: /follower/ }).count(),
      ],
      [3, 6],
    );
    await admin.sees(/^Produced[1-9]\d\d\/s$/, /^In[\d.]+ kB\/s$/, /^p99[\d.]+ ms$/, /^#3[\d.]+ ms$/);
    // A picture needs a longer history than the checks.
    if (process.env.SCREENSHOTS) await sleep(20_000);
    await admin.review("overview");
    await stop(load, "SIGKILL");
  });

  it("shows an upgrade and a migration when the API reports them", async () => {
    const { admin } = world;
    const json = {
      ...JSON.parse((await admin.api("overview")).text),
      upgrade: { level: 2, target: 3, blocker: "broker 2 is not upgraded" },
      migration: { vltava: 1, kafka: 2 },
    };
    await admin.page.route("**/api/v1/overview", (route) => route.fulfill({ json }));
    await admin.go("overview");
    await admin.sees("Rolling upgrade in progress", "1 of 3 running brokers run Vltava");
    await admin.review("overview-transitions");
    await admin.page.unrouteAll();
  });

  it("shows how far the uploads of a tiered topic are behind, and reads its remote records", async () => {
    const { admin, cluster } = world;
    const configs = ["remote.storage.enable=true", "segment.bytes=1048576", "local.retention.bytes=1"];
    await cluster.run(`topic create tiered --partitions 1 --config ${configs.join(" --config ")}`);
    // Each record gets its own segment, and the active one is not uploaded yet.
    for (const key of ["first", "second", "third"])
      await cluster.produce("tiered", [{ key, value: "x".repeat(700_000) }]);
    await until("the uploads", async () => {
      const { tiering } = JSON.parse((await admin.api("topic?topic=tiered")).text).partitions[0];
      return tiering?.last_tiered_offset === 1 && tiering.local_start_offset === 2;
    });
    await admin.go("overview");
    await admin.sees("1 topic, 1 record not uploaded");
    await admin.go("topic?topic=tiered");
    await admin.sees(/^Tiered storage1records not uploaded$/, "on local disks");
    await admin.row("Records", "first");
    await admin.follow("Partitions");
    await admin.sees("Last tiered");
    await admin.review("topic-tiered");
    await cluster.run("topic delete tiered");
  });

  it("remembers the theme, and is usable with the keyboard", async () => {
    const { admin } = world;
    const { page } = admin;
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await admin.press("Switch between the light and dark theme");
    await admin.go("topics");
    await page.reload();
    await admin.row("Topics", "orders");
    assert.notEqual(await background(), light);
    await page.evaluate(() => localStorage.removeItem("theme"));
    await page.reload();
    await admin.row("Topics", "orders");
    await page.keyboard.type("/gree");
    await admin.rows("Topics").nth(1).waitFor({ state: "detached" });
    for (let stops = 0; stops < 4; stops++) await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await admin.row("Records", "ahoj");
    await admin.press("Produce");
    await page.keyboard.press("Escape");
    await admin.dialog.waitFor({ state: "detached" });
    assert.equal(await page.evaluate(() => document.activeElement.textContent), "Produce");
  });
}
