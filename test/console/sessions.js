// Sessions over HTTPS, and the session of a user who is deleted.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { Tab } from "./browser.js";
import { consoleUrl, directory, freePorts, run, start, stop, until } from "./processes.js";

/** The console authenticates again once a minute, so the other tests run between this and `sessions`. */
export function deleteUser(world) {
  it("keeps a session across a reload", async () => {
    await world.cluster.run("user add leaver --password-file -", "secret");
    await until("the user", async () => (await world.admin.api("users")).text.includes("leaver"));
    world.leaver = await (await Tab.open(world.browser, `${world.cluster.url}#/users`)).signIn("leaver", "secret");
    await world.leaver.page.reload();
    await world.leaver.sees("Not authorized");
    await world.cluster.run("user remove leaver");
  });
}

export function sessions(world) {
  it("ends the session of a deleted user", async () => {
    await until("the session's end", async () => (await world.leaver.api("transactions")).status === 401, 70);
    await world.leaver.go("topics");
    await world.leaver.sees("Your sign-in has expired");
    await world.leaver.close();
  });

  it("serves clients behind a proxy when it has HTTPS and sign-in", async () => {
    const [[port, http], secured] = [await freePorts(2), join(directory, "secured")];
    const options = ["--listen", `127.0.0.1:${port}`, "--data-dir", join(directory, "secured-data")];
    await run(["secure", ...options, "--to", secured]);
    const listen = `vltava.http.listen=https://127.0.0.1:${http}`;
    const broker = start(["serve", "--config", join(secured, "server.properties"), "--set", listen]);
    const context = { ignoreHTTPSErrors: true, extraHTTPHeaders: { "x-forwarded-for": "192.0.2.7" } };
    const tab = await Tab.open(world.browser, await consoleUrl(broker), context);
    const [, user, password] = readFileSync(join(secured, "client.properties"), "utf8").match(
      /username="(.*?)" password="(.*?)"/,
    );
    await tab.signIn(user, password);
    await tab.row("Brokers", "alive");
    const [{ secure, httpOnly, sameSite }] = await tab.page.context().cookies();
    assert.deepEqual([secure, httpOnly, sameSite], [true, true, "Strict"]);
    await tab.close();
    await stop(broker);
  });
}
