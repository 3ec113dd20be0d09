"""The part of `scripts/bench logs` that ships a real journal to one node, and searches both.

The journald is one of its own, whose /run is a temporary folder. Times are processor time: of `journalctl`, or of `bellwether logs`
and the node together. The node is restarted before it is measured, so all lines come from packed files.
"""

import os
import random
import resource
import socket
import statistics
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

RARE = "connection reset by peer"
# One line in this many has the rare text, and one in this many is an error.
RARE_EVERY, ERROR_EVERY = 10_000, 800
# The short early period has this many lines. The lines of the rare service are among them.
EARLY, OF_RARE_SERVICE = 200, 20
# Lines that are written in a second, at most. History may leave out parts of a flood.
RATE = 14_000
# Lines in a second, and how many of them are written at once, while the cost of shipping is measured.
SHIPPED_RATE, SHIPPED_AT_ONCE = 2_000, 100
# The searches that are compared with the same search of `journalctl`.
COMPARED = ("a rare text", "errors", "all lines")
TEXTS = (
    ("nginx", '{ip} - - "GET /api/{word}/{id}?page={n} HTTP/1.1" 200 {port} "https://shop.example/{word}" "Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0"'),
    ("shop", '{{"level":"info","msg":"the request for {word} was answered","request_id":"{hex}","customer":{id},"duration_ms":{n},"client":"{ip}"}}'),
    ("billing", 'level=info msg="the payment was confirmed by the provider" order={id} amount={n}.90 currency=EUR reference={hex} queue={word}'),
    ("postgres", "LOG:  duration: {n}.{port} ms  statement: SELECT id, state, updated_at FROM {word} WHERE customer_id = {id} ORDER BY updated_at DESC LIMIT 50"),
    ("sshd", "Accepted publickey for deploy from {ip} port {port} ssh2: ED25519 SHA256:mVPwvezndPv/ARoIadVY98vAC0g+P/5633yTC4d/wXE"),
    ("worker", "job {hex} has finished the export of {id} rows of {word} to /srv/exports/{word}/{port}.csv after {n} ms, and the next job begins"),
)
WORDS = ("orders", "invoices", "customers", "products", "carts", "reviews", "shipments", "coupons")
SETTINGS = "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\nRateLimitBurst=0\nRuntimeMaxUse=1G\nRuntimeKeepFree=0\nForwardToSyslog=no\n"


def record(number: int) -> bytes:
    (service, form), below = random.choice(TEXTS), random.randrange
    values = {"ip": f"10.2.{below(8)}.{below(250)}", "id": below(10**6), "n": below(900), "port": below(1024, 65536)}
    priority, text = 6, form.format(word=random.choice(WORDS), hex=random.randbytes(8).hex(), **values)
    if number % ERROR_EVERY == 0:
        priority, text = 3, f"order {values['id']} has failed: the provider did not answer within {values['n']} ms"
    elif number % RARE_EVERY == 1:
        text = f"the client {values['ip']} has gone: {RARE}"
    service = "certbot" if number < OF_RARE_SERVICE else service
    return f"PRIORITY={priority}\nSYSLOG_FACILITY=3\nSYSLOG_IDENTIFIER={service}\nMESSAGE={text}\n".encode()


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.1)


def processor_seconds(pid: int) -> float:
    # The clock of another process, as clock_getcpuclockid(3) makes it.
    return time.clock_gettime(~pid << 3 | 2)


def next_second() -> str:
    time.sleep(2 - time.time() % 1)
    return time.strftime("%Y-%m-%d %H:%M:%S")


class Host:
    """A journald, a node, and the shipper between them."""

    def __init__(self, stack: ExitStack, program: str, folder: Path, passes: int) -> None:
        self.stack, self.program, self.folder, self.passes, self.lines = stack, program, folder, passes, 0
        self.client = [program, "--node=http://127.0.2.1:7480"]
        self.journalctl = ["journalctl", "--quiet", f"--directory={folder}/run/log/journal"]
        (folder / "run/systemd/journald.conf.d").mkdir(parents=True)
        (folder / "run/systemd/journald.conf.d/zz-own.conf").write_text(SETTINGS)
        (folder / "id").write_text(os.urandom(16).hex() + "\n")
        self.spawn_beside_journal("/lib/systemd/systemd-journald")
        self.writer = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        path = os.path.relpath(folder / "run/systemd/journal/socket")
        wait_until("journald listens", lambda: self.writer.connect_ex(path) == 0)
        self.start_node()
        self.shipper = self.spawn_beside_journal(*self.client, "pub", "--journal", "--cursor-file=cursor")

    def spawn(self, *command: str) -> subprocess.Popen:
        environment = {**os.environ, "SECRET_KEY_BASE": "the secret of the benchmark, which is long enough"}
        process = subprocess.Popen(command, cwd=self.folder, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process

    def spawn_beside_journal(self, *command: str) -> subprocess.Popen:
        mounts = "mount -n --bind run /run && mount -n --bind id /etc/machine-id && mount -n -t tmpfs none /var/log"
        return self.spawn("unshare", "--mount", "sh", "-c", mounts + ' && exec "$@"', "sh", *command)

    def start_node(self) -> None:
        self.node = self.spawn(self.program, "start", "--name=j", "--data-dir=j", "--listen=127.0.2.1:7400", "--http=127.0.2.1:7480")
        wait_until("the node runs", lambda: self.ask("members"))

    def ask(self, *arguments: str) -> bytes:
        return subprocess.run([*self.client, *arguments], capture_output=True, check=False).stdout

    def log_up_to(self, lines: int) -> None:
        """Logs lines, and waits after each second's share until the node has them."""
        while self.lines < lines:
            numbers, began = range(self.lines, min(lines, self.lines + RATE)), time.monotonic()
            for number in numbers[:-1]:
                self.writer.send(record(number))
            self.writer.send(record(numbers[-1]) + f"MARK=line-{numbers.stop}\n".encode())
            mark = f'"line-{numbers.stop}"'.encode()
            wait_until("the lines are shipped", lambda mark=mark: mark in self.ask("logs", "-n9", "--format=json"))
            self.lines = numbers.stop
            time.sleep(max(0, began + len(numbers) / RATE - time.monotonic()))

    def pack(self) -> int:
        """Restarts the node, and returns the size of its logs once they are packed."""
        self.node.terminate()
        self.node.wait()
        files = list(self.folder.glob("j/history/logging/j/*.feed"))
        self.start_node()

        def is_packed(path: Path) -> bool:
            with open(path, "rb") as file:
                return file.read(7) == b"BWFEED\x02" or path.stat().st_size < 16_384

        wait_until("the files are packed", lambda: all(map(is_packed, files)))
        return sum(path.stat().st_size for path in files)

    def processor_ms(self, command: list[str], lines: int) -> float:
        """The median time of a command, which has to print this many lines besides those of journald itself."""

        def used() -> float:
            of_node = processor_seconds(self.node.pid) if command[0] == self.program else 0
            return 1000 * (of_node + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]))

        times = []
        for _ in range(self.passes):
            before, done = used(), subprocess.run(command, capture_output=True, check=True)
            times.append(used() - before)
            if (found := sum(b"systemd-journal" not in line for line in done.stdout.splitlines())) != lines:
                raise RuntimeError(f"{command}: {found} lines in place of {lines}; {done.stderr.decode()}")
        return statistics.median(times)


def shipping(host: Host, seconds: int) -> dict[str, float]:
    """The processor time for a line on its way from the journal into the history of the node, and into its copy."""
    holder = host.spawn(host.program, "start", "--name=k", "--data-dir=k", "--seed=127.0.2.1", "--listen=127.0.2.2:7400", "--http=127.0.2.2:7480")
    host.log_up_to(EARLY)
    wait_until("the holder has a copy", lambda: list(host.folder.glob("k/history/logging/j/*.feed")))
    journalctl = int(Path(f"/proc/{host.shipper.pid}/task/{host.shipper.pid}/children").read_text().split()[-1])
    pids = {"the shipper": host.shipper.pid, "the node": host.node.pid, "the holder": holder.pid, "`journalctl`": journalctl}
    before, began, lines = {name: processor_seconds(pid) for name, pid in pids.items()}, time.monotonic(), SHIPPED_RATE * seconds
    for number in range(lines):
        if number % SHIPPED_AT_ONCE == 0:
            time.sleep(max(0, began + number / SHIPPED_RATE - time.monotonic()))
        host.writer.send(record(EARLY + number))
    time.sleep(1)
    # Its arrival shows that all others have arrived.
    host.log_up_to(host.lines + 1)
    used = {name: (processor_seconds(pid) - before[name]) * 1e6 / lines for name, pid in pids.items()}
    figures = {f"shipping a line: in {name}, µs": value for name, value in used.items()}
    of_journalctl = used["`journalctl`"]
    return figures | {"shipping: ratio of the first three to `journalctl`": of_journalctl / (sum(used.values()) - of_journalctl)}


def measure(host: Host, lines: int, growth: int) -> dict[str, float]:
    since = next_second()
    host.log_up_to(EARLY)
    period = [f"--since={since}", f"--until={next_second()}"]
    host.log_up_to(lines)
    figures = {"bytes on disk for a line": host.pack() / lines}
    figures["lines a second for which 1 GiB lasts a week"] = 2**30 / figures["bytes on disk for a line"] / (7 * 86_400)

    def searches() -> dict[str, tuple[list[str], list[str], int]]:
        """The options of `logs` and of `journalctl`, and the number of lines."""
        return {
            "a rare text": (["-g", RARE], ["-g", RARE], len(range(1, host.lines, RARE_EVERY))),
            "a rare service": (["-u", "certbot", "-n20"], ["-t", "certbot", "-n20"], OF_RARE_SERVICE),
            "an early period": (period, period, EARLY),
            "errors": (["-p", "err"], ["-p", "err"], len(range(0, host.lines, ERROR_EVERY))),
            "all lines": ([period[0]], [period[0]], host.lines),
        }

    for name, (ours, theirs, count) in searches().items():
        figures[f"{name}, ms"] = host.processor_ms([*host.client, "logs", *ours], count)
        figures[f"{name} with `journalctl`, ms"] = host.processor_ms([*host.journalctl, *theirs], count)
        if name in COMPARED:
            figures[f"{name}: ratio to `journalctl`"] = figures[f"{name} with `journalctl`, ms"] / figures[f"{name}, ms"]
    if growth > 1:
        host.log_up_to(lines * growth)
        host.pack()
        for name, (ours, _, count) in list(searches().items())[:3]:
            figures[f"grown: {name}, ms"] = host.processor_ms([*host.client, "logs", *ours], count)
            if name != "a rare text":
                figures[f"grown: {name}, as a share of a rare text"] = figures[f"grown: {name}, ms"] / figures["grown: a rare text, ms"]
    return figures
