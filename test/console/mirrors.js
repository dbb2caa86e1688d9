// Mirror links.

import assert from "node:assert/strict";
import { join } from "node:path";
import { it } from "node:test";
import { consoleUrl, directory, freePorts, run, start, stop } from "./processes.js";

export function mirrors(world) {
  it("shows a mirror link while one exists", async () => {
    const { admin, cluster } = world;
    const [address, http] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const settings = ["--set", `vltava.http.listen=${http}`, "--set", "vltava.schema.registry.listen=127.0.0.1:0"];
    const source = start(["serve", "--listen", address, "--data-dir", join(directory, "source"), ...settings]);
    await consoleUrl(source);
    await run(["topic", "create", "upstream", "--partitions", "3", "-b", address]);
    await run(["produce", "upstream", "-b", address], "a\nb\n");
    const entry = admin.page.getByRole("link", { name: "Mirrors", exact: true });
    assert.equal(await entry.count(), 0);

    await cluster.run(`mirror create east --source-bootstrap ${address}`);
    await admin.go("overview");
    await admin.follow("Mirrors");
    await admin.row("Topics of east", "upstream", "Mirroring", "0 s");
    await admin.sees(/^Lag0 s/, /^Time remaining0 s/, /^Safe point age\d+ s/);
    await admin.review("mirrors");
    await cluster.run("mirror pause east");
    await admin.go("mirrors");
    await admin.sees(/^Paused$/, /^Time remainingUnknown/);
    await admin.go("groups?search=vltava_mirror");
    await admin.page.locator("main .empty").waitFor();

    await cluster.run("mirror remove east --delete-topics --yes");
    await admin.go("mirrors");
    await admin.sees("No mirror links");
    await entry.waitFor({ state: "hidden" });
    await stop(source, "SIGKILL");
  });
}
