"""Uses a sharded store through the Python package tikv-client, and checks every response.

    PD_ADDRS=HOST:PORT python check.py raw|txn

It expects a new cluster. The package speaks version 1 of the API, so raw keys and transactions each need their own.
"""
import os
import sys
import traceback
from collections.abc import Callable
from typing import Any

from tikv_client import RawClient, TransactionClient  # type: ignore[import-untyped]


def equal(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got!r:.300}, want {want!r:.300}")


def refused(call: Callable[[], object], reason: str) -> None:
    """The package has only one type of error, so the reason is looked for in its text."""
    try:
        call()
    except Exception as error:
        if reason not in str(error):
            raise
    else:
        raise AssertionError(f"no error, want {reason}")


def rows(prefix: str, count: int) -> list[tuple[bytes, bytes]]:
    return [(f"{prefix}/{n:04}".encode(), f"{n:100}".encode()) for n in range(count)]


def single_keys(client: Any) -> None:
    equal(client.get(b"key"), None)
    client.put(b"key", b"\x00\xff")
    equal(client.get(b"key"), b"\x00\xff")
    client.delete(b"key")
    equal(client.get(b"key"), None)


def batches(client: Any) -> None:
    written = rows("batch", 1000)
    keys = [key for key, _ in written]
    client.batch_put(dict(written))
    equal(sorted(client.batch_get([*keys, b"missing"])), written)
    client.batch_delete(keys[1:])
    equal(client.batch_get(keys), written[:1])


def scans_and_deleted_ranges(client: Any) -> None:
    written = rows("scan", 1000)
    keys = [key for key, _ in written]
    client.batch_put(dict(written))
    equal(sorted(client.scan(keys[10], keys[900], 2000)), written[10:900])
    equal(sorted(client.scan_keys(keys[10], keys[20], 100, include_start=False, include_end=True)), keys[11:21])
    client.delete_range(keys[5], keys[995])
    equal(sorted(client.scan(b"scan/", b"scan0", 2000)), written[:5] + written[995:])


def write(client: Any, pairs: list[tuple[bytes, bytes]]) -> None:
    txn = client.begin()
    for key, value in pairs:
        txn.put(key, value)
    txn.commit()


def latest(client: Any) -> Any:
    return client.snapshot(client.current_timestamp(), pessimistic=False)


def snapshots(client: Any) -> None:
    written = rows("snapshot", 1000)
    keys = [key for key, _ in written]
    write(client, written)
    before = latest(client)
    txn = client.begin()
    for key in keys[1:]:
        txn.delete(key)
    txn.commit()
    equal(sorted(before.batch_get(keys)), written)
    equal(list(before.scan(b"snapshot/", b"snapshot0", 2000)), written)
    equal(list(latest(client).scan_keys(b"snapshot/", b"snapshot0", 2000)), keys[:1])


def conflicts(client: Any) -> None:
    late = client.begin()
    late.put(b"conflict", b"late")
    write(client, [(b"conflict", b"first")])
    refused(late.commit, "WriteConflict")
    again = client.begin()
    again.insert(b"conflict", b"again")
    refused(again.commit, "AlreadyExist")
    equal(latest(client).get(b"conflict"), b"first")


def pessimistic(client: Any) -> None:
    txn = client.begin(pessimistic=True)
    write(client, [(b"locked", b"1")])
    equal(txn.get_for_update(b"locked"), b"1")  # It was written after the transaction began.
    txn.put(b"locked", b"2")
    equal(latest(client).get(b"locked"), b"1")
    txn.commit()
    txn = client.begin(pessimistic=True)
    txn.put(b"locked", b"3")
    txn.rollback()
    equal(latest(client).get(b"locked"), b"2")


def main() -> None:
    addresses = os.environ["PD_ADDRS"].split(",")
    parts: list[Callable[[Any], None]]
    match sys.argv[1:]:
        case ["raw"]:
            client, parts = RawClient.connect(addresses), [single_keys, batches, scans_and_deleted_ranges]
        case ["txn"]:
            client, parts = TransactionClient.connect(addresses), [snapshots, conflicts, pessimistic]
        case _:
            sys.exit(__doc__)
    failed = 0
    for part in parts:
        try:
            part(client)
            print(f"{part.__name__}: ok")
        except Exception:  # noqa: BLE001 - the other parts still run
            print(f"{part.__name__}: WRONG\n{traceback.format_exc()}")
            failed += 1
    print(f"python: {len(parts) - failed} passed, {failed} failed", flush=True)
    # The package's threads go on while the interpreter shuts down, and sometimes crash it then. So it does not get that far.
    os._exit(1 if failed else 0)


if __name__ == "__main__":
    main()
