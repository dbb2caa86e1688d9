"""Usage: faust_app.py BOOTSTRAP NAME. Creates the topics of a Faust application, and counts three words through them."""

import asyncio
import os
import sys

import faust


async def main(bootstrap, name):
    brokers = [f"kafka://{address}" for address in bootstrap.split(",")]
    app = faust.App(name, broker=brokers, topic_partitions=2, topic_replication_factor=3, web_enabled=False)
    words = app.topic(f"{name}-words", key_type=str, value_type=str, internal=True)
    counts = app.Table("counts", default=int)
    done = asyncio.Event()

    @app.agent(words)
    async def count(stream):
        async for word in stream:
            counts[word] += 1
            if counts[word] == 3:
                done.set()

    for topic in (words, counts.changelog_topic):
        await topic.maybe_declare()
    # Brokers learn of a topic asynchronously, and Faust stalls if the one that it asks first does not know it yet.
    await asyncio.sleep(2)
    await app.start()
    for _ in range(3):
        await words.send(key="river", value="river")
    await done.wait()
    # Faust's shutdown takes longer than the rest, and shows nothing about the broker.
    os._exit(0)


asyncio.run(main(*sys.argv[1:]))
