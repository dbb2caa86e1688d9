// Browsing, searching, tailing, producing and exporting records, also hostile ones.

import assert from "node:assert/strict";
import { it } from "node:test";
import { until } from "./processes.js";

const START = Math.floor(Date.now() / 1000) * 1000 - 600_000;
const MARKUP = '<img src=x onerror="alert(1)"><script>alert(2)</script>';

/** Order `id` is in partition `id % 3`, at offset `id / 3`. */
const order = (id) => ({
  partition: id % 3,
  timestamp: START + id * 1000,
  key: `order-${id}`,
  value: `{"id":${id},"account":${9007199254740993n + BigInt(id)},"customer":{"city":"${["Praha", "Brno", "Plzeň", "Ostrava"][id % 4]}"},"items":[{"sku":"A-${id % 7}","quantity":2}]}`,
  headers: [{ name: "source", value: id === 77 ? "phone" : "web" }],
});
const keys = (ids) => ids.map((id) => `order-${id}`);
const range = (count, first = 0, step = 1) => Array.from({ length: count }, (_, index) => first + index * step);

export function records(world) {
  const search = async (values, expected) => {
    await world.admin.go("topic?topic=orders");
    await world.admin.fill(values);
    await world.admin.press("Search");
    await world.admin.page.getByRole("progressbar").waitFor({ state: "hidden" });
    assert.deepEqual(await world.admin.column("Records", 4), keys(expected));
  };

  it("pages through records, newest first, or from an offset or a time", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create orders --partitions 3 --config min.insync.replicas=3");
    await cluster.produce("orders", range(120).map(order));
    await search({}, range(50, 119, -1));
    await admin.review("topic-records");
    for (const status of ["100 records", "120 records. There are no more."]) {
      await admin.press("Load more");
      await admin.sees(status);
    }
    assert.deepEqual(await admin.column("Records", 4), keys(range(120, 119, -1)));
    await search({ Order: "oldest" }, range(50));
    await search({ Order: "offset", Offset: "38", Partition: "1" }, [115, 118]);
    await search(
      { Order: "time", Time: new Date(START + 117_000).toISOString().slice(0, 19).replace(/:00$/, "") },
      [117, 118, 119],
    );
  });

  it("searches by key, header, text and JSON field", async () => {
    await search({ Key: "order-1" }, [1]);
    await search({ Header: "source=phone" }, [77]);
    await search({ "Contains text": '"id":11' }, [...range(10, 119, -1), 11]);
    await search({ "JSON field": "account=9007199254740993" }, [0]);
    await search({ "JSON field": "items.0.sku=A-0", "Contains text": "Plzeň" }, [98, 70, 42, 14]);
    await search({ Key: "none" }, []);
    await world.admin.sees("No record matches", "0 matching records among 120 scanned");
  });

  it("shows a record as JSON, text and hex with exact integers, and links to it", async () => {
    const { admin } = world;
    await search({ Key: "order-0" }, [0]);
    await admin.rows("Records").getByText("order-0").click();
    await admin.sees('"account": 9007199254740993,');
    await admin.row("Headers", "source", "web");
    await admin.review("record-dialog");
    await admin.press("Copy link");
    await admin.sees("Copied the link");
    await admin.page.goto(await admin.page.evaluate(() => navigator.clipboard.readText()));
    const formats = admin.page.getByRole("group", { name: "Value format" });
    await admin.sees("Browse from here");
    await formats.getByRole("button", { name: "Text" }).click();
    await admin.sees(order(0).value);
    await formats.getByRole("button", { name: "Hex" }).click();
    await admin.sees("00000000  7b 22 69 64");
    await admin.review("record");
  });

  it("exports matching records as JSON lines and CSV", async () => {
    const { admin } = world;
    await search({ Header: "source=phone" }, [77]);
    const lines = await admin.download(() => admin.submit("Export", {}, "Download"));
    assert.deepEqual(JSON.parse(lines), { ...order(77), topic: "orders", offset: 25 });
    await search({}, range(50, 119, -1));
    const csv = await admin.download(() =>
      admin.submit("Export", { Format: "csv", "Records at most": "100" }, "Download"),
    );
    assert.equal(csv.toString().trimEnd().split("\r\n").length, 101);
  });

  it("tails a topic while records and tombstones are produced", async () => {
    const { admin, cluster } = world;
    await admin.go("topic?topic=greetings");
    await admin.press("Live tail");
    await admin.sees("Waiting for records");
    await cluster.run("produce greetings", "from the CLI\n");
    await admin.row("Records", "from the CLI");
    await admin.press("Produce");
    await admin.fill({ Key: "river", Value: "Labe", Headers: "language=cs" });
    await admin.review("produce");
    await admin.press("Produce");
    await admin.row("Records", "river", "Labe");
    await admin.submit("Produce", { Key: "river", Encoding: "null" }, "Produce");
    await admin.row("Records", "river", "tombstone");
    await admin.review("topic-tail");
    await admin.press("Stop");
    await admin.sees("Tail stopped. 3 records shown.");
    assert.equal(
      await cluster.run("consume greetings --from-beginning -e -f %k/%S/%h"),
      "/4/\n/12/\nriver/4/language=cs\nriver/-1/\n",
    );
  });

  it("ends the tail of a topic that is deleted", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create brief --partitions 1");
    await admin.go("topic?topic=brief");
    await admin.press("Live tail");
    await admin.sees("Waiting for records");
    await cluster.run("topic delete brief");
    await admin.sees("Topic brief was deleted", "Reading failed.");
  });

  it("displays markup, control characters, invalid UTF-8 and a 10 MB value safely", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create hostile --partitions 1 --replication-factor 1 --config max.message.bytes=12000000");
    const large = "<b>0123456</b>\u0007\n".repeat(625_000);
    await cluster.produce(
      "hostile",
      [
        { key: MARKUP, value: MARKUP, headers: [{ name: MARKUP, value: MARKUP }] },
        { key: "=cmd|'/c calc'!A1", value: "a\u0000b\u001b[31m\u202ec" },
        { key_base64: "/w==", value_base64: "//48Yj4=" },
        { value: large },
        { value: JSON.stringify({ [MARKUP]: MARKUP }) },
      ],
      " -X max.request.size=30000000",
    );
    await admin.go("topic?topic=hostile");
    for (const text of [MARKUP, "a\\u0000b\\u001b[31m\\u202ec", "binary ff fe 3c 62 3e", "9.5 MiB"])
      await admin.row("Records", text);
    await admin.review("topic-hostile");
    const shown = [
      MARKUP,
      "a\\u0000b\\u001b[31m\\u202ec",
      "This is not valid UTF-8",
      "Download it for all 9.5 MiB",
      JSON.stringify(MARKUP),
    ];
    for (const [offset, text] of shown.entries()) {
      await admin.go(`record?topic=hostile&partition=0&offset=${offset}`);
      await admin.sees(text);
      assert.equal(await admin.page.locator("main :is(img, script, b)").count(), 0);
      assert((await admin.page.locator("main").textContent()).length < 400_000);
      if (offset === 3) assert((await admin.download(() => admin.press("Download value"))).equals(Buffer.from(large)));
    }
    assert.match(
      (await admin.api("records/export?topic=hostile&format=csv&limit=2")).text,
      /,"'=cmd.*,"a\\u0000b\\u001b/,
    );
    await admin.go(`topic?topic=${encodeURIComponent(MARKUP)}`);
    await admin.sees(MARKUP, "Not found");
  });

  it("shows the progress of a slow search, and cancels it", async () => {
    const { admin, cluster } = world;
    await cluster.run("topic create slow --partitions 1 --replication-factor 1");
    await cluster.run("kafka-producer-perf-test --topic slow --num-records 40000 --record-size 1000 --throughput -1");
    // The console fetches as the user, so the user's quota slows it down.
    await cluster.run("quota set --user admin --consume 1MB");
    await admin.go("topic?topic=slow&text=absent");
    await admin.sees(/^Scanned [1-9][\d,]+ of about 40,000 records/);
    await until("progress", () => admin.page.getByRole("progressbar").evaluate(({ value }) => value > 0 && value < 1));
    await admin.press("Cancel");
    await admin.sees("Search cancelled");
    await cluster.run("quota remove --user admin");
    await admin.go("topics");
    await cluster.run("topic delete slow");
  });
}
