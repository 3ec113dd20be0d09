"""Runs the benchmarks that tests/benchmarks/README.md names, and writes their results into that page.

Run by `scripts/bench all`. A result stands between `<!-- COMMAND -->` and `<!-- end -->`. The page is written only after all
commands have succeeded, so its figures are always those of one run.
"""

import os
import platform
import re
import subprocess
import sys
import textwrap
from pathlib import Path

PAGE = Path(__file__).with_name("README.md")
RESULT = re.compile(r"<!-- (machine|[^\n]*scripts/bench [^\n]*) -->\n.*?<!-- end -->", re.DOTALL)


def output(command: str) -> str:
    return subprocess.check_output(command, shell=True, text=True).strip()


def machine() -> str:
    processor = Path("/proc/cpuinfo").read_text()
    model = re.search(r"model name\s*: (.*)", processor)
    flags = [f"`{flag}`" for flag in ("sha_ni", "avx2", "avx512f") if flag in processor.split()]
    commit = output("git rev-parse --short=8 HEAD") + "+" * bool(output("git status --porcelain -- . ':!*.md'"))
    return textwrap.fill(
        f"All tables are of one run of commit {commit}. The machine has {len(os.sched_getaffinity(0))} cores"
        f" ({model[1] if model else platform.machine()}, with {' and '.join(flags) or 'no instructions for hashing'}),"
        f" Linux {platform.release().split('-')[0]}, rustc {output('rustc --version').split()[1]}"
        f" and nats-server {output('nats-server --version').split('v')[-1]}.",
        width=124,
    )


def results(command: str) -> str:
    """The command, and the tables that it prints."""
    print(f"\n==> {command}", file=sys.stderr)
    printed = output(command)
    print(printed, file=sys.stderr)
    tables = re.findall(r"(?:^\|.*\n?)+", printed, re.MULTILINE)
    if not tables:
        raise SystemExit(f"scripts/bench all: `{command}` has printed no table; {PAGE.name} is unchanged")
    return "\n\n".join([f"`{command}`", *map(str.strip, tables)])


def main() -> None:
    def replaced(found: re.Match[str]) -> str:
        return f"<!-- {found[1]} -->\n\n{machine() if found[1] == 'machine' else results(found[1])}\n\n<!-- end -->"

    try:
        PAGE.write_text(RESULT.sub(replaced, PAGE.read_text()))
    except subprocess.CalledProcessError as failed:
        raise SystemExit(f"scripts/bench all: `{failed.cmd}` has failed; {PAGE.name} is unchanged") from None
    print(f"\n{PAGE.name} is written. Compare its text, and the section Speed of the README, with the new figures.")


if __name__ == "__main__":
    main()
