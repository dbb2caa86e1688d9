"""The size of the binary. It has no limit, so that growth never stops a build: compare it with `--baseline`."""

import struct
import zlib
from pathlib import Path

from harness import BenchError
from harness.systems import Vltava
from harness.trial import Group, Trial

MIB = 1 << 20


def measure(trial: Trial) -> None:
    if not isinstance(trial.system, Vltava):
        raise BenchError("this group runs only on Vltava")
    file = Path(trial.system.binary).read_bytes()
    loaded = file[: loaded_bytes(file)]
    trial.record("code and data, MiB", len(loaded) / MIB)
    trial.record("code and data with gzip, MiB", len(zlib.compress(loaded)) / MIB)
    trial.record("file, MiB", len(file) / MIB)


def loaded_bytes(elf: bytes) -> int:
    """The size up to the end of the last segment. Symbols follow, except in a release."""
    if not elf.startswith(b"\x7fELF\x02\x01"):
        raise BenchError("the binary is not a 64-bit little-endian ELF file")
    table, entry_bytes, count = struct.unpack_from("<Q14xHH", elf, 32)
    # The offset and the size of each segment in the file.
    return max(int(sum(struct.unpack_from("<8xQ16xQ", elf, table + index * entry_bytes))) for index in range(count))


GROUPS = [Group("binary", {"binary-size": measure}, started=False)]
