// Runs `vltava` processes on loopback, in a temporary directory, and ends them when this process exits.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const directory = mkdtempSync(join(tmpdir(), "vltava-console-"));
const children = new Set();
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("VLTAVA_")));

export function killAll() {
  for (const child of children) child.kill("SIGKILL");
}

process.on("exit", () => {
  killAll();
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** The child's `out` and `err` hold the end of what it has printed. */
export function start(args, { isQuiet = false, program = process.env.CONSOLE_BINARY } = {}) {
  const stdio = ["pipe", isQuiet ? "ignore" : "pipe", "pipe"];
  const child = Object.assign(spawn(program, args, { env, stdio }), { out: "", err: "" });
  child.stdout?.on("data", (data) => Object.assign(child, { out: (child.out + data).slice(-1e6) }));
  child.stderr.on("data", (data) => Object.assign(child, { err: (child.err + data).slice(-1e4) }));
  child.on("exit", () => children.delete(child));
  // A node that ends by itself would otherwise only show as a broker that is down.
  child.on("close", (code, signal) => {
    if (args[0] === "serve" && !child.killed) console.error(`a node ended with ${signal ?? code}:\n${child.err}`);
  });
  children.add(child);
  return child;
}

export async function stop(child, signal = "SIGTERM") {
  if (!children.has(child)) return;
  child.kill(signal);
  await once(child, "exit");
}

/** Runs a command to its end, and returns its output. */
export async function run(args, input = "", options = {}) {
  const child = start(args, options);
  child.stdin.on("error", () => {}).end(input);
  const [code] = await once(child, "close");
  if (code !== 0) throw new Error(`vltava ${args.join(" ")}: ${child.err}`);
  return child.out;
}

/** Returns the first truthy result. */
export async function until(what, probe, seconds = 40) {
  for (const deadline = Date.now() + seconds * 1000; Date.now() < deadline; await sleep(100)) {
    const result = await probe();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Repeats assertions about metadata until they hold: a command reads from any broker, and each applies a change on its own. */
export async function eventually(check, seconds = 10) {
  for (const deadline = Date.now() + seconds * 1000; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** The URL that `vltava serve` or `vltava console` prints. */
export function consoleUrl(child) {
  return until("the console's URL", () => {
    if (!children.has(child)) throw new Error(child.err);
    return child.out.match(/^web console: (\S+)\n/m)?.[1];
  });
}

export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}
