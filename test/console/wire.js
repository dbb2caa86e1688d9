// The few Kafka requests that the tests need and the CLI cannot send.

import { once } from "node:events";
import { connect } from "node:net";

const integer = (size) => (value) => {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(BigInt(value));
  return bytes.subarray(8 - size);
};
const [int8, int16, int32, int64] = [1, 2, 4, 8].map(integer);
const string = (text) => [int16(text.length), Buffer.from(text)];
const array = (items) => [int32(items.length), items];
/** For lengths below 127. */
const compact = (content) => [int8(content.length + 1), typeof content === "string" ? Buffer.from(content) : content];
const [NULL, NO_TAGS] = [int8(0), int8(0)];

/** Sends the requests on one connection, and returns the responses without their correlation ids. */
async function exchange(address, key, version, bodies) {
  const [host, port] = address.split(":");
  const socket = connect(Number(port), host);
  await once(socket, "connect");
  for (const body of bodies) {
    const frame = Buffer.concat([int16(key), int16(version), int32(0), string("word-count"), body].flat(Infinity));
    socket.write(Buffer.concat([int32(frame.length), frame]));
  }
  const responses = [];
  let rest = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk]);
    for (; rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(); rest = rest.subarray(4 + rest.readInt32BE())) {
      responses.push(rest.subarray(8, 4 + rest.readInt32BE()));
    }
    if (responses.length === bodies.length) return responses;
  }
  throw new Error(`${address} closed the connection`);
}

/** Joins a streams group, and returns whether this broker accepted that. */
export async function joinStreamsGroup(address, group, topic) {
  const none = compact([]);
  const subtopology = [compact("0"), compact([compact(topic)]), none, none, none, none, none, NO_TAGS];
  const topology = [int8(1), int32(0), compact([subtopology]), NO_TAGS];
  const member = [compact(group), compact("thread-1"), int32(0), int32(0), NULL, NULL, int32(60_000)];
  const rest = [none, none, none, compact("process-1"), int8(-1), NULL, NULL, NULL, int8(0), NO_TAGS];
  const [response] = await exchange(address, 88, 0, [[NO_TAGS, member, topology, rest]]);
  return response.readInt16BE(5) === 0;
}

/** Creates topics with one partition and one replica. */
export async function createTopics(address, names) {
  const topics = names.map((name) => [string(name), int32(1), int16(1), array([]), array([])]);
  await exchange(address, 19, 2, [[array(topics), int32(60_000), int8(0)]]);
}

/** Commits offset 0 of partition 0 for each pair of a group and a topic, and returns how many commits succeeded. */
export async function commitOffsets(address, pairs) {
  const partition = [int32(0), int64(0), string("")];
  const bodies = pairs.map(([group, topic]) => [
    string(group),
    int32(-1),
    string(""),
    int64(-1),
    array([[string(topic), array([partition])]]),
  ]);
  return (await exchange(address, 8, 2, bodies)).filter((response) => response.readInt16BE(response.length - 2) === 0)
    .length;
}
