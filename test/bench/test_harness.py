"""Checks scenario selection, the statistics, and that the documentation matches the harness. Starts no broker."""

import re
import shlex
import struct
import sys
import tempfile
import unittest
from pathlib import Path

import scenarios
from harness import BENCH, BenchError, saved
from harness.options import parse
from harness.results import SUSTAINED, Results, ratio
from harness.systems import BASELINE, Floor, Kafka, Vltava
from page import generator, tables
from page.figures import HEADLINES, Row
from scenarios import binary, plan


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


class Plan(unittest.TestCase):
    def check(self, arguments, expected):
        """Each cluster of the first group, as its system and the rounds that it runs."""
        options = parse(shlex.split(arguments))
        systems = [Vltava("Vltava", ""), Vltava(BASELINE, ""), Floor("", 1), object.__new__(Kafka)]
        trials = plan.trials(scenarios.select(options)[0], systems, options)
        actual = [f"{system.name}:{''.join(str(step.round) for step in steps)}" for system, steps in trials]
        self.assertEqual(" ".join(actual), expected)

    def test_only_kafka_keeps_its_cluster_and_it_skips_the_busy_rate(self):
        self.check(
            "--only fleet-tls --rounds 2", "Vltava:00 baseline:00 floor:00 Kafka:01 floor:11 baseline:11 Vltava:11"
        )

    def test_kafka_is_restarted_for_a_scenario_that_is_not_repeatable(self):
        self.check("--only start --rounds 2", "Vltava:0 baseline:0 Kafka:0 Kafka:1 baseline:1 Vltava:1")

    def test_the_page_limits_rounds_and_systems(self):
        self.check(
            "--only page --skip fleet,*busy*", "Vltava:0 baseline:0 floor:0 Kafka:012 floor:1 Vltava:1 Vltava:2 floor:2"
        )

    def test_the_binary_is_measured_once_and_not_on_kafka(self):
        self.check("--only binary-size", "Vltava:0 baseline:0")

    def test_headline_figures_have_three_rounds_on_both_systems(self):
        for row in HEADLINES.values():
            self.assertEqual(plan.PAGE[row.scenario][:2], (3, 3))


class BinarySize(unittest.TestCase):
    def test_symbols_after_the_last_segment_do_not_count(self):
        header = struct.pack("<32sQ14xHH6x", b"\x7fELF\x02\x01", 64, 56, 2)
        segments = b"".join(struct.pack("<8xQ16xQ16x", *segment) for segment in [(200, 100), (0, 200)])
        self.assertEqual(binary.loaded_bytes((header + segments).ljust(1000)), 300)

    def test_a_script_is_an_error(self):
        with self.assertRaisesRegex(BenchError, "ELF"):
            binary.loaded_bytes(b"#!/bin/sh")


def results(text):
    """Each line is `scenario; measurement; system; sample..`."""
    parsed = Results(["Vltava", BASELINE, "Kafka"])
    for line in text.strip().splitlines():
        scenario, measurement, system, samples = (field.strip() for field in line.split(";"))
        for number, sample in enumerate(samples.split()):
            parsed.add((scenario, measurement), system, number, float(sample))
    return parsed


class Saving(unittest.TestCase):
    def test_a_run_replaces_its_scenarios_and_keeps_the_others(self):
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "results.json")
            options = parse(["--save", str(path), "--build", "test"])
            saved.saver(options, results("a; x; Vltava; 1\n a; x; Kafka; 2\n b; x; Vltava; 3"))()
            saved.saver(options, results("a; x; Vltava; 4 5\n a; x; baseline; 6\n b; x; baseline; 7"))()
            actual = {name: (scenario["rounds"], scenario["samples"]) for name, scenario in saved.read(path).items()}
        self.assertEqual(actual, {"a": (2, {"x": {"Vltava": [4, 5]}}), "b": (1, {"x": {"Vltava": [3]}})})


class Tables(unittest.TestCase):
    def test_a_system_that_was_saturated_in_one_round_is_not_compared(self):
        run = results(f"a; x; Vltava; 1 1\n a; x; Kafka; 4 4\n a; {SUSTAINED}; Kafka; 1 0")
        table = tables.comparison(saved.scenarios(run, {}), [Row("a", "x")], ["Vltava", "Kafka"])
        self.assertEqual(table.splitlines()[-1], "| `a` | x | 1 [1..1] | saturated |  |")
        self.assertNotIn("0.25", run.markdown())

    def test_a_lower_rate_and_a_higher_cost_are_listed_as_slower(self):
        run = results("""
            share-64; records/s; Vltava; 1
            share-64; records/s; Kafka; 2
            share-64; first record, ms; Vltava; 1
            share-64; first record, ms; Kafka; 2
            clients-1k; consume, vltava-client: CPU, s/GB; Vltava; 3
            clients-1k; consume, rdkafka: CPU, s/GB; Vltava; 2
            clients-1k; consume, franz-go: CPU, s/GB; Vltava; 1
        """)
        expected = [
            "- `share-64` (records/s): 1 against 2 for Kafka.",
            "- The Rust client, consume 1 KiB (CPU, s/GB): 3 against 1 for franz-go.",
        ]
        self.assertEqual(list(tables.slower(saved.scenarios(run, {}))), expected)


class Documentation(unittest.TestCase):
    def test_the_figures_match_the_saved_results(self):
        for path, text in generator.files().items():
            self.assertEqual(path.read_text(), text, "run `cargo xtask bench generate`")

    def test_commands_are_valid(self):
        pages = [BENCH / "README.md", *generator.PAGE.parent.glob("*.md")]
        commands = re.findall(r"cargo xtask bench (--[^`#\n]+)", "".join(page.read_text() for page in pages))
        self.assertTrue(commands)
        for command in commands:
            self.assertTrue(selected(command.replace("./vltava-before", sys.executable)), command)

    def test_the_page_shows_every_scenario_of_its_set(self):
        shown = {row.scenario for row in (*tables.LIGHT, *tables.BUSY, *tables.OTHERS, *tables.IDLE, *tables.HEALING)}
        self.assertLessEqual(set(selected("--only page")), shown | set(tables.CLIENT_LOADS))
