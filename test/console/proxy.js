// nginx with the manual's configuration, and what differs behind it.

import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { Tab } from "./browser.js";
import { directory, freePorts, start, until } from "./processes.js";

/** Returns the URL of the first console. `../second/` is the next one, and `../both/` takes them in turn. */
export async function startProxy(urls) {
  const page = readFileSync(new URL("../../docs/monitoring.md", import.meta.url), "utf8");
  const [, manual] = page.match(/```nginx(.*?)```/s);
  const location = (path, url) => manual.replace("kafka", path).replace("http://127.0.0.1:19092/", url);
  const [[port], file] = [await freePorts(1), join(directory, "nginx.conf")];
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    file,
    `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
    http {
      access_log off; ${temporary.join(" ")}
      upstream both { server ${new URL(urls[0]).host}; server ${new URL(urls[1]).host}; }
      server {
        listen 127.0.0.1:${port};
        ${location("kafka", urls[0])} ${location("second", urls[1])} ${location("both", "http://both/")}
      }
    }`,
  );
  start(["-p", directory, "-c", file, "-e", "stderr"], {
    program: existsSync("/usr/sbin/nginx") ? "/usr/sbin/nginx" : "nginx",
  });
  const url = `http://127.0.0.1:${port}/kafka/`;
  await until("nginx", () =>
    fetch(url).then(
      (response) => response.ok,
      () => false,
    ),
  );
  return url;
}

export function proxy(world) {
  it("keeps the sessions of two paths apart, and locks out only a user whose password is guessed", async () => {
    const tab = await world.signIn("intern");
    await tab.page.goto(`${world.cluster.url}../second/`);
    const guess = async () => (await tab.api("sign-in", { user: "guest", password: "wrong" })).status;
    for (let count = 0; count < 10; count++) assert.equal(await guess(), 401);
    assert.equal(await guess(), 429);
    await tab.signIn("admin", "admin-secret");
    await tab.page.goto(world.cluster.url);
    assert.equal(JSON.parse((await tab.api("session")).text).user, "intern");
    await tab.close();
  });

  it("explains a load balancer that changes the broker", async () => {
    const tab = await Tab.open(world.browser, `${world.cluster.url}../both/`);
    await tab.fill({ User: "admin", Password: "admin-secret" });
    await tab.press("Sign in");
    await tab.sees("a load balancer must send each user to one broker");
    await tab.close();
  });
}
