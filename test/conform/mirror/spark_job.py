"""A Structured Streaming job that appends the new records of `clicks` to JSON files. Arguments: BOOTSTRAP DIRECTORY."""

import sys

from pyspark.sql import SparkSession

servers, directory = sys.argv[1:]
source = {
    "kafka.bootstrap.servers": servers,
    "kafka.isolation.level": "read_committed",
    "subscribe": "clicks",
    "startingOffsets": "earliest",
    "failOnDataLoss": "true",
}
session = SparkSession.builder.getOrCreate()
rows = session.readStream.format("kafka").options(**source).load()
sink = rows.selectExpr("partition", "offset", "CAST(value AS STRING)").writeStream.trigger(availableNow=True)
sink.start(f"{directory}/rows", format="json", checkpointLocation=f"{directory}/checkpoint").awaitTermination()
session.stop()
