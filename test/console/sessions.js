// Sessions over HTTPS and with an OAuth token, and the session of a user who is deleted.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";
import { Tab } from "./browser.js";
import { consoleUrl, directory, freePorts, run, start, stop, until } from "./processes.js";

const ISSUER = "https://login.example.com";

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

  it("signs in with an OAuth token, as its subject", async () => {
    const [[client, internal, http], keys] = [await freePorts(3), join(directory, "jwks.json")];
    const token = identityProvider(keys);
    const settings = [
      `listeners=CLIENT://127.0.0.1:${client},INTERNAL://127.0.0.1:${internal}`,
      "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT",
      "inter.broker.listener.name=INTERNAL",
      "sasl.enabled.mechanisms=SCRAM-SHA-512,OAUTHBEARER",
      `sasl.oauthbearer.jwks.endpoint.url=file://${keys}`,
      `sasl.oauthbearer.expected.issuer=${ISSUER}`,
      "sasl.oauthbearer.expected.audience=kafka",
      "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
      "super.users=User:ANONYMOUS;User:alice",
      `log.dirs=${join(directory, "oauth-data")}`,
      `vltava.http.listen=127.0.0.1:${http}`,
    ];
    const broker = start(["serve", ...settings.flatMap((setting) => ["--set", setting])]);
    const tab = await Tab.open(world.browser, `${await consoleUrl(broker)}#/users`);
    const signIn = async (claims) => {
      await tab.fill({ Mechanism: "OAUTHBEARER", "Password or token": token(claims) });
      assert(await tab.page.getByLabel("User", { exact: true }).isHidden());
      await tab.press("Sign in");
    };
    await signIn({ sub: "alice", aud: "other" });
    await tab.sees("Sign-in failed");
    await tab.review("sign-in-token");
    await signIn({ sub: "alice" });
    await tab.sees("No users");
    await tab.press("Sign out");
    await signIn({ sub: "bob" });
    await tab.page.getByRole("navigation", { name: "Main" }).waitFor();
    await tab.go("users");
    await tab.sees("Not authorized");
    await tab.close();
    await stop(broker);
  });
}

/** Writes a JWKS to the file, and returns a function that signs a token with these claims. */
function identityProvider(file) {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const header = { alg: "RS256", kid: "test" };
  writeFileSync(file, JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), ...header, use: "sig" }] }));
  return (claims) => {
    const now = Math.floor(Date.now() / 1000);
    const parts = [header, { iss: ISSUER, aud: "kafka", iat: now, exp: now + 600, ...claims }];
    const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
  };
}
