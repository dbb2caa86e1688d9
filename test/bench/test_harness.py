"""Checks scenario selection, the statistics, and that the documentation matches the harness. Starts no broker."""

import re
import shlex
import sys
import unittest

import chart
import scenarios
from harness import BENCH, BenchError
from harness.options import parse
from harness.results import ratio


def selected(arguments):
    return [name for group in scenarios.select(parse(shlex.split(arguments))) for name in group.scenarios]


class Selection(unittest.TestCase):
    def test_names_are_unique_and_aliases_resolve(self):
        names = selected("--only *") + list(scenarios.ALIASES) + list(scenarios.SETS)
        self.assertEqual(len(names), len(set(names)))
        for name in names:
            self.assertTrue(selected(f"--only {name}"))

    def test_catalogue_order_is_kept(self):
        self.assertEqual(selected("--only rf3-failover,cluster --skip *e2e*"), ["rf3-produce-1k", "rf3-failover"])

    def test_a_misspelled_name_is_an_error(self):
        with self.assertRaisesRegex(BenchError, "prodcue"):
            selected("--only start,prodcue")


class Statistics(unittest.TestCase):
    def test_a_failed_round_does_not_shift_the_pairs(self):
        self.assertEqual(ratio({0: 100, 1: 2, 2: 12}, {1: 1, 2: 3}), "3 [2..4]")

    def test_many_pairs_get_an_interval_that_ignores_an_outlier(self):
        ones = dict.fromkeys(range(20), 1)
        self.assertEqual(ratio(ones | {0: 50}, ones), "1.000 (95%: 1.000 to 1.000)")


class Documentation(unittest.TestCase):
    page = chart.PAGE.read_text()

    def test_the_chart_is_current(self):
        self.assertEqual(chart.CHART.read_text(), chart.draw(self.page), "run `cargo xtask bench chart`")

    def test_commands_are_valid(self):
        commands = re.findall(r"cargo xtask bench (--[^`#\n]+)", self.page + (BENCH / "README.md").read_text())
        self.assertTrue(commands)
        for command in commands:
            self.assertTrue(selected(command.replace("./vltava-before", sys.executable)), command)

    def test_each_figure_is_measured_by_the_command_of_its_section(self):
        checked = 0
        for section in self.page.split("\n## "):
            for name in re.findall(r"^\| `([\w-]+)` \|", section, re.MULTILINE):
                command = re.search(r"cargo xtask bench (.+)", section)[1]
                self.assertIn(name, selected(command.replace("./vltava-before", sys.executable)))
                checked += 1
        self.assertTrue(checked)
