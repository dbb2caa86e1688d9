// The pages of the schema registry, and records with schemas in all three formats. They have a broker of their own.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { Tab } from "./browser.js";
import { consoleUrl, directory, freePorts, run, start, stop } from "./processes.js";

const MARKUP = '<img src=x onerror="alert(1)"><script>alert(2)</script>';
const record = (name, fields, rest) => JSON.stringify({ type: "record", name, namespace: "shop", ...rest, fields });
const ADDRESS = record("Address", [{ name: "city", type: "string" }]);
const ORDER_FIELDS = [
  { name: "id", type: "long" },
  { name: "address", type: "shop.Address" },
];
const ORDER_REFERENCES = [{ name: "shop.Address", subject: "address", version: 1 }];
const PAYMENT = `syntax = "proto3";
package shop;
message Payment { string method = 1; int32 cents = 2; }
message Refund { string reason = 1; }
`;
const REVIEW = JSON.stringify({ type: "object", properties: { stars: { type: "integer" } }, required: ["stars"] });

// The records are encoded here, so that the console's decoder is not checked against its own encoder.
const varint = (value) => (value < 128n ? [Number(value)] : [Number(value % 128n) + 128, ...varint(value / 128n)]);
const avroLong = (value) => varint(2n * BigInt(value));
const avroString = (text) => [...avroLong(Buffer.byteLength(text)), ...Buffer.from(text)];
const protobufString = (field, text) => [8 * field + 2, Buffer.byteLength(text), ...Buffer.from(text)];
const base64 = (...bytes) => Buffer.from(bytes.flat()).toString("base64");
const prefix = (id) => [0, 0, 0, id >> 8, id & 255];

export function schemas(world) {
  describe("schemas", () => {
    let [tab, broker, address, registry] = [];
    const ids = {};
    const vltava = (command, input) => run([...command.split(" "), "--bootstrap-server", address], input);
    const fill = async (topic, records) => {
      await vltava(`topic create ${topic} --partitions 1`);
      await vltava(`produce ${topic} --from-json`, records.map((each) => `${JSON.stringify(each)}\n`).join(""));
    };
    const register = async (subject, format, schema, references) => {
      const { status, text } = await tab.api("subject/register", { subject, format, schema, references });
      assert.equal(status, 200, text);
      return JSON.parse(text).id;
    };
    const search = async (topic, values, keys) => {
      await tab.go(`topic?topic=${topic}`);
      await tab.fill(values);
      await tab.press("Search");
      await tab.page.getByRole("progressbar").waitFor({ state: "hidden" });
      assert.deepEqual(await tab.column("Records", 4), keys);
    };
    const hasNoMarkup = async () => assert.equal(await tab.page.locator("main :is(img, script)").count(), 0);

    before(async () => {
      [address, registry] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
      const settings = ["vltava.http.listen=127.0.0.1:0", `vltava.schema.registry.listen=${registry}`];
      const options = ["--listen", address, "--data-dir", join(directory, "schemas")];
      broker = start(["serve", ...options, ...settings.flatMap((setting) => ["--set", setting])]);
      tab = await Tab.open(world.browser, await consoleUrl(broker));
    });
    afterEach(() => assert.deepEqual(tab.faults.splice(0), []));
    after(async () => {
      await tab?.close();
      await stop(broker, "SIGKILL");
    });

    it("registers schemas, and lists and searches their subjects", async () => {
      await tab.follow("Schemas");
      await tab.sees("No subjects yet");
      await tab.submit("Register schema", { Subject: "address", Schema: "{" }, "Register");
      await tab.dialog.getByRole("alert").waitFor();
      await tab.fill({ Schema: ADDRESS });
      await tab.review("schema-register");
      await tab.press("Register");
      await tab.sees("Registered schema 1", '"name": "city"');
      ids.order = await register("orders-value", "AVRO", record("Order", ORDER_FIELDS), ORDER_REFERENCES);
      ids.key = await register("orders-key", "AVRO", '"string"');
      ids.payment = await register("payments-value", "PROTOBUF", PAYMENT);
      ids.review = await register("reviews-value", "JSON", REVIEW);
      await tab.go("subjects");
      await tab.row("Subjects", "payments-value", "Protobuf");
      await tab.row("Subjects", "reviews-value", "JSON Schema");
      await tab.review("subjects");
      const names = Array.from({ length: 50 }, (_, index) => `sensor-${10 + index}`);
      await Promise.all(
        names.map((name) =>
          fetch(`http://${registry}/subjects/${name}/versions`, {
            method: "POST",
            headers: { "content-type": "application/json" },
            body: JSON.stringify({ schema: '"string"' }),
          }),
        ),
      );
      await tab.go("subjects");
      await tab.press("Next");
      await tab.sees("51 to 55 of 55");
      assert.deepEqual(await tab.column("Subjects", 1), names.slice(45));
      await tab.fill({ "Search subjects": "ORDERS" });
      await tab.row("Subjects", "orders-key");
      assert.deepEqual(await tab.column("Subjects", 1), ["orders-key", "orders-value"]);
    });

    it("checks a pasted schema, and shows versions, references and differences", async () => {
      const next = (field) => record("Order", [...ORDER_FIELDS, { name: "coupon", type: "string", ...field }]);
      await tab.go("subject?subject=orders-value");
      await tab.sees("BACKWARD", "the registry's default");
      await tab.follow("Compatibility check");
      await tab.fill({ Schema: next({}) });
      await tab.press("Check");
      await tab.sees("Not compatible");
      await tab.page.getByRole("listitem").filter({ hasText: "coupon" }).first().waitFor();
      await tab.review("subject-check");
      await tab.fill({ Schema: next({ default: "" }) });
      assert.equal(await tab.page.getByText("Not compatible").count(), 0);
      await tab.press("Check");
      await tab.sees(/^Compatible$/);
      await tab.submit("Register version", { Schema: next({}) }, "Register");
      await tab.dialog.getByRole("alert").filter({ hasText: "coupon" }).waitFor();
      await tab.fill({ Schema: next({ default: "" }) });
      await tab.press("Register");
      await tab.sees('"name": "coupon"');
      await tab.row("References", "shop.Address", "address");
      await tab.review("subject");
      await tab.fill({ Version: "1" });
      await tab.sees("the latest is 2");
      assert.equal(await tab.page.getByText("coupon").count(), 0);
      await tab.follow("Differences");
      await tab.page.locator("ins", { hasText: "coupon" }).waitFor();
      await tab.review("subject-differences");
      await tab.fill({ "From version": "2" });
      await tab.sees("No differences");
      await tab.fill({ "To version": "1" });
      await tab.page.locator("del", { hasText: "coupon" }).waitFor();
    });

    it("decodes, searches and exports Avro records, and counts those that it cannot decode", async () => {
      const order = (id, city) => ({
        key_base64: base64(prefix(ids.key), avroString(city)),
        value_base64: base64(prefix(ids.order), avroLong(id), avroString(city)),
      });
      await fill("orders", [
        order(9007199254740993n, "Praha"),
        order(2, "Plzeň"),
        { key: "unknown", value_base64: base64(prefix(999), 255) },
        { key: "cut", value_base64: base64(prefix(ids.order), avroLong(3), 200) },
        {
          key: "header",
          value_base64: base64(avroLong(4), avroString("Brno")),
          headers: [{ name: "__value_schema_id", value_base64: base64(prefix(ids.order)) }],
        },
      ]);
      await tab.go("topic?topic=orders");
      await tab.row("Records", '"Praha"', `schema ${ids.order}`, '{"id":9007199254740993,"address":{"city":"Praha"}}');
      await tab.row("Records", "unknown", "not decoded");
      await tab.review("records-decoded");
      await search("orders", { "JSON field": "id=9007199254740993" }, ['"Praha"']);
      await search("orders", { "Contains text": '"city":"Brno"' }, ["header"]);
      await search("orders", { Key: "Plzeň" }, ['"Plzeň"']);
      await search("orders", { "JSON field": "address.city=Ostrava" }, []);
      await tab.sees("No decoded record matches", "2 records could not be decoded", /^1 record: .*999/);
      await tab.review("records-undecoded");
      await search("orders", { "JSON field": "address.city=Plzeň" }, ['"Plzeň"']);
      const exported = async (values) =>
        String(await tab.download(() => tab.submit("Export", values, "Download")))
          .trimEnd()
          .split("\n")
          .map((line) => JSON.parse(line));
      const [match, ...undecoded] = await exported({});
      assert.deepEqual(match.value, { id: 2, address: { city: "Plzeň" } });
      assert.deepEqual(
        undecoded.map((line) => [line.key, typeof line.value_error]),
        ["unknown", "cut"].map((key) => [key, "string"]),
      );
      // These bytes are valid UTF-8, so they are exported as text.
      const [stored] = await exported({ "Records with a schema": "stored" });
      assert.equal(Buffer.from(stored.value).toString("base64"), order(2, "Plzeň").value_base64);
      await tab.go("record?topic=orders&partition=0&offset=2");
      await tab.page.locator(".notice", { hasText: "999" }).waitFor();
      await tab.go("topic?topic=orders&key=Praha");
      await tab.follow("0");
      await tab.sees('"id": 9007199254740993,');
      await tab.review("record-decoded");
      await tab.follow(`schema ${ids.order}`);
      await tab.row("Subjects", "orders-value");
      await tab.sees('"name": "Order"');
      await tab.review("schema");
    });

    it("tails and produces Protobuf and JSON Schema records", async () => {
      await fill("payments", [
        { key: "card", value_base64: base64(prefix(ids.payment), 0, protobufString(1, "card"), 16, 99) },
        { key: "refund", value_base64: base64(prefix(ids.payment), 2, 2, protobufString(1, "late")) },
      ]);
      await search("payments", { "JSON field": "cents=99" }, ["card"]);
      await search("payments", { "JSON field": "reason" }, ["refund"]);
      await tab.press("Live tail");
      await tab.sees("Waiting for records");
      await tab.submit("Produce", { Encoding: "schema", Key: "cash", Value: '{"method":"cash"}' }, "Produce");
      await tab.sees("at offset 2");
      await tab.press("Produce");
      await tab.fill({ Encoding: "schema", "Protobuf message": "shop.Refund", Value: '{"reason":"broken"}' });
      await tab.review("produce-schema");
      await tab.press("Produce");
      await tab.row("Records", '{"reason":"broken"}');
      assert.equal(await tab.rows("Records").count(), 1);
      const stored = await tab.download(async () => {
        await tab.follow("3");
        await tab.press("Download value");
      });
      assert.equal(stored.toString("base64"), base64(prefix(ids.payment), 2, 2, protobufString(1, "broken")));
      await tab.go("subject?subject=payments-value");
      await tab.sees("message Refund {");
      await tab.review("subject-protobuf");

      await fill("reviews", [
        { key: "first", value_base64: base64(prefix(ids.review), [...Buffer.from('{"stars":4}')]) },
      ]);
      await search("reviews", { "JSON field": "stars=4" }, ["first"]);
      await tab.submit("Produce", { Encoding: "schema", Key: "second", Value: '{"stars":"many"}' }, "Produce");
      await tab.dialog.getByRole("alert").filter({ hasText: "stars" }).waitFor();
      await tab.fill({ Value: '{"stars":4}' });
      await tab.press("Produce");
      await tab.row("Records", "second", `schema ${ids.review}`, '{"stars":4}');
    });

    it("displays markup and control characters in subjects, schemas, reasons and decoded records as text", async () => {
      const subject = `${MARKUP}/../?a=%2F#b`;
      const page = (rest = "") => tab.go(`subject?subject=${encodeURIComponent(subject)}${rest}`);
      const schema = (type, description) =>
        JSON.stringify({ type: "object", description, properties: { [MARKUP]: { type } } });
      const escaped = JSON.stringify(MARKUP);
      const id = await register(subject, "JSON", schema("string", "a\u202eb"));
      await register(subject, "JSON", schema("string", `</pre>${MARKUP}${"w".repeat(300_000)}`));
      await tab.go("subjects?search=onerror");
      await tab.follow(subject);
      await tab.sees("Only the beginning of");
      await hasNoMarkup();
      await page("&version=1");
      await tab.sees(escaped, "a\\u202eb");
      await tab.review("subject-hostile");
      await page("&tab=differences");
      await tab.page.locator("ins", { hasText: "</pre><img" }).waitFor();
      assert((await tab.page.locator("main").textContent()).length < 100_000);
      await hasNoMarkup();
      await page("&version=1&tab=check");
      await tab.fill({ Schema: schema("integer") });
      await tab.press("Check");
      await tab.page.getByRole("listitem").filter({ hasText: "<img src=x" }).first().waitFor();
      await hasNoMarkup();
      const value = [...Buffer.from(JSON.stringify({ [MARKUP]: `${MARKUP}\u202e` }))];
      await fill("hostile", [{ value_base64: base64(prefix(id), value) }]);
      for (const path of ["topic?topic=hostile", "record?topic=hostile&partition=0&offset=0"]) {
        await tab.go(path);
        await tab.sees(`${escaped.slice(0, -1)}\\u202e"`);
        await hasNoMarkup();
      }
    });

    it("sets a compatibility level, and deletes a version and a subject, whose records stay readable", async () => {
      await tab.go("subject?subject=orders-value");
      await tab.submit("Set compatibility", { Level: "FULL_TRANSITIVE" }, "Save");
      await tab.sees("FULL TRANSITIVE", "set for this subject");
      await tab.submit("Set compatibility", { Level: "" }, "Save");
      await tab.sees(/^the registry's default$/);
      const confirmation = { "Type orders-value to confirm": "orders-value" };
      await tab.submit("Delete version", confirmation, "Delete");
      await tab.sees("Deleted version 2", /^Version1the latest$/);
      await tab.submit("Delete subject", confirmation, "Delete");
      await tab.row("Subjects", "orders-key");
      assert(!(await tab.column("Subjects", 1)).includes("orders-value"));
      await search("orders", { "JSON field": "id=2" }, ['"Plzeň"']);
    });
  });
}
