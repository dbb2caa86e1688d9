// @confluentinc/schemaregistry with KafkaJS: evolves an Avro schema, and decodes what Python wrote in each format.
const assert = require("node:assert/strict");
const {
  AvroDeserializer,
  AvroSerializer,
  JsonDeserializer,
  ProtobufDeserializer,
  SchemaRegistryClient,
  SerdeType,
} = require("@confluentinc/schemaregistry");
const { Kafka, logLevel } = require("kafkajs");

const { BOOTSTRAP, TOPIC, REGISTRIES } = process.env;
const [FIRST, SECOND, THIRD] = REGISTRIES.split(",");
const SUBJECT = `${TOPIC}-value`;
const [TEA, COFFEE] = [{ item: "sencha" }, { item: "káva", quantity: 2 }];
const kafka = new Kafka({ brokers: BOOTSTRAP.split(","), logLevel: logLevel.ERROR });

/** A client with empty caches. */
function registry(url) {
  return new SchemaRegistryClient({ baseURLs: [url] });
}

function order(...added) {
  const fields = [{ name: "item", type: "string" }, ...added];
  return { schemaType: "AVRO", schema: JSON.stringify({ type: "record", name: "Order", fields }) };
}

async function evolve() {
  const producer = kafka.producer();
  await producer.connect();
  for (const [writer, reader, schema, value] of [
    [FIRST, SECOND, order(), TEA],
    [SECOND, FIRST, order({ name: "quantity", type: "int", default: 1 }), COFFEE],
  ]) {
    const id = await registry(writer).register(SUBJECT, schema);
    const serializer = new AvroSerializer(registry(reader), SerdeType.VALUE, { useLatestVersion: true });
    const payload = await serializer.serialize(TOPIC, value);
    assert.equal(payload.readInt32BE(1), id);
    await producer.send({ topic: TOPIC, messages: [{ value: payload }] });
  }
  await producer.disconnect();

  const incompatible = order({ name: "customer", type: "string" });
  assert.equal(await registry(FIRST).testSubjectCompatibility(SUBJECT, incompatible), false);
  await assert.rejects(registry(FIRST).register(SUBJECT, incompatible), { status: 409, message: /customer/ });
  assert.deepEqual(await registry(THIRD).getAllVersions(SUBJECT), [1, 2]);
}

/** The two records of each topic. */
async function fetchAll(topics) {
  const consumer = kafka.consumer({ groupId: TOPIC, maxWaitTimeInMs: 50 });
  await consumer.connect();
  await consumer.subscribe({ topics, fromBeginning: true });
  const messages = Object.fromEntries(topics.map((topic) => [topic, []]));
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ topic, message }) => {
      messages[topic].push(message);
      if (topics.every((name) => messages[name].length === 2)) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return messages;
}

async function main() {
  await evolve();
  const messages = await fetchAll([TOPIC, "python-avro", "python-header", "python-json", "python-protobuf"]);
  const decode = async (topic, Deserializer, config) => {
    const deserializer = new Deserializer(registry(THIRD), SerdeType.VALUE, config);
    const values = messages[topic].map(({ value, headers }) => deserializer.deserialize(topic, value, headers));
    return (await Promise.all(values)).map((value) => ({ ...value }));
  };
  assert.deepEqual(await decode(TOPIC, AvroDeserializer, { useLatestVersion: true }), [
    { ...TEA, quantity: 1 },
    COFFEE,
  ]);
  for (const topic of [TOPIC, "python-avro", "python-header"]) {
    assert.deepEqual(await decode(topic, AvroDeserializer, {}), [TEA, COFFEE], topic);
  }
  const priced = { ...TEA, price: { cents: 250 } };
  assert.deepEqual(await decode("python-json", JsonDeserializer, { validate: true }), [priced, COFFEE]);
  // It has no generated classes, so every field comes from the registry's descriptors.
  const [tea, coffee] = await decode("python-protobuf", ProtobufDeserializer, {});
  assert.deepEqual(
    [tea.$typeName, tea.price.cents, tea.placedAt.seconds, { ...tea.cups }, tea.delivery, coffee.quantity],
    ["shop.Order", 250n, 1714550400n, { a: 1 }, { case: "table", value: 4 }, 2],
  );
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
