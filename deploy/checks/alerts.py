#!/usr/bin/env python3
"""Checks that each alert has a runbook and tests, and that the commands in the documentation exist.

    alerts.py PROGRAM FOLDER DOCUMENT...        needs PyYAML

FOLDER contains alerts.yml and alerts_test.yml. promtool tests the rules themselves; this script only checks that
nothing is missing. Every `bellwether …` in the runbooks and in each DOCUMENT must be a command of PROGRAM.
Each figure for 30 days in FOLDER/availability.yml must have an expected value in both of its test files.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import yaml

RUNBOOKS = Path(__file__).resolve().parents[2] / "crates/manual/operations/runbooks.md"


def problems(folder):
    groups = yaml.safe_load((folder / "alerts.yml").read_text())["groups"]
    rules = {rule["alert"]: rule for group in groups for rule in group["rules"]}
    headings = set(re.findall(r"^## (\w+)$", RUNBOOKS.read_text(), re.M))
    for name in sorted(rules.keys() - headings):
        yield f"{name} has no runbook"
    for name in sorted(headings - rules.keys()):
        yield f"the runbook {name} belongs to no alert"
    fires, quiet = set(), set()
    for test in yaml.safe_load((folder / "alerts_test.yml").read_text())["tests"]:
        for case in test["alert_rule_test"]:
            (fires if case["exp_alerts"] else quiet).add(case["alertname"])
    for name, rule in rules.items():
        if name not in fires or name not in quiet:
            yield f"{name}: no test in which it {'fires' if name not in fires else 'does not fire'}"
        wanted = f"crates/manual/operations/runbooks.md#{name.lower()}"
        if rule["annotations"].get("runbook") != wanted:
            yield f"{name}: the annotation `runbook` is not {wanted}"
        if not rule["annotations"].get("summary") or not rule["labels"].get("severity"):
            yield f"{name} has no summary or no severity"


def untested_figures(folder: Path) -> Iterator[str]:
    groups = yaml.safe_load((folder / "availability.yml").read_text())["groups"]
    figures = [rule["record"] for group in groups for rule in group["rules"] if rule["record"].endswith("30d")]
    for file in ("availability_test.yml", "availability_month_test.yml"):
        tests = yaml.safe_load((folder / file).read_text())["tests"]
        tested = [case["expr"] for test in tests for case in test["promql_expr_test"] if case["exp_samples"]]
        for name in figures:
            if not any(name in query for query in tested):
                yield f"{name}: no test in {file}"


def unknown_commands(program, documents):
    commands = set()
    for document in documents:
        # Joins lines that end in a backslash. The pattern ends a command at its first placeholder (in capitals).
        text = re.sub(r"\\\n\s*", " ", document.read_text())
        for words in re.findall(r"(?:^|[`$(]|\| |\w=\S+ )bellwether((?: [a-z-]+[a-z]\b(?![:/=.]))+)", text, re.M):
            commands.add(tuple(word for word in words.split() if not word.startswith("-"))[:2])
    for words in sorted(commands):
        for length in (2, 1):
            asked = subprocess.run([program, "help", *words[:length]], capture_output=True)
            if asked.returncode == 0:
                break
        else:
            yield f"there is no command `bellwether {' '.join(words)}`"
    if not commands:
        yield "no commands were found in the documentation"


def main():
    program, folder, *documents = sys.argv[1:]
    folder = Path(folder)
    found = list(problems(folder))
    found += untested_figures(folder)
    found += unknown_commands(program, [RUNBOOKS, *map(Path, documents)])
    if found:
        sys.exit("\n".join(found))


if __name__ == "__main__":
    main()
