"""Runs the benchmarks that tests/benchmarks/README.md names, and writes their results into that page.

Run by `scripts/bench all`. A result stands between `<!-- COMMAND -->` and `<!-- end -->`. The page is written only after all
commands have succeeded, so its figures are always those of one commit. Until then, finished results are kept in a file, and
another run with the same code on the same machine continues with the missing commands.
"""

import argparse
import hashlib
import json
import os
import platform
import re
import subprocess
import sys
import textwrap
import time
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


def fingerprint() -> str:
    """Changes with the machine, the commit, and uncommitted changes of anything but pages."""
    state = machine() + os.environ.get("SHA256_KERNEL", "") + output("git diff HEAD -- . ':!*.md'")
    return hashlib.sha256(state.encode()).hexdigest()


def run(command: str) -> str | None:
    """The command with the tables that it prints, or None if it fails."""
    print(f"\n==> {command}", file=sys.stderr)
    began = time.monotonic()
    done = subprocess.run(command, shell=True, text=True, stdout=subprocess.PIPE, check=False)
    print(f"{done.stdout}\nexit code {done.returncode} after {time.monotonic() - began:.0f} s", file=sys.stderr)
    tables = re.findall(r"(?:^\|.*\n?)+", done.stdout, re.MULTILINE)
    return "\n\n".join([f"`{command}`", *map(str.strip, tables)]) if done.returncode == 0 and tables else None


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench all", description=__doc__)
    parser.add_argument("kept", type=Path, help="the file for the results of an unfinished run")
    kept, measured = parser.parse_args().kept, fingerprint()
    kept.parent.mkdir(parents=True, exist_ok=True)
    results: dict[str, str] = json.loads(kept.read_text()).get(measured, {}) if kept.exists() else {}
    results["machine"] = machine()
    for command in RESULT.findall(PAGE.read_text()):
        if command not in results and (result := run(command)):
            if fingerprint() != measured:
                raise SystemExit(f"scripts/bench all: the code has changed during the run; {PAGE.name} is unchanged")
            results[command] = result
            kept.write_text(json.dumps({measured: results}))
    page = PAGE.read_text()
    if missing := [command for command in RESULT.findall(page) if command not in results]:
        raise SystemExit("\n  ".join([f"scripts/bench all: {PAGE.name} is unchanged. Run it again for these commands, which failed:", *missing]))
    PAGE.write_text(RESULT.sub(lambda found: f"<!-- {found[1]} -->\n\n{results[found[1]]}\n\n<!-- end -->", page))
    kept.unlink()
    print(f"\n{PAGE.name} is written. Compare its text, and the section Speed of the README, with the new figures.")


if __name__ == "__main__":
    main()
