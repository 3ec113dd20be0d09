"""A shop: each order is reserved, paid and shipped, or cancelled. A view in SQLite lists the orders.

    python3 checkout.py [NODE [DATABASE]]

It needs a running node, and only the standard library.
"""

import json
import sqlite3
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from typing import Any, Callable

NODE = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:7480"
DATABASE = sys.argv[2] if len(sys.argv) > 2 else "shop.db"
STEPS = [{"name": "reserve", "undo": True}, {"name": "charge", "undo": True, "within": "30s"}, {"name": "ship"}]
STATES = {"order_placed": "placed", "order_shipped": "shipped", "order_cancelled": "cancelled"}
Job = dict[str, Any]


class GiveUp(Exception):
    """The step has not happened, and never will."""


def call(method: str, path: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(NODE + path, data, {"Content-Type": "application/json"}, method=method)
    with urllib.request.urlopen(request, timeout=40) as response:
        return json.load(response)


def work(group: str, do: Callable[[Job], None]) -> None:
    """Answers the jobs of a work group for ever. A job without an answer is handed out again."""
    while True:
        try:
            for job in call("POST", f"/v1/work/{group}/take?wait=20"):
                answer = {"op": "done"}
                try:
                    do(job)
                except GiveUp as why:
                    answer = {"op": "give_up", "reason": str(why)}
                call("POST", f"/v1/work/{group}/answer", {"job": job["job"], **answer})
        except OSError as err:
            print(f"{group}: {err}", file=sys.stderr)
            time.sleep(1)


def record(job: Job, event: str, unless: str = "") -> None:
    """Adds an event to the order of a job, once. A job may come twice, and after the job that undoes it."""
    order = job["message"]["headers"]["process-topic"]
    while True:
        known = [each["message"]["event"] for each in call("GET", f"/v1/streams/shop/messages?pattern={order}")["messages"]]
        if event in known or unless in known:
            return
        try:
            call("POST", f"/v1/append/shop/{order}?expect={len(known)}&event={event}", job["message"]["payload"])
            return
        except urllib.error.HTTPError as err:
            if err.code != 409:  # Otherwise another worker was faster: decide again.
                raise


def charge(job: Job) -> None:
    if job["message"]["payload"]["card"] == "expired":
        raise GiveUp("the card is declined")
    record(job, "card_charged", unless="payment_voided")


WORKERS: dict[str, Callable[[Job], None]] = {
    "reserve": lambda job: record(job, "stock_reserved", unless="order_cancelled"),
    "reserve-undo": lambda job: record(job, "order_cancelled"),
    "charge": charge,
    "charge-undo": lambda job: record(job, "payment_voided"),
    "ship": lambda job: record(job, "order_shipped"),
}


def start_view() -> None:
    """Keeps a row for each order. Rows and position change in one transaction, so each event counts once."""
    view = sqlite3.connect(DATABASE, check_same_thread=False)
    view.executescript("""
        create table if not exists orders (topic text primary key, state text, reserved int default 0, paid int default 0);
        create table if not exists position as select 0 as number, '' as time;
    """)
    # A stream that was created again, or set back to a backup, has another event under the number of the position.
    position, time_there = view.execute("select number, time from position").fetchone()
    page = call("GET", f"/v1/streams/shop/messages?after={max(position - 1, 0)}&max=1")
    if position and "removed" not in page and [each["message"]["timestamp"] for each in page["messages"]] != [time_there]:
        view.executescript("begin; delete from orders; update position set number = 0; commit;")
        position = 0

    def project(job: Job) -> None:
        topic, event, order = job["message"]["topic"], job["message"]["event"], job["message"]["payload"]
        with view:
            moved = [job["number"], job["message"]["timestamp"], job["number"]]
            if view.execute("update position set number = ?, time = ? where number < ?", moved).rowcount == 0:
                return
            view.execute("insert or ignore into orders (topic) values (?)", [topic])
            view.execute("update orders set state = coalesce(?, state) where topic = ?", [STATES.get(event), topic])
            if event in ("stock_reserved", "order_shipped", "order_cancelled"):
                reserved = order["items"] if event == "stock_reserved" else 0
                view.execute("update orders set reserved = ? where topic = ?", [reserved, topic])
            if event in ("card_charged", "payment_voided"):
                paid = order["total"] if event == "card_charged" else 0
                view.execute("update orders set paid = ? where topic = ?", [paid, topic])

    # The database says where the view goes on, also if it is new, or a backup. One job at a time keeps the order.
    settings = {"stream": "shop", "begin": "earliest", "after": position, "max_unacknowledged": 1, "max_deliveries": 0}
    call("PUT", "/v1/groups/shop_view", settings)
    call("POST", "/v1/groups/shop_view/rewind", {"begin": "earliest"})
    threading.Thread(target=work, args=("shop_view", project), daemon=True).start()


def buy(card: str) -> str:
    """Places an order, and returns its topic once it is shipped or cancelled."""
    topic, order = f"shop:{uuid.uuid4().hex[:8]}", {"items": 2, "total": 12, "card": card}
    call("POST", f"/v1/append/shop/{topic}?expect=0&event=order_placed", order)
    run = call("GET", f"/v1/processes/checkout/runs/{topic}?wait=30")
    print(f"{topic} is {run['state']}", run.get("reason", ""))
    return topic


def main() -> None:
    call("PUT", "/v1/streams/shop", {"instance": "events", "patterns": ["shop:*"]})
    call("PUT", "/v1/processes/checkout", {"stream": "shop", "start": "order_placed", "steps": STEPS})
    for task, do in WORKERS.items():
        threading.Thread(target=work, args=(f"checkout-{task}", do), daemon=True).start()
    start_view()
    for card in ("valid", "expired"):
        buy(card)
    # The view has all events of these orders once it is done with the last message of the stream.
    call("GET", f"/v1/groups/shop_view/outcome?through={call('GET', '/v1/streams/shop')['last']}&wait=30")
    for row in sqlite3.connect(DATABASE).execute("select state, reserved, paid from orders order by rowid"):
        print("{}: {} reserved, {} paid".format(*row))


if __name__ == "__main__":
    main()
