"""Writes the results in docs/benchmarks.json into docs/benchmarks.md, its chart and the README."""

import argparse
import re
from pathlib import Path

from harness import ROOT, BenchError, saved
from harness.options import RESULTS
from page import chart, tables

PAGE = ROOT / "docs/benchmarks.md"
BLOCK = re.compile(r"(<!-- bench: ([\w-]+) -->\n).*?(<!-- /bench -->)", re.DOTALL)


def main(arguments: list[str]) -> int:
    argparse.ArgumentParser(prog="cargo xtask bench generate", description=__doc__).parse_args(arguments)
    for path, text in files().items():
        path.write_text(text)
    return 0


def files() -> dict[Path, str]:
    """What each file should contain."""
    results = saved.read(RESULTS)
    blocks = tables.blocks(results)
    texts = {path: path.read_text() for path in (PAGE, ROOT / "README.md")}
    marked = {block[2] for text in texts.values() for block in BLOCK.finditer(text)}
    if unmatched := marked ^ set(blocks):
        raise BenchError(f"these blocks lack either their markers or a generator: {', '.join(sorted(unmatched))}")

    def fill(block: re.Match[str]) -> str:
        return f"{block[1]}\n{blocks[block[2]]}\n\n{block[3]}"

    return {PAGE.with_suffix(".svg"): chart.draw(results)} | {path: BLOCK.sub(fill, texts[path]) for path in texts}
