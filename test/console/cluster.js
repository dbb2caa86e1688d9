// A three-node cluster with SCRAM, ACLs and a bucket, behind nginx. The tests' own commands use its internal listener as a super user.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { consoleUrl, directory, freePorts, run, start } from "./processes.js";
import { startProxy } from "./proxy.js";

export const PASSWORDS = { admin: "admin-secret", intern: "intern-secret" };

export class Cluster {
  static async start() {
    const ports = await freePorts(12);
    const address = (id, listener) => `127.0.0.1:${ports[4 * (id - 1) + listener]}`;
    const cluster = Object.assign(new Cluster(), {
      internal: [1, 2, 3].map((id) => address(id, 1)),
      client: address(1, 0),
    });
    const bucket = join(directory, "bucket");
    mkdirSync(bucket);
    cluster.nodes = [1, 2, 3].map((id) => {
      const settings = {
        "node.id": id,
        listeners: `CLIENT://${address(id, 0)},INTERNAL://${address(id, 1)},CONTROLLER://${address(id, 2)}`,
        "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "INTERNAL",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": [1, 2, 3].map((voter) => `${voter}@${address(voter, 2)}`).join(","),
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "log.dirs": join(directory, `data-${id}`),
        "vltava.http.listen": address(id, 3),
        "vltava.remote.storage.url": `file://${bucket}`,
        "vltava.console.allow.insecure": true,
        "vltava.console.proxies": "127.0.0.1",
        "log.initial.task.delay.ms": 0,
        "log.retention.check.interval.ms": 1000,
        "default.replication.factor": 3,
        "offsets.topic.num.partitions": 3,
        "transaction.state.log.num.partitions": 3,
        "share.coordinator.state.topic.num.partitions": 3,
        "group.initial.rebalance.delay.ms": 0,
      };
      const file = join(directory, `${id}.properties`);
      writeFileSync(
        file,
        Object.entries(settings)
          .map(([name, value]) => `${name}=${value}\n`)
          .join(""),
      );
      return start(["serve", "--config", file]);
    });
    cluster.url = await startProxy(await Promise.all(cluster.nodes.map(consoleUrl)));
    for (const [user, password] of Object.entries(PASSWORDS))
      await cluster.run(`user add ${user} --password-file -`, password);
    return cluster;
  }

  arguments(command) {
    return [...command.split(" "), "--bootstrap-server", this.internal[0]];
  }

  run(command, input) {
    return run(this.arguments(command), input);
  }

  async json(command) {
    return JSON.parse(await this.run(`${command} --json`));
  }

  spawn(command) {
    return start(this.arguments(command));
  }

  /** Records have the format of `vltava produce --from-json`. */
  produce(topic, records, options = "") {
    return this.run(
      `produce ${topic} --from-json${options}`,
      records.map((record) => `${JSON.stringify(record)}\n`).join(""),
    );
  }
}
