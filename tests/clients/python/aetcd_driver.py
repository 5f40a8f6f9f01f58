"""Runs the commands of ../README.md with aetcd, which has one endpoint, no TLS and no elections."""

import asyncio
import logging
import os
import threading
from urllib.parse import urlsplit

from aetcd.client import Client
from aetcd.exceptions import ClientError
from aetcd.leases import Lease
from aetcd.locks import Lock

from protocol import say, serve

log = logging.getLogger(__name__)

RETRY_SECONDS = 0.2


class Driver:
    client: Client
    lease: Lease
    lock: Lock

    def __init__(self) -> None:
        # The event loop has only weak references to its tasks.
        self.tasks: list[asyncio.Task[None]] = []

    async def run(self, words: list[str]) -> str:
        match words:
            case ["connect", endpoint, *_]:
                url = urlsplit(endpoint)
                assert url.hostname and url.port
                login = os.getenv("DRIVER_USER"), os.getenv("DRIVER_PASSWORD")
                self.client = Client(url.hostname, url.port, *login)
                await self.client.connect()
            case ["put", key, value]:
                await self.client.put(key.encode(), value.encode())
            case ["get", key]:
                found = await self.client.get(key.encode())
                return str(found.value.decode()) if found else ""
            case ["watch", prefix, revision]:
                self.tasks.append(asyncio.create_task(self.watch(prefix.encode(), int(revision))))
            case ["session", ttl]:
                self.lease = await self.client.lease(int(ttl))
                self.tasks.append(asyncio.create_task(renew(self.lease)))
            case ["attach", key]:
                await self.client.put(key.encode(), b"", lease=self.lease)
            case ["lock", name]:
                self.lock = self.client.lock(name.encode(), self.lease.ttl)
                if not await self.lock.acquire():
                    raise TimeoutError(name)
                assert self.lock.lease
                self.tasks.append(asyncio.create_task(renew(self.lock.lease)))
            case ["unlock"]:
                await self.lock.release()
            case _:
                raise ValueError(words)
        return ""

    async def watch(self, prefix: bytes, revision: int) -> None:
        """The library does not resume a watch, and shows no header: this goes by the last event."""
        while True:
            try:
                watch = await self.client.watch_prefix(
                    prefix, start_revision=revision, prev_kv=True
                )
                async for event in watch:
                    say(f"event {event.kv.mod_revision}")
                    revision = event.kv.mod_revision + 1
            except Exception:
                log.exception("the watch has ended")
            await asyncio.sleep(RETRY_SECONDS)


async def renew(lease: Lease) -> None:
    while True:
        try:
            await lease.refresh()
            await asyncio.sleep(lease.ttl / 3)
        except ClientError:
            log.exception("a renewal has failed")
            await asyncio.sleep(RETRY_SECONDS)


if __name__ == "__main__":
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    driver = Driver()
    serve(lambda words: asyncio.run_coroutine_threadsafe(driver.run(words), loop).result())
