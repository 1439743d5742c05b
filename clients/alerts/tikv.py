"""The few calls of TiKV's API for which `kontiki ranges` has no command. Messages are given by their field numbers."""

import json
import time

from cluster import Node
from support import command, expect, http

Message = dict[int, "int | bytes | Message"]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(message: Message) -> bytes:
    encoded = b""
    for field, value in message.items():
        if isinstance(value, int):
            encoded += varint(field << 3) + varint(value)
        else:
            content = value if isinstance(value, bytes) else encode(value)
            encoded += varint(field << 3 | 2) + varint(len(content)) + content
    return encoded


def call(store: Node, method: str, request: Message) -> None:
    body = encode(request)
    frame = b"\0" + len(body).to_bytes(4, "big") + body
    flags = [
        "--http2-prior-knowledge",
        "--max-time",
        "20",
        "-H",
        "content-type: application/grpc",
        "--data-binary",
        "@-",
    ]
    response = command("curl", "-sS", "--dump-header", "-", *flags, f"{store.url}/{method}", stdin=frame)
    expect(b"grpc-status: 0" in response, f"{method} failed: {response!r}")


def recent_timestamp() -> int:
    return int(time.time() * 1000) << 18


def context(store: Node) -> Message:
    """Addresses the only range of a cluster."""
    [region] = json.loads(http(f"{store.url}/pd/api/v1/regions"))["regions"]
    return {1: region["id"], 2: {1: region["epoch"]["conf_ver"], 2: region["epoch"]["version"]}}


def raw_put(store: Node, key: bytes, value: bytes) -> None:
    call(store, "tikvpb.Tikv/RawPut", {1: context(store), 2: key, 3: value})


def prewrite(store: Node, key: bytes, primary: bytes, start: int) -> None:
    """Locks a key for an hour."""
    mutation: Message = {2: key, 3: b"value"}
    call(store, "tikvpb.Tikv/KvPrewrite", {1: context(store), 2: mutation, 3: primary, 4: start, 5: 3_600_000})


def hold_safe_point(store: Node, service: bytes, ttl: int) -> None:
    """Holds back garbage collection for `ttl` seconds. Zero releases the hold."""
    header: Message = {1: json.loads(http(f"{store.url}/pd/api/v1/cluster"))["id"]}
    call(store, "pdpb.PD/UpdateServiceGCSafePoint", {1: header, 2: service, 3: ttl, 4: recent_timestamp()})
