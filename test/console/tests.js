// The console on a three-node cluster. The tests run in order and build on each other's data.

import { after, afterEach, before, describe } from "node:test";
import { administration } from "./administration.js";
import { launch, Tab } from "./browser.js";
import { Cluster, PASSWORDS } from "./cluster.js";
import { failures } from "./failures.js";
import { groups } from "./groups.js";
import { mirrors } from "./mirrors.js";
import { overview, start } from "./overview.js";
import { killAll } from "./processes.js";
import { proxy } from "./proxy.js";
import { records } from "./records.js";
import { restricted } from "./restricted.js";
import { schemas } from "./schemas.js";
import { deleteUser, sessions } from "./sessions.js";
import { topics } from "./topics.js";
import { upkeep } from "./upkeep.js";
import { usage } from "./usage.js";

describe("console", { timeout: 480_000 }, () => {
  const world = {
    signIn: async (user) => (await Tab.open(world.browser, world.cluster.url)).signIn(user, PASSWORDS[user]),
  };
  before(async () => {
    [world.cluster, world.browser] = await Promise.all([Cluster.start(), launch()]);
    world.admin = await Tab.open(world.browser, world.cluster.url);
  });
  afterEach(() => {
    const faults = world.admin.faults.splice(0);
    if (faults.length) throw new Error(faults.join("\n"));
  });
  after(async () => {
    killAll();
    await world.browser?.close();
    // A test that timed out may still be running.
    setTimeout(() => process.exit(1), 10_000).unref();
  });
  for (const suite of [
    start,
    deleteUser,
    topics,
    records,
    schemas,
    groups,
    overview,
    administration,
    proxy,
    restricted,
    upkeep,
    usage,
    mirrors,
    sessions,
    failures,
  ])
    suite(world);
});
