// Transactions, users, ACLs, quotas, drain and balance.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import { Tab } from "./browser.js";
import { directory, eventually, stop, until } from "./processes.js";

export function administration(world) {
  it("serves the manual's example of the API", () => {
    const [, script] = readFileSync(new URL("../../shell/console/API.md", import.meta.url), "utf8").match(
      /```bash\n(.*?)```/s,
    );
    const output = execFileSync("bash", ["-ec", script.replace("http://127.0.0.1:19092/", world.cluster.url)], {
      cwd: directory,
    });
    assert.equal(JSON.parse(output).topics[0].records, 120);
  });

  it("lists and aborts an open transaction", async () => {
    const { admin, cluster } = world;
    const options = "--num-records 600 --record-size 10 --throughput 1 --transaction-duration-ms 600000";
    const producer = cluster.spawn(
      `kafka-producer-perf-test --topic payments --transactional-id checkout-7 ${options}`,
    );
    await until("the transaction", async () => (await cluster.run("transaction list")).includes("checkout-7"));
    await admin.go("topic?topic=payments");
    await admin.press("Live tail");
    await admin.row("Records", "pending transaction");
    await admin.go("transactions");
    await admin.row("Open transactions", "checkout-7", "Ongoing", "payments-");
    await admin.review("transactions");
    await admin.submit("Abort checkout-7", {}, "Abort");
    await admin.sees("No open transactions");
    assert.match(await cluster.run("transaction describe checkout-7"), /CompleteAbort|Empty/);
    await stop(producer, "SIGKILL");
    await admin.go("topic?topic=payments");
    await admin.row("Records", /(?<!may be )aborted/);
  });

  it("adds a user, sets a password and deletes the user", async () => {
    const { admin, cluster } = world;
    const password = (text) => ({ Password: text, "Repeat the password": text });
    await admin.go("users");
    await admin.submit("Add user", { Name: "alice", ...password("first") }, "Save");
    await admin.row("Users", "alice", "SCRAM-SHA-256", "SCRAM-SHA-512");
    await admin.review("users");
    await admin.submit("Set password of alice", password("second"), "Save");
    await admin.dialog.waitFor({ state: "detached" });
    const signIn = async (secret) =>
      (
        await fetch(`${cluster.url}api/v1/sign-in`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ user: "alice", password: secret }),
        })
      ).status;
    await eventually(async () => assert.equal(await signIn("first"), 401));
    assert.equal(await signIn("second"), 200);
    await admin.submit("Delete alice", { "Type alice to confirm": "alice" }, "Delete");
    await admin.lacks("Users", "alice");
  });

  it("adds and deletes ACLs, and explains a denial", async () => {
    const { admin } = world;
    const access = { Principal: "intern", Operation: "READ", "Resource type": "TOPIC", "Resource name": "orders" };
    const check = (answer) =>
      until(answer, async () => {
        await admin.press("Check");
        return admin.page.getByText(answer).isVisible();
      });
    await admin.go("acls");
    await admin.fill(access);
    await check("No ACL matches the resource");
    await admin.submit("Add ACL", access, "Add");
    await admin.row("ACLs", "User:intern", "Allow", "orders");
    await check("An ACL allows User:intern READ on topic orders");
    await admin.submit(
      "Add ACL",
      { ...access, "Resource name": "ord", Pattern: "PREFIXED", Permission: "DENY" },
      "Add",
    );
    await admin.row("ACLs", "Deny", "prefix");
    await check("An ACL denies User:intern READ on topic ord*");
    await admin.review("acls");
    await admin.submit("Delete DENY User:intern READ on TOPIC ord* from *", {}, "Delete");
    await admin.lacks("ACLs", "Deny");
    await check("An ACL allows");
  });

  it("refuses an ACL that would match nothing, and names the hosts for which a check would differ", async () => {
    const { admin } = world;
    const access = { principal: "User:intern", operation: "READ", resource_type: "TOPIC", resource_name: "orders" };
    for (const mistake of [
      { resource_name: "orders*" },
      { resource_name: "*", pattern_type: "PREFIXED" },
      { principal: "user:intern" },
      { principal: "intern " },
    ])
      assert.equal((await admin.api("acl/create", { ...access, permission: "DENY", ...mistake })).status, 400);
    const denial = { ...access, permission: "DENY", host: "192.0.2.7" };
    await admin.api("acl/create", denial);
    await until("the exception", async () =>
      (await admin.api(`acl/why?${new URLSearchParams(access)}`)).text.includes("but it is denied from 192.0.2.7"),
    );
    assert.equal((await admin.api("acl/delete", { ...denial, confirm: access.principal })).status, 200);
  });

  it("tells a user who may not remove throttles so, and checks the access of a name with a colon", async () => {
    const { admin, cluster } = world;
    await cluster.run("user add ops:1 --password-file -", "ops-secret");
    await until("the user", async () => (await admin.api("users")).text.includes("ops:1"));
    await admin.api("acl/create", { principal: "User:ops:1", operation: "ALTER", resource_type: "CLUSTER" });
    const tab = await (await Tab.open(world.browser, cluster.url)).signIn("ops:1", "ops-secret");
    await tab.go("balance");
    await tab.submit("Remove throttles", {}, "Remove");
    await tab.sees("Failed to remove a throttle");
    await tab.go("acls?resource_type=CLUSTER&operation=ALTER");
    await tab.sees("An ACL allows User:ops:1 ALTER");
    await tab.close();
  });

  it("sets, changes and deletes a quota", async () => {
    const { admin, cluster } = world;
    await admin.go("quotas");
    await admin.submit("Add quota", { User: "*", "Client id": "reports", "Produce (bytes/s)": "1048576" }, "Save");
    await admin.row("Quotas", "User (default), Client id reports", "1.0 MiB/s");
    await admin.submit(
      "Edit User (default), Client id reports",
      { "Produce (bytes/s)": "", "Request time (% of a core)": "25" },
      "Save",
    );
    await admin.row("Quotas", "25%");
    await admin.review("quotas");
    const quota = { entity: { user: null, "client-id": "reports" }, limits: { request_percentage: 25 } };
    await eventually(async () => assert.deepEqual(await cluster.json("quota list"), [quota]));
    await admin.submit("Delete User (default), Client id reports", {}, "Delete");
    await admin.sees("No quotas");
  });

  it("drains a broker and balances the cluster, with a preview, progress and cancellation", async () => {
    const { admin, cluster } = world;
    const replicas = async () => (await cluster.json("broker list")).map((broker) => broker.replicas);
    await cluster.run("topic create archive --partitions 3 --replication-factor 1");
    await cluster.run(
      "kafka-producer-perf-test --topic archive --num-records 30000 --record-size 1000 --throughput -1",
    );
    const drain = async (throttle) => {
      await admin.submit("Drain broker 3", { Throttle: throttle }, "Preview");
      await admin.sees("every live broker already has a replica", "or choose to reduce");
      await admin.dialog.getByLabel("Reduce the replication factor").check();
      await admin.press("Preview");
      await admin.row("Moves", "archive", "MiB", "drain");
    };
    await admin.go("balance");
    await drain("100kB/s");
    await admin.review("balance-plan");
    await admin.press("Start");
    await admin.sees(/MiB, [1-9]\d* of \d+ partitions/);
    await admin.row("Reassignments", "archive");
    await admin.review("balance");
    await admin.submit("Cancel all", {}, "Cancel reassignments");
    await admin.sees(/^stopped$/, "No partition is moving");
    await admin.submit("Drain broker 3", { Throttle: "100kB/s" }, "Preview");
    await admin.press("Start");
    await admin.row("Reassignments", "archive");
    await admin.press("Stop");
    await admin.sees("in the background. Start it again to resume, or choose Cancel all");
    await admin.submit("Cancel all", {}, "Cancel reassignments");
    await admin.submit("Remove throttles", {}, "Remove");
    await admin.sees("Removed the throttles");
    await eventually(async () => assert.doesNotMatch(await cluster.run("topic describe archive"), /throttled/));
    await admin.submit("Drain broker 3", {}, "Preview");
    await admin.press("Start");
    await admin.sees(/^Moved \d+ partitions?$/, "is still a voter");
    await eventually(async () => assert.equal((await replicas())[2], 0));
    assert.equal((await cluster.json("broker list"))[2].cordoned, true);
    await cluster.run("broker uncordon 3");
    await until("the end of the cordon", async () => !(await cluster.json("broker list"))[2].cordoned);
    await admin.submit("Balance cluster", {}, "Preview");
    await admin.press("Start");
    await admin.page
      .locator(".card", { hasText: "Balance the cluster" })
      .getByText(/^done$/)
      .waitFor();
    await eventually(async () => {
      const counts = await replicas();
      assert(Math.max(...counts) - Math.min(...counts) <= 1, `${counts}`);
    });
  });
}
