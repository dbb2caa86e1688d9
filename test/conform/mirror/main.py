"""Mirrors Apache Kafka into three Vltava nodes, and checks the result with third-party clients."""

import argparse
import signal
import sys
import time
import traceback
from collections.abc import Callable

from harness import log, machine, options

import applications
import busy_sources
import copies
import empty_responses
import other_brokers
import refusals
from clusters import Testbed

CASES: dict[str, Callable[[Testbed], None]] = {
    "kafka-4-secured": copies.from_secured_kafka_4,
    "kafka-2.8": copies.from_kafka_2_8,
    "kafka-2.2": copies.from_kafka_2_2,
    "old-format": copies.old_format,
    "slow-remote-reads": empty_responses.slow_remote_reads,
    "cleaned-tail": empty_responses.cleaned_tail,
    "cleaned-tail-2.8": empty_responses.cleaned_tail_of_kafka_2_8,
    "retention-limit": busy_sources.retention_limit,
    "streams-join": busy_sources.streams_join,
    "everything-at-once": busy_sources.everything_at_once,
    "acknowledged-jobs": refusals.acknowledged_jobs,
    "changed-record": refusals.changed_record,
    "long-transaction": refusals.long_transaction,
    "redpanda": other_brokers.redpanda,
    "event-hubs": other_brokers.event_hubs,
    "connection-limit": other_brokers.connection_limit,
    "streams": applications.streams,
    "spark": applications.spark,
    "avro": applications.avro,
    "failover": applications.failover,
}


def main() -> int:
    parser = argparse.ArgumentParser(prog="test/conform/mirror/run", description=__doc__)
    parser.add_argument("binary", type=options.executable, help="the vltava binary")
    parser.add_argument("cases", nargs="*", metavar="case", help=f"{', '.join(CASES)} (default: all)")
    parser.add_argument("--port", type=int, default=19200, help="the first of 100 loopback ports (default: 19200)")
    given = parser.parse_intermixed_args()
    if unknown := set(given.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    arguments = [f"--broker={given.binary}", f"--port={given.port}", "--broker-core=-1", "--client-core=-1"]
    machine.prepare(options.parse(arguments))
    outcomes = [passes(name, options.parse(arguments)) for name in given.cases or CASES]
    return 0 if all(outcomes) else 1


def passes(name: str, settings: options.Options) -> bool:
    log(f"{name}: starting")
    start = time.monotonic()
    with Testbed(settings) as bed:
        try:
            CASES[name](bed)
        except Exception:  # noqa: BLE001 - any failure ends only its own case
            log(f"{traceback.format_exc()}{name}: FAILED")
            settings.keep = True
            return False
    log(f"{name}: passed in {time.monotonic() - start:.0f} s")
    return True


if __name__ == "__main__":
    # Unwind as for Ctrl-C, so that the brokers are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
