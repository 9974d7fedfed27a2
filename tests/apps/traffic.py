"""The arguments, the pace and the output of the Python clients."""

import os
import sys
import threading
import time
from contextlib import contextmanager

URL = sys.argv[1]
RATE = float(sys.argv[2])
RARE = float(sys.argv[3])
TIMEOUT_SECONDS = 20


class Lost(Exception):
    """The user did not get the expected answer."""


def expect(condition, reason):
    if not condition:
        raise Lost(reason)


@contextmanager
def action(name):
    """Prints how the enclosed action ended. A lost action ends the visit."""
    try:
        yield
    except Exception as error:
        reason = error if isinstance(error, Lost) else type(error).__name__
        # One write for each line keeps the lines of different threads apart.
        os.write(sys.stdout.fileno(), f"lost {name}: {reason}\n".encode())
        raise SystemExit from error
    os.write(sys.stdout.fileno(), f"ok {name}\n".encode())


def run(visit, requests_per_visit):
    """Starts visits at an even pace, however long the earlier ones take."""
    due = time.monotonic()
    while True:
        threading.Thread(target=visit, daemon=True).start()
        now = time.monotonic()
        # After a stall, the client catches up with at most a second of visits.
        due = max(due + requests_per_visit / RATE, now - 1)
        time.sleep(max(due - now, 0))
