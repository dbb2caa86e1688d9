"""One mirror link, operated through the command line."""

from collections.abc import Callable

from clients import Site, eventually


class Link:
    def __init__(self, source: Site, destination: Site, source_file: str | None = None) -> None:
        self.source, self.destination = source, destination
        self.address = ["--source", source_file] if source_file else ["--source-bootstrap", source.servers]

    def run(self, command: str, *arguments: object, succeeds: bool = True) -> str:
        return self.destination.cli("mirror", command, "kafka", *arguments, succeeds=succeeds)

    def create(self, *arguments: object, succeeds: bool = True) -> str:
        return self.run("create", *self.address, *arguments, succeeds=succeeds)

    def wait_until(self, expectation: str, holds: Callable[[], object]) -> None:
        eventually(expectation, holds, lambda: self.run("describe", "--partitions"))

    def catch_up(self, *topics: str) -> None:
        """Waits for what the source has now."""
        wanted: dict[str, dict[int, int]] = {}

        def is_copied(topic: str) -> bool:
            wanted[topic] = wanted.get(topic) or self.source.ends(topic)
            ends = self.destination.ends(topic)
            return bool(wanted[topic]) and all(ends.get(index, -1) >= end for index, end in wanted[topic].items())

        self.wait_until(f"the mirror catches up with {topics}", lambda: all(map(is_copied, topics)))

    def wait_for_group(self, group: str, topic: str) -> None:
        offsets = self.source.committed(group, topic)
        assert offsets, f"group {group} has committed nothing"
        self.wait_until(f"group {group} is at {offsets}", lambda: self.destination.committed(group, topic) == offsets)
