// A user who may only read the topic `orders` and describe `payments` and the group `billing`.

import assert from "node:assert/strict";
import { it } from "node:test";
import { Tab } from "./browser.js";
import { consoleUrl, start, stop } from "./processes.js";

export function restricted(world) {
  it("shows a restricted user only what the ACLs allow", async () => {
    const { admin } = world;
    for (const [resource_type, resource_name] of [
      ["TOPIC", "payments"],
      ["GROUP", "billing"],
    ]) {
      assert.equal(
        (await admin.api("acl/create", { principal: "intern", operation: "DESCRIBE", resource_type, resource_name }))
          .status,
        200,
      );
    }
    await admin.go("none");
    const intern = await world.signIn("intern");
    world.intern = intern;
    await intern.sees("Your topics are healthy", "You lack Describe on the cluster");
    await intern.review("restricted-overview");
    assert.doesNotMatch((await intern.api("overview")).text, /greetings|data-1/);
    assert.equal(JSON.parse((await intern.api("charts")).text).local, null);
    assert.deepEqual(JSON.parse((await intern.api("jobs")).text).jobs, []);
    await intern.go("topics");
    await intern.row("Topics", "orders");
    assert.deepEqual(await intern.column("Topics", 1), ["orders", "payments"]);
    await intern.go("topic?topic=orders&key=order-7");
    await intern.row("Records", "order-7");
    await intern.follow("Groups");
    await intern.row("Groups", "billing");
    assert.deepEqual(await intern.column("Groups", 1), ["billing"]);
    await intern.go("transactions");
    await intern.sees("No open transactions");
  });

  it("tells a restricted user what is denied, and what it would need", async () => {
    const { intern } = world;
    for (const path of [
      "topic?topic=greetings",
      "topic?topic=orders&tab=configuration",
      "group?group=workers",
      "record?topic=payments&partition=1&offset=0",
      "users",
      "acls",
      "quotas",
      "usage",
      "balance",
      "topic?topic=payments",
    ]) {
      await intern.go(path);
      await intern.sees("Not authorized");
    }
    await intern.review("restricted-records");
    await intern.follow("Why was this denied?");
    await intern.sees("allows READ on TOPIC payments for User:intern");
    assert.equal(await intern.page.getByText("Not authorized").count(), 0);
  });

  it("lets the cluster refuse every change by a restricted user", async () => {
    const { intern, cluster } = world;
    await intern.go("topic?topic=orders");
    await intern.submit("Produce", { Value: "forged" }, "Produce");
    await intern.sees("Not authorized");
    const acl = { principal: "User:intern", operation: "READ", resource_type: "TOPIC", resource_name: "orders" };
    const calls = {
      "topic/create": { topic: "own" },
      "topic/configure": { topic: "orders", configs: { "retention.ms": "1000" }, confirm: "orders" },
      "topic/add-partitions": { topic: "orders", partitions: 9, confirm: "orders" },
      "topic/empty": { topic: "orders", confirm: "orders" },
      "broker/configure": { configs: { "log.retention.ms": "1000" }, confirm: "all" },
      "topic/delete": { topic: "orders", confirm: "orders" },
      "group/reset": { group: "billing", offsets: [{ topic: "orders", partition: 0, to: 0 }], confirm: "billing" },
      "group/delete": { group: "billing", confirm: "billing" },
      "group/redrive": { group: "workers", confirm: "workers" },
      "transaction/abort": { id: "checkout-7", confirm: "checkout-7" },
      "user/set-password": { user: "admin", password: "taken", confirm: "admin" },
      "user/delete": { user: "admin", confirm: "admin" },
      "acl/create": { ...acl, operation: "ALL" },
      "acl/delete": { ...acl, confirm: "User:intern" },
      "quota/set": { entity: { user: "admin" }, limits: { producer_byte_rate: 1 } },
      "reassignment/start": { confirm: "balance the cluster" },
      "reassignment/cancel": { confirm: "cancel" },
      "records/export?topic=payments": undefined,
    };
    for (const [path, body] of Object.entries(calls)) {
      const { status, text } = await intern.api(path, body);
      assert.equal(status, 403, `${path}: ${text}`);
    }
    assert.equal((await cluster.json("group describe billing")).lag, 30);
    await intern.go("topics");
    await intern.press("Sign out");
    await intern.sees("Sign in to Vltava");
    assert.equal((await intern.api("topics")).status, 401);
    await intern.close();
  });

  it("serves a read-only `vltava console` with the access key from its URL", async () => {
    const login = [
      "security.protocol=SASL_PLAINTEXT",
      "sasl.mechanism=SCRAM-SHA-512",
      "sasl.username=intern",
      "sasl.password=intern-secret",
    ];
    const child = start([
      "console",
      "--listen",
      "127.0.0.1:0",
      "--read-only",
      "-b",
      world.cluster.client,
      ...login.flatMap((option) => ["-X", option]),
    ]);
    const tab = await Tab.open(world.browser, await consoleUrl(child));
    await tab.sees("Your topics are healthy", "Read-only");
    assert.doesNotMatch(tab.page.url(), /key=/);
    await tab.go("topic?topic=orders");
    await tab.row("Records", "order-119");
    assert.deepEqual(await tab.page.locator("main").getByRole("button").allInnerTexts(), [
      "Search",
      "Live tail",
      "Export",
      "Load more",
    ]);
    await tab.close();
    await stop(child);
  });
}
