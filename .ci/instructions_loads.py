"""The operations that instructions.py counts. Each takes the number of a key, and checks its response."""
from instructions_client import CallFailed, Connection, encode

KEYS = 200
LISTED = 100
VALUE = bytes(range(256))


def key(number: int) -> bytes:
    return b"key/%028d" % (number % KEYS)


def spread_key(number: int) -> bytes:
    """A key that has a range to itself."""
    return b"spread/%025d" % number


def region_key(user_key: bytes) -> bytes:
    """TiKV's memcomparable encoding."""
    groups = (user_key[start:start + 8] for start in range(0, len(user_key) + 1, 8))
    return b"".join(group.ljust(8, b"\0") + bytes([0xf7 + len(group)]) for group in groups)


class EtcdLoad:
    """Sends its requests to the leader."""

    def __init__(self, addresses: list[str]) -> None:
        for address in addresses:
            self.leader = Connection(address)
            status = self.leader.call("/etcdserverpb.Maintenance/Status", {})
            member_id = status.child(1).numbers[2]
            if member_id == status.numbers[4]:
                return
        raise CallFailed("the members have no leader")

    def put(self, number: int) -> None:
        self.leader.call("/etcdserverpb.KV/Put", {1: key(number), 2: VALUE})

    def get(self, number: int) -> None:
        response = self.leader.call("/etcdserverpb.KV/Range", {1: key(number)})
        response.expect(len(response.strings[2]) == 1)

    def scan(self, number: int) -> None:
        response = self.leader.call("/etcdserverpb.KV/Range", {1: key(number % (KEYS - LISTED)), 2: b"\0", 3: LISTED})
        response.expect(len(response.strings[2]) == LISTED)


class ShardedLoad:
    """Each operation is a transaction: a timestamp, and one request to the leader of the key's range."""

    def __init__(self, addresses: list[str], groups: int) -> None:
        self.groups = groups
        self.stores = {address: Connection(address) for address in addresses}
        members = self.stores[addresses[0]].call("/pdpb.PD/GetMembers", {})
        self.header = members.child(1).encoded
        client_urls = members.child(3).strings[4]
        members.expect(bool(client_urls))
        self.placement = self.stores[client_urls[0].decode().removeprefix("http://")]
        self.routes = {each: self.locate(each) for each in map(spread_key, range(groups))}
        self.routes |= dict.fromkeys(map(key, range(KEYS)), self.locate(key(0)))

    def locate(self, user_key: bytes) -> tuple[Connection, bytes]:
        """The leader of a key's range, and the context for requests."""
        response = self.placement.call("/pdpb.PD/GetRegion", {1: self.header, 2: region_key(user_key)})
        region = response.child(2)
        leader = response.child(3)
        store_id = leader.numbers[2]
        response.expect(store_id > 0)
        [address] = self.placement.call("/pdpb.PD/GetStore", {1: self.header, 2: store_id}).child(2).strings[2]
        return self.stores[address.decode()], encode({1: region.numbers[1], 2: region.child(4).encoded, 3: leader.encoded})

    def timestamp(self) -> int:
        timestamp = self.placement.call("/pdpb.PD/Tso", {1: self.header, 2: 1}).child(3)
        return timestamp.numbers[1] << 18 | timestamp.numbers[2]

    def write(self, user_key: bytes) -> None:
        store, context = self.routes[user_key]
        mutation = encode({2: user_key, 3: VALUE})
        lock_ttl, try_one_pc, one_pc_commit_ts = 5, 13, 4
        request: dict[int, int | bytes] = {1: context, 2: mutation, 3: user_key, 4: self.timestamp(), lock_ttl: 3000, try_one_pc: True}
        response = store.call("/tikvpb.Tikv/KvPrewrite", request)
        response.expect(response.numbers[one_pc_commit_ts] > 0)

    def put(self, number: int) -> None:
        self.write(key(number))

    def spread_put(self, number: int) -> None:
        self.write(spread_key(number % self.groups))

    def get(self, number: int) -> None:
        store, context = self.routes[key(number)]
        response = store.call("/tikvpb.Tikv/KvGet", {1: context, 2: key(number), 3: self.timestamp()})
        response.expect(response.strings[3] == [VALUE])

    def scan(self, number: int) -> None:
        first = key(number % (KEYS - LISTED))
        store, context = self.routes[first]
        response = store.call("/tikvpb.Tikv/KvScan", {1: context, 2: first, 3: LISTED, 4: self.timestamp()})
        response.expect(len(response.strings[2]) == LISTED)
