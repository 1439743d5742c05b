"""Clients of an API server that write and watch ConfigMaps, and record what they see."""
import itertools
import json
import socket
import threading
import time
from collections import Counter
from http.client import HTTPException
from typing import Any, NamedTuple

from api_server import ApiServer, send

PAUSE_SECONDS = 0.05


class Change(NamedTuple):
    revision: int
    name: str


def change_of(config_map: Any) -> Change:
    return Change(int(config_map["metadata"]["resourceVersion"]), config_map["metadata"]["name"])


class Writer(threading.Thread):
    """Alternates between creating a ConfigMap and updating it. After an error, it continues with a new ConfigMap."""

    def __init__(self, api_server: ApiServer, collection: str, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.connection = api_server.connect()
        self.collection = collection
        self.stopping = threading.Event()
        self.acknowledged: list[Change] = []
        self.errors: Counter[str] = Counter()
        self.times = [time.monotonic()]
        self.start()

    def run(self) -> None:
        for number in itertools.count():
            name = f"{self.name}-{number}"
            if self.write("POST", self.collection, {"metadata": {"name": name}}):
                self.write("PATCH", f"{self.collection}/{name}", {"data": {"updated": "yes"}})
            if self.stopping.is_set():
                return

    def write(self, method: str, path: str, body: object) -> bool:
        time.sleep(PAUSE_SECONDS)
        try:
            status, text = send(self.connection, method, path, body)
        except (OSError, HTTPException) as error:
            self.errors[repr(error)] += 1
            self.connection.close()
            return False
        if status >= 300:
            self.errors[f"{status} {json.loads(text)['message']}"] += 1
            return False
        self.times.append(time.monotonic())
        self.acknowledged.append(change_of(json.loads(text)))
        return True

    def stop(self) -> None:
        self.stopping.set()
        self.join()
        self.times.append(time.monotonic())  # If writes never resumed, the last pause lasts until now.
        self.connection.close()

    def longest_pause(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.times))


class Watcher(threading.Thread):
    """Reads one watch, and never reconnects."""

    def __init__(self, api_server: ApiServer, collection: str) -> None:
        super().__init__(daemon=True)
        self.changes: list[Change] = []
        self.problem: str | None = None
        revision = api_server.get(collection)["metadata"]["resourceVersion"]
        self.connection = api_server.connect(timeout=None)
        self.connection.request("GET", f"{collection}?watch=true&resourceVersion={revision}")
        self.response = self.connection.getresponse()
        self.start()

    def run(self) -> None:
        try:
            for line in self.response:
                event = json.loads(line)
                if event.get("type") not in ("ADDED", "MODIFIED"):
                    self.problem = f"the watch received {event}"
                    return
                self.changes.append(change_of(event["object"]))
            self.problem = "the API server ended the watch"
        except (OSError, HTTPException) as error:
            self.problem = f"the watch failed: {error!r}"

    def stop(self) -> None:
        self.connection.sock.shutdown(socket.SHUT_RDWR)
        self.join()
        self.connection.close()
