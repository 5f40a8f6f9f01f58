"""Runs the commands of ../README.md with Patroni's etcd3 client, which uses the JSON API.

Its lock is the leader key of a Patroni cluster. It has no other election.
"""

import logging
import os
import threading
import time
from urllib.parse import urlsplit

from patroni.dcs.etcd3 import Etcd3, base64_decode
from patroni.postgresql.mpp import Null
from patroni.utils import iter_response_objects

from protocol import say, serve

log = logging.getLogger(__name__)

RETRY_SECONDS = 0.2
# Patroni's settings, and the variables that have their values.
SETTINGS = {
    "username": "DRIVER_USER",
    "password": "DRIVER_PASSWORD",
    "cacert": "DRIVER_CA",
    "cert": "DRIVER_CERTIFICATE",
    "key": "DRIVER_KEY",
}


class Driver:
    store: Etcd3

    def __init__(self) -> None:
        # Patroni makes its calls from one thread.
        self.turn = threading.Lock()

    def run(self, words: list[str]) -> str:
        with self.turn:
            match words:
                case ["connect", *endpoints]:
                    self.store = connect(endpoints)
                case ["put", key, value]:
                    self.store._client.put(key, value)
                case ["get", key]:
                    found = self.store._client.range(key).get("kvs")
                    return base64_decode(found[0]["value"]) if found else ""
                case ["watch", prefix, revision]:
                    threading.Thread(target=self.watch, args=(prefix, int(revision))).start()
                case ["session", ttl]:
                    self.store.set_ttl(int(ttl))
                    self.store.refresh_lease()
                    threading.Thread(target=self.renew).start()
                case ["attach", key]:
                    self.store._client.put(key, "", self.store._lease)
                case ["lock", _]:
                    if not self.store.attempt_to_acquire_leader():
                        raise BlockingIOError("another member leads")
                case ["unlock"]:
                    if not self.store.delete_leader(self.store.get_cluster().leader):
                        raise OSError("the leader key was not deleted")
                case _:
                    raise ValueError(words)
        return ""

    def watch(self, prefix: str, revision: int) -> None:
        """Resumes after the revision in the last header, as other clients of the JSON API do."""
        while True:
            try:
                response = self.store._client.watchprefix(prefix, str(revision))
                for message in iter_response_objects(response):
                    result = message["result"]
                    for event in result.get("events", []):
                        say(f"event {event['kv']['mod_revision']}")
                        revision = int(result["header"]["revision"]) + 1
            except Exception:
                log.exception("the watch has ended")
            time.sleep(RETRY_SECONDS)

    def renew(self) -> None:
        while True:
            time.sleep(self.store.loop_wait)
            try:
                with self.turn:
                    self.store.refresh_lease()
            except Exception:
                log.exception("a renewal has failed")


def connect(endpoints: list[str]) -> Etcd3:
    urls = [urlsplit(endpoint) for endpoint in endpoints]
    config = {
        "scope": "tests",
        "name": str(os.getpid()),
        "loop_wait": 2,
        "retry_timeout": 10,
        "protocol": urls[0].scheme,
        "hosts": [url.netloc for url in urls],
    }
    config.update({name: os.environ[it] for name, it in SETTINGS.items() if it in os.environ})
    return Etcd3(config, Null())


if __name__ == "__main__":
    serve(Driver().run)
