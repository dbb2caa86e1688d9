// The overview: health, traffic, brokers, the quorum, disks and the placement of replicas.

import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, number, sentence, UNKNOWN } from "../lib/format.js";
import { live } from "../lib/view.js";
import { badge, bar, card, header, href, muted, notice, prose, stats, table, topicLink } from "../lib/widgets.js";
import { liveCharts } from "./live-charts.js";

/** @param {Page} page */
export function overview(page) {
  // These have their own requests, which start after the first so that they do not delay it.
  /** @type {HTMLElement | undefined} */
  let charts;
  /** @type {HTMLElement | undefined} */
  let tiers;
  /** @param {Overview} data */
  const start = (data) => {
    charts ??= liveCharts(page);
    tiers ??= live(page, (signal) => get("tiering", {}, signal), tiering, { ms: 60_000, isOptional: true }).element;
    return render(data);
  };
  /** @param {Overview} data */
  const render = (data) => [
    health(data),
    transitions(data),
    data.topics === 0 && firstRecord(page, data),
    summary(data),
    charts,
    brokers(data.brokers, data),
    data.placement.length > 0 && placement(data),
    h("div", { class: "columns" }, quorum(data), disks(data)),
    tiers,
  ];
  return [header("Overview"), live(page, (signal) => get("overview", {}, signal), start).element];
}

/** @param {Overview} data */
function health({ findings, may_describe_cluster: isComplete }) {
  const limited =
    !isComplete &&
    notice(
      "info",
      null,
      prose(
        "You lack `Describe` on the cluster, so the quorum, disks and sizes are hidden. Only your topics are counted.",
      ),
    );
  if (!findings.length)
    return [
      notice(
        "good",
        isComplete ? "The cluster is healthy" : "Your topics are healthy",
        " All brokers respond, and every replica is in sync.",
      ),
      limited,
    ];
  const items = findings.map(({ severity, title, cause, effects, remedy }) =>
    notice(
      severity === "problem" ? "bad" : "warn",
      title,
      h("p", {}, prose(sentence(cause))),
      effects.length > 0 && h("ul", {}, ...effects.map((effect) => h("li", {}, prose(sentence(effect))))),
      h("p", {}, h("b", {}, "Remedy: "), prose(remedy)),
    ),
  );
  return [h("div", { class: "findings" }, items), limited];
}

/** @param {Overview} data */
function transitions({ upgrade, migration }) {
  return [
    upgrade &&
      notice(
        "info",
        upgrade.blocker ? "Rolling upgrade in progress" : "Upgrade ready to finalize",
        h(
          "p",
          {},
          `The cluster is at level ${upgrade.level ?? "unknown"} of ${upgrade.target}. `,
          prose(
            upgrade.blocker
              ? `${sentence(upgrade.blocker)}.`
              : "Rollback is possible until you run `vltava cluster upgrade --finalize`.",
          ),
        ),
      ),
    migration &&
      notice(
        "info",
        "Migration from Kafka in progress",
        h(
          "p",
          {},
          `${migration.vltava} of ${migration.vltava + migration.kafka} running brokers run Vltava. `,
          prose("Before you stop the next one, check it with `vltava migrate status --node ID`."),
        ),
      ),
  ];
}

/** @param {Page} page @param {Overview} data */
function firstRecord({ session }, data) {
  const address = data.brokers.find((broker) => broker.state === "alive")?.address;
  const options = `--bootstrap ${address}${session.access === "anonymous" ? "" : " --command-config client.properties"}`;
  return card(
    "Send your first record",
    h(
      "div",
      { class: "card-body stack" },
      h(
        "p",
        {},
        "There are no topics yet. Run these commands, or point any Kafka client at ",
        h("code", {}, address),
        ".",
      ),
      h(
        "pre",
        { tabindex: 0 },
        `vltava topic create greetings ${options}\necho ahoj | vltava produce greetings ${options}`,
      ),
      !session.read_only &&
        h(
          "p",
          {},
          h("a", { href: href("topics", { create: true }) }, "Or create a topic here"),
          " and produce from its page.",
        ),
    ),
  );
}

/** @param {Overview} data */
function summary({ brokers, partitions, topics, controller, quorum, cluster }) {
  const disks = brokers.flatMap((broker) => broker.disks);
  const trouble = partitions.offline
    ? `${number(partitions.offline)} offline`
    : partitions.under_replicated
      ? `${number(partitions.under_replicated)} under-replicated`
      : "all in sync";
  return stats([
    [
      "Brokers",
      `${brokers.filter((broker) => broker.state === "alive").length} of ${brokers.length}`,
      h("span", { title: cluster }, `cluster ${cluster}`),
    ],
    ["Controller", controller === null ? UNKNOWN : `Node ${controller}`, quorum && `epoch ${quorum.epoch}`],
    ["Topics", h("a", { href: href("topics") }, number(topics)), "without internal ones"],
    ["Partitions", number(partitions.total), trouble],
    [
      "Stored",
      disks.length ? bytes(disks.reduce((sum, disk) => sum + disk.size_bytes, 0)) : UNKNOWN,
      "with all replicas",
    ],
  ]);
}

/** @param {Broker} broker */
function condition({ condition }) {
  if (!condition) return UNKNOWN;
  if (condition === "sound") return badge(condition, "good");
  return badge(condition, condition === "maintenance" ? "warn" : "bad");
}

/** @param {Broker[]} all @param {Overview} data @param {(broker: Broker) => Child} [actions] */
export function brokers(all, data, actions) {
  const most = Math.max(...all.map((broker) => broker.replicas));
  return card(
    "Brokers",
    table("Brokers", all, [
      [
        "Broker",
        (broker) => [
          h(
            "a",
            { href: href("broker", { broker: broker.id }), "aria-label": `Broker ${broker.id}` },
            h("b", {}, broker.id),
          ),
          " ",
          broker.id === data.controller && badge("controller", "info"),
          " ",
          broker.id === data.local_broker && badge("this console"),
        ],
      ],
      ["State", (broker) => badge(broker.state, broker.state === "alive" ? "good" : "bad")],
      all.some((broker) => broker.condition) && ["Condition", condition],
      ["Address", (broker) => broker.address ?? UNKNOWN, "mono"],
      all.some((broker) => broker.rack) && ["Rack", (broker) => broker.rack ?? UNKNOWN],
      ["Software", (broker) => broker.software ?? UNKNOWN],
      ["Leaders", (broker) => [number(broker.leaders), bar(broker.leaders / most)], "number"],
      [
        "Replicas",
        (broker) => [number(broker.replicas), bar(broker.replicas / most, broker.out_of_sync ? "bad" : "info")],
        "number",
      ],
      [
        "Size",
        (broker) =>
          broker.disks.length ? bytes(broker.disks.reduce((sum, disk) => sum + disk.size_bytes, 0)) : UNKNOWN,
        "number",
      ],
      actions ? ["", actions, "end"] : false,
    ]),
  );
}

/** @param {Partition} partition @param {number} broker @param {string | number} text */
export function replica(partition, broker, text) {
  const role =
    partition.leader === broker
      ? "leader"
      : partition.leader !== null && partition.isr.includes(broker)
        ? "follower"
        : "out-of-sync";
  const label = `Partition ${partition.partition} on broker ${broker}: ${role}`;
  return h("span", { class: `chip ${role}`, role: "img", title: label, "aria-label": label }, text);
}

export function replicaLegend() {
  return h(
    "div",
    { class: "legend" },
    ["leader", "follower", "out-of-sync"].map((role) =>
      h("span", {}, h("i", { class: `chip ${role}` }), sentence(role.replaceAll("-", " "))),
    ),
  );
}

/** @param {Overview} data */
function placement({ placement, brokers, topics }) {
  /** @type {Column<Overview["placement"][0]>[]} */
  const columns = brokers.map(({ id }) => [
    `Broker ${id}`,
    (topic) =>
      h(
        "div",
        { class: "chips" },
        topic.partitions
          .filter((partition) => partition.replicas.includes(id))
          .map((partition) => replica(partition, id, partition.partition)),
      ),
  ]);
  return card(
    "Leaders and replicas",
    [
      table("Replicas on each broker", placement, [
        [
          "Topic",
          (topic) => [
            topicLink(topic.topic),
            topic.partition_count > topic.partitions.length &&
              muted(` (${topic.partitions.length} of ${topic.partition_count})`),
          ],
        ],
        ...columns,
      ]),
      topics > placement.length &&
        h(
          "div",
          { class: "card-footer" },
          muted(
            `${placement.length} of ${number(topics)} topics: the unhealthy ones first, then those with the most partitions.`,
          ),
        ),
    ],
    replicaLegend(),
  );
}

/** @param {Overview} data */
function quorum({ quorum }) {
  return (
    quorum &&
    card(
      "Metadata quorum",
      table("Metadata quorum", quorum.nodes, [
        ["Node", (node) => h("b", {}, node.id)],
        [
          "Role",
          (node) => [
            badge(node.role, node.role === "leader" ? "info" : "plain"),
            " ",
            node.silent && badge("not fetching", "bad"),
          ],
        ],
        ["Lag", (node) => number(node.lag), "number"],
      ]),
      muted(`high watermark ${number(quorum.high_watermark)}`),
    )
  );
}

/** @param {Overview} data */
function disks({ brokers }) {
  const rows = brokers.flatMap((broker) =>
    broker.disks.map((disk) => ({
      ...disk,
      broker: broker.id,
      used: 1 - (disk.free_bytes ?? 0) / (disk.total_bytes ?? 0),
    })),
  );
  return (
    rows.length > 0 &&
    card(
      "Disks",
      table("Disks", rows, [
        ["Broker", (disk) => h("b", {}, disk.broker)],
        ["Directory", (disk) => h("span", { title: disk.path }, disk.path), "mono wide"],
        ["Free", (disk) => (disk.online ? bytes(disk.free_bytes) : badge("offline", "bad")), "number"],
        [
          "Used",
          (disk) =>
            disk.total_bytes
              ? [`${Math.round(disk.used * 100)}%`, bar(disk.used, disk.used > 0.9 ? "bad" : "info")]
              : UNKNOWN,
          "number",
        ],
      ]),
    )
  );
}

/** @param {Tiering} data */
function tiering({ total, upload_lag: lag, topics }) {
  return (
    total > 0 &&
    card(
      "Tiered storage",
      table("Tiered topics", topics, [
        ["Topic", (row) => topicLink(row.topic)],
        ["Records not uploaded", (row) => number(row.upload_lag), "number"],
      ]),
      muted(
        count(total, "topic"),
        lag === null ? ", with partitions that do not respond" : `, ${count(lag, "record")} not uploaded`,
      ),
    )
  );
}
