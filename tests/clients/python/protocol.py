"""The lines of ../README.md, for both drivers in Python."""

import logging
import os
import sys
from collections.abc import Callable

log = logging.getLogger(__name__)


def say(line: str) -> None:
    """Prints a line with one write, so that threads do not mix their lines."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def serve(run: Callable[[list[str]], str]) -> None:
    """Answers each command with the result of `run`."""
    for line in sys.stdin:
        try:
            say(f"ok {run(line.split())}")
        # Patroni exits if its password is wrong.
        except (Exception, SystemExit) as error:
            log.exception("%s has failed", line.strip())
            say(f"error {error!r}".replace("\n", " "))
    os._exit(0)
