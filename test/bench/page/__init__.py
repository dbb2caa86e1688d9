"""Generates the figures of docs/benchmarks.md, its chart and the README from the saved results."""
