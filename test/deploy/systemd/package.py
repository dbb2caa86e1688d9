"""Builds the Debian package around a binary with the code of packaging/release. Usage: package.py BINARY DIRECTORY"""

import argparse
import os
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import ModuleType

PACKAGING = Path(__file__).resolve().parents[3] / "packaging"


def main():
    binary, directory = map(Path, sys.argv[1:])
    sys.path.append(str(PACKAGING))
    script = ModuleType("release")
    SourceFileLoader("release", str(PACKAGING / "release")).exec_module(script)
    script.OUT = directory
    os.umask(0o022)
    release = script.Release(argparse.Namespace(target=[script.HOST], compression=1), directory)
    # A quick build would fail a release's checks of size and glibc version.
    release.checked[script.HOST] = binary
    release.debs()


if __name__ == "__main__":
    main()
