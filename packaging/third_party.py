"""Reads the binary's dependencies from Cargo: their licences, and the symbols that they need from Apple's frameworks."""

import functools
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
LICENSE_NAME = re.compile(r"(^|/)((un)?licen[cs]e|copying|copyright|notice)", re.IGNORECASE)
# Parts of vendored C libraries that are not compiled, such as lz4's programs, which are under the GPL.
UNUSED_DIRECTORIES = {".github", "contrib", "examples", "programs", "tests"}
FRAMEWORKS = {"core-foundation-sys": "CoreFoundation", "security-framework-sys": "Security"}
PREAMBLE = """Vltava is built from the following Rust crates and the C libraries that they contain.
Each crate's unmodified source is available from https://crates.io under its name and version.
Where a component offers a choice between the GPL and another licence, Vltava uses the other.
The notices of Rust's standard library are in RUST-LIBRARY.html.
"""

Package = dict[str, Any]


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, cwd=ROOT, encoding="utf-8")


@functools.cache
def packages(*options: str) -> list[Package]:
    return list(json.loads(output("cargo", "metadata", "--locked", "--format-version=1", *options))["packages"])


def dependencies(target: str) -> list[Package]:
    # `cargo metadata` alone would include the features and dependencies of tests.
    tree = output("cargo", "tree", "--locked", "-p", "vltava", "--edges=normal", "--prefix=none", "--target", target)
    used = {tuple(line.split()[:2]) for line in tree.splitlines()}
    return [
        package for package in packages() if package["source"] and (package["name"], f"v{package['version']}") in used
    ]


def write_licenses(target: str, directory: Path) -> None:
    rust = Path(output("rustc", "--print", "sysroot").strip()) / "share/doc/rust"
    index = []
    users: dict[str, list[str]] = {}
    for package in dependencies(target):
        name = f"{package['name']} {package['version']}"
        index.append(f"{name}: {package['license']}")
        for origin, text in (license_files(package) or standard_license(package, rust / "licenses")).items():
            users.setdefault(text.strip("\n"), []).append(f"{name}: {origin}")
    sections = ["\n".join(["=" * 80, *names, "-" * 80, text]) for text, names in users.items()]
    directory.mkdir(parents=True)
    (directory / "THIRD-PARTY.txt").write_text("\n\n".join([PREAMBLE, "\n".join(index), *sections]) + "\n", "utf-8")
    shutil.copyfile(rust / "COPYRIGHT-library.html", directory / "RUST-LIBRARY.html")
    shutil.copyfile(ROOT / "LICENSE", directory / "LICENSE")


def license_files(package: Package) -> dict[str, str]:
    root = Path(package["manifest_path"]).parent
    found = {}
    for file in sorted(root.rglob("*")):
        name = file.relative_to(root)
        if LICENSE_NAME.search(str(name)) and UNUSED_DIRECTORIES.isdisjoint(name.parts) and file.is_file():
            found[str(name)] = file.read_text("utf-8", errors="replace")
    return found


def standard_license(package: Package, texts: Path) -> dict[str, str]:
    """Some crates name a licence but leave its text out."""
    authors = ", ".join(package["authors"]) or f"the authors of {package['name']}"
    for choice in re.split(r" OR | ?/ ?", package["license"] or ""):
        if choice in ("MIT", "Apache-2.0") and " AND " not in package["license"]:
            text = (texts / f"{choice}.txt").read_text("utf-8").replace("<year> <copyright holders>", authors)
            return {f"the standard text of {choice}, for the work of {authors}": text}
    raise SystemExit(f"{package['name']} has no licence file: add {package['license']} to {__file__}")


def write_macos_stubs(directory: Path) -> None:
    """Lets the linker do without Apple's SDK. A stub only says which library has a symbol at run time."""
    directory.mkdir(parents=True, exist_ok=True)
    [zig] = re.findall(r'lib_dir\W+?"([^"]+)"', output(shutil.which("python-zig") or "zig", "env"))
    # libc and libm are aliases of libSystem. Rust names libiconv too, but calls nothing in it.
    for library in ("System", "c", "m", "iconv"):
        shutil.copyfile(ROOT / zig / "libc/darwin/libSystem.tbd", directory / f"lib{library}.tbd")
    for package in packages():
        if name := FRAMEWORKS.get(package["name"]):
            sources = Path(package["manifest_path"]).parent.glob("src/**/*.rs")
            text = "".join(source.read_text("utf-8") for source in sources)
            symbols = sorted(set(re.findall(r"\b(?:fn|static(?: mut)?) (k?[A-Z]\w+)", text)))
            stub = directory / f"{name}.framework/{name}.tbd"
            stub.parent.mkdir(parents=True, exist_ok=True)
            stub.write_text(
                "--- !tapi-tbd\ntbd-version: 4\ntargets: [ arm64-macos ]\n"
                f"install-name: '/System/Library/Frameworks/{name}.framework/Versions/A/{name}'\n"
                "exports:\n  - targets: [ arm64-macos ]\n"
                f"    symbols: [ {', '.join('_' + symbol for symbol in symbols)} ]\n...\n"
            )
