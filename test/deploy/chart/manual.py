"""The examples of docs/containers.md."""

import re

import yaml

from sandbox import REPOSITORY


def blocks(heading, language):
    section = (REPOSITORY / "docs/containers.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return "".join(text for kind, text in re.findall(r"```(\w*)\n(.*?)```", section, re.DOTALL) if kind == language)


def values(heading):
    return yaml.safe_load(blocks(heading, "yaml"))


def commands(heading):
    return blocks(heading, "").splitlines()


def output(heading):
    return blocks(heading, "text").strip()
