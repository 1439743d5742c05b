"""Changes three stores from one program to another under load. clients/upgrade-stores runs it.

    python upgrade.py OLD NEW works|refused

The last argument says what must happen when OLD is started on a directory that NEW has used.

A transaction may fail while a store stops. But none that was acknowledged may be lost, and there must be progress in every mixture.
"""
import asyncio
import json
import os
import random
import shutil
import socket
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from tikv_client.asynchronous import TransactionClient  # type: ignore[import-untyped]

PATIENCE = 60
ACCOUNTS = [f"account/{number}".encode() for number in range(10)]
RAW = ["--keyspace", "DEFAULT"]


def free_address() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


async def until(what: str, is_so: Callable[[], Awaitable[bool]]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not await is_so():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        await asyncio.sleep(0.2)


class Cluster:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.addresses = [free_address() for _ in range(3)]
        self.peers = [free_address() for _ in range(3)]
        self.processes: dict[int, asyncio.subprocess.Process] = {}

    async def stop(self, store: int) -> None:
        if (running := self.processes.get(store)) and running.returncode is None:
            running.terminate()
            assert await running.wait() == 0, f"store {store + 1} has not stopped cleanly"

    async def refuses(self, store: int, program: str) -> None:
        """Stops the store, and sees that this program leaves its directory alone and says why."""
        await self.stop(store)
        flags = [f"--data-dir={self.directory}/{store + 1}", f"--listen={self.addresses[store]}"]
        flags += [f"--peer-listen={self.peers[store]}"]
        process = await asyncio.create_subprocess_exec(program, "store", *flags, stderr=asyncio.subprocess.PIPE)
        _, said = await asyncio.wait_for(process.communicate(), PATIENCE)
        assert process.returncode != 0 and b"a later release" in said, said

    async def start(self, store: int, program: str, holds_level: bool = False) -> None:
        """Stops the store if it runs, and starts it with this program."""
        await self.stop(store)
        flags = [f"--data-dir={self.directory}/{store + 1}", f"--listen={self.addresses[store]}"]
        flags += [f"--peer-listen={self.peers[store]}", "--range-bytes=64KiB"]
        flags += [f"--join={self.addresses[0]}"] if store else []
        flags += ["--hold-feature-level"] if holds_level else []
        log = f"--log-outputs={self.directory}/{store + 1}.log"
        self.processes[store] = await asyncio.create_subprocess_exec(program, "store", log, *flags)

        async def is_healthy() -> bool:
            status = await self.ranges(program, store)
            return bool(status and status["healthy"] and len(status["stores"]) == len(self.processes))

        await until(f"store {store + 1} finds the cluster healthy", is_healthy)

    async def ranges(self, program: str, store: int, *words: str) -> Any:
        """The output of `kontiki ranges`, or None if it fails."""
        pipe = asyncio.subprocess.PIPE
        line = ["ranges", "--endpoints", self.addresses[store], "-w", "json", *words]
        process = await asyncio.create_subprocess_exec(program, *line, stdout=pipe, stderr=pipe)
        output, _ = await process.communicate()
        return json.loads(output) if process.returncode == 0 else None


class Load:
    """Each transaction moves money and leaves a receipt."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self.receipts: list[bytes] = []
        self.failures = 0
        self.goes_on = True

    async def transfer(self, receipt: bytes) -> None:
        transaction = await self.client.begin()
        for account, amount in zip(random.sample(ACCOUNTS, 2), (-1, 1)):
            await transaction.put(account, b"%d" % (int(await transaction.get(account) or 0) + amount))
        await transaction.put(receipt, bytes(500))
        await transaction.commit()

    async def run(self) -> None:
        while self.goes_on:
            receipt = f"receipt/{len(self.receipts) + self.failures:08}".encode()
            try:
                await self.transfer(receipt)
                self.receipts.append(receipt)
            except Exception:  # noqa: BLE001  # the package has only this type of error
                self.failures += 1
            await asyncio.sleep(0.01)

    async def check(self) -> None:
        snapshot = self.client.snapshot(await self.client.current_timestamp(), pessimistic=False)
        assert sum(int(value) for _, value in await snapshot.batch_get(ACCOUNTS)) == 0, "money is lost"
        missing = set(self.receipts) - {key for key, _ in await snapshot.batch_get(self.receipts)}
        assert not missing, f"acknowledged transactions are lost: {sorted(missing)[:5]}"


async def check_mixture(cluster: Cluster, load: Load, programs: list[str], step: int) -> None:
    """Transactions go on, and values expire on time, whichever program the leader and the command have."""
    before, program = len(load.receipts), programs[step % 2]
    for key, ttl in ((f"short{step}", "2"), (f"long{step}", "1800")):
        assert await cluster.ranges(program, step % 3, "put", *RAW, key, "alive", "--ttl", ttl), f"cannot put {key}"

    async def has_gone_on() -> bool:
        short = await cluster.ranges(program, step % 3, "scan", *RAW, "--prefix", "short")
        return len(load.receipts) >= before + 50 and short is not None and "alive" not in json.dumps(short)

    await until("transactions succeed and a value expires", has_gone_on)
    for earlier in range(step + 1):
        found = await cluster.ranges(program, step % 3, "get", *RAW, f"long{earlier}")
        assert "alive" in json.dumps(found), f"long{earlier} has expired early"
    ahead = (await load.client.current_timestamp() >> 18) / 1000 - time.time()
    assert abs(ahead) < 20, f"the timestamps are {ahead:.0f} s ahead"


async def upgrade(cluster: Cluster, old: str, new: str, can_downgrade: bool) -> None:
    for store in range(3):
        await cluster.start(store, old)

    async def is_replicated() -> bool:
        status = await cluster.ranges(old, 0)
        return bool(status) and all(len(group["voters"]) == 3 for group in [status["placement"], *status["ranges"]])

    await until("everything has three replicas", is_replicated)
    load = Load(await TransactionClient.connect(cluster.addresses))
    running = asyncio.create_task(load.run())
    # The release first writes something to convert, and also has to catch up from stores that are converted.
    steps = [(0, old), (0, new), (1, old), (1, new), (2, old), (2, new)]
    if can_downgrade:
        steps += [(0, old), (1, old), (2, old)]
    for step, (store, program) in enumerate(steps):
        await cluster.start(store, program, holds_level=can_downgrade and program == new)
        await check_mixture(cluster, load, [old, new], step)
        leader = (await cluster.ranges(new, store) or {}).get("placement", {}).get("leader")
        name = "today's build" if program == new else "the release"
        print(f"store {store + 1} runs {name}, store {leader} leads placement, {len(load.receipts)} transactions")
    if not can_downgrade:
        await cluster.refuses(0, old)
        await cluster.start(0, new)
        await check_mixture(cluster, load, [old, new], len(steps))
    load.goes_on = False
    await running
    await load.check()
    print(f"ok: all {len(load.receipts)} acknowledged transactions are there; {load.failures} have failed")


async def main(old: str, new: str, downgrade: str) -> None:
    can_downgrade = {"works": True, "refused": False}[downgrade]
    cluster = Cluster(Path(tempfile.mkdtemp(prefix="kontiki-upgrade-")))
    print(f"the data and the logs are in {cluster.directory}, and stay there after a failure")
    try:
        await upgrade(cluster, old, new, can_downgrade)
    finally:
        for process in cluster.processes.values():
            if process.returncode is None:
                process.kill()
                await process.wait()
    shutil.rmtree(cluster.directory)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
    # The package's threads go on while the interpreter shuts down, and sometimes crash it then. So it does not get that far.
    sys.stdout.flush()
    os._exit(0)
