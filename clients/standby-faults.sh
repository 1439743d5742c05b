#!/usr/bin/env bash
# Tests `kontiki standby` against faults that only a real etcd has. clients/migration tests the migration without faults.
#
#     clients/standby-faults.sh KONTIKI ETCD ETCDUTL [CASE…]
#
# The cases are restored-source, rewritten-key, returning-member, hung-member, nested-transaction, spare-standby,
# outdated-follower, seeded-etcd and rollback-under-load. The default is all of them.
set -euo pipefail

kontiki=$(realpath "$1")
etcd=$(realpath "$2")
etcdutl=$(realpath "$3")
cases=("${@:4}")
[ ${#cases[@]} -gt 0 ] ||
    cases=(restored-source rewritten-key returning-member hung-member nested-transaction spare-standby outdated-follower
        seeded-etcd rollback-under-load)
work=$(mktemp -d)
# Servers 0 to 2 are the members of etcd, and server 3 is Kontiki.
KONTIKI_SERVER=3
pids=()
read -ra ports < <(python3 -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]
print(*(one.getsockname()[1] for one in sockets))')

stop_all() {
    jobs -p | xargs -r kill -9 || true
    wait
} 2>/dev/null

finish() {
    local status=$?
    stop_all
    [ "$status" -eq 0 ] || tail -n 8 ./*.log >&2
    rm -rf "$work"
}
trap finish EXIT

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

client() { echo "http://127.0.0.1:${ports[2 * $1]}"; }
peer() { echo "http://127.0.0.1:${ports[2 * $1 + 1]}"; }

# ctl SERVER ARGUMENT…
ctl() { "$kontiki" ctl --endpoints "$(client "$1")" "${@:2}"; }

# eventually COMMAND…
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "timed out waiting for: $*"
        sleep 0.2
    done
}

# start SERVER INITIAL-CLUSTER PROGRAM…
start() {
    "${@:3}" --name "m$1" --data-dir "m$1" --initial-cluster "$2" --listen-client-urls "$(client "$1")" \
        --advertise-client-urls "$(client "$1")" --listen-peer-urls "$(peer "$1")" \
        --initial-advertise-peer-urls "$(peer "$1")" >>"m$1.log" 2>&1 &
    pids[$1]=$!
}

start_member() { start "$1" "$etcd_cluster" "$etcd"; }

kill_member() {
    kill -9 "${pids[$1]}"
    wait "${pids[$1]}" 2>/dev/null || true
}

# follow FROM TO FLAG…: starts a follower, and waits until the standby is verified.
follow() {
    "$kontiki" standby follow --from "$1" --to "$2" "${@:3}" >>follower.log 2>&1 &
    follower=$!
    eventually "$kontiki" standby status --from "$1" --to "$2"
}

# set_up MEMBERS: an etcd with one key, and its standby.
set_up() {
    local member
    etcd_cluster=
    etcd_urls=
    for ((member = 0; member < $1; member++)); do
        etcd_cluster+=${etcd_cluster:+,}m$member=$(peer "$member")
        etcd_urls+=${etcd_urls:+,}$(client "$member")
    done
    for ((member = 0; member < $1; member++)); do start_member "$member"; done
    start "$KONTIKI_SERVER" "m$KONTIKI_SERVER=$(peer "$KONTIKI_SERVER")" "$kontiki" server
    kontiki_url=$(client "$KONTIKI_SERVER")
    eventually ctl 0 put saved 1
    eventually ctl "$KONTIKI_SERVER" get saved
    follow "$etcd_urls" "$kontiki_url"
}

# take_way_back ETCD-URLS: promotes Kontiki, and makes etcd its standby.
take_way_back() {
    "$kontiki" standby promote --from "$etcd_urls" --to "$kontiki_url" >promote.log 2>&1
    kill "$follower"
    wait "$follower" || true
    follow "$kontiki_url" "$1" --isolated-etcd
}

# has SERVER KEY
has() { [ -n "$(ctl "$1" get "$2")" ]; }

is_leader() { ctl "$1" endpoint status -w json | python3 -c '
import json, sys
status = json.load(sys.stdin)[0]["Status"]
sys.exit(status["leader"] != status["header"]["member_id"])'; }

# restore_source BUMP: replaces the data of a single member with old.db.
restore_source() {
    kill_member 0
    rm -r m0
    "$etcdutl" snapshot restore old.db --name m0 --data-dir m0 --initial-cluster "$etcd_cluster" \
        --initial-advertise-peer-urls "$(peer 0)" --bump-revision "$1" --mark-compacted >restore.log 2>&1
    start_member 0
}

# The standby has the last copy of the writes that a restore has undone.
case_restored_source() {
    set_up 1
    ctl 0 snapshot save old.db >save.log 2>&1
    ctl 0 put lost 1 >/dev/null
    eventually has "$KONTIKI_SERVER" lost
    restore_source 2
    eventually grep -q 'restored from an older backup' follower.log
    has "$KONTIKI_SERVER" lost || fail 'the standby has deleted a key that the restore has lost'
}

# The restore undoes only an update. The source then writes that key again, and compacts the restored version.
case_rewritten_key() {
    set_up 1
    ctl 0 snapshot save old.db >save.log 2>&1
    ctl 0 put saved lost >/dev/null
    eventually ctl "$KONTIKI_SERVER" get saved --rev 3
    kill "$follower"
    wait "$follower" || true
    restore_source 100
    eventually ctl 0 get saved
    ctl 0 put saved new >/dev/null
    ctl 0 compaction 103 --physical >/dev/null
    "$kontiki" standby follow --from "$etcd_urls" --to "$kontiki_url" >>follower.log 2>&1 &
    eventually grep -q 'restored from an older backup' follower.log
    [ "$(ctl "$KONTIKI_SERVER" get saved --print-value-only)" = lost ] || fail 'the standby has dropped the update'
}

# A member that is down during the checks comes back with a client before the promotion.
case_returning_member() {
    local promotion
    set_up 3
    kill_member 2
    eventually ctl 0 put elected 1
    "$kontiki" standby promote --from "$(client 0),$(client 1)" --to "$kontiki_url" --timeout 20s \
        --switch 'timeout 19 sh -c "until [ -e switched ]; do sleep 0.1; done"' >promote.log 2>&1 &
    promotion=$!
    eventually grep -q 'has all data' promote.log
    start_member 2
    eventually ctl 2 get saved
    "$kontiki" ctl --endpoints "$(client 2)" watch saved --rev 2 >watch.log 2>&1 &
    eventually grep -q PUT watch.log
    touch switched
    if wait "$promotion"; then fail 'the standby was promoted although etcd had a client'; fi
    grep -q "waiting for etcd's clients to disconnect" promote.log || fail 'the cutover failed for another reason'
}

# On the way back, the member through which the follower renews the leases stops responding.
case_hung_member() {
    local hung=0 other=1 lease
    set_up 3
    if is_leader 0; then
        hung=1
        other=0
    fi
    take_way_back "$(client "$hung"),$(client "$other"),$(client 2)"
    lease=$(ctl "$KONTIKI_SERVER" lease grant 5 | cut -d ' ' -f 2)
    "$kontiki" ctl --endpoints "$kontiki_url" lease keep-alive "$lease" >keep-alive.log 2>&1 &
    ctl "$KONTIKI_SERVER" put leased 1 --lease "$lease" >/dev/null
    eventually has "$other" leased
    kill -STOP "${pids[hung]}"
    sleep 12 # longer than the lease, and than the follower's timeout
    has "$other" leased || fail "the lease has expired on etcd"
    ctl "$KONTIKI_SERVER" put later 1 >/dev/null
    eventually has "$other" later
}

# On the way back, one revision puts keys and deletes them again. Both sides allow 128 operations.
case_nested_transaction() {
    set_up 1
    take_way_back "$etcd_urls"
    python3 - "$kontiki_url" <<'PYTHON'
import base64, json, sys, urllib.request

def encoded(text):
    return base64.b64encode(text.encode()).decode()

puts = [{"request_put": {"key": encoded(f"a/{number:02}")}} for number in range(64)]
deletion = [{"request_delete_range": {"key": encoded("a/"), "range_end": encoded("a0")}}]
transaction = {"success": [{"request_txn": {"success": operations}} for operations in (puts, deletion)]}
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
direct.open(f"{sys.argv[1]}/v3/kv/txn", json.dumps(transaction).encode())
PYTHON
    ctl "$KONTIKI_SERVER" put later 1 >/dev/null
    eventually has 0 later
    "$kontiki" standby promote --check --from "$kontiki_url" --to "$etcd_urls" >check.log 2>&1
}

# A second standby of etcd can take over only while etcd is the primary. It uses the ports of server 1.
case_spare_standby() {
    local main_follower spare=(--from "$(client 0)" --to "$(client 1)")
    set_up 1
    main_follower=$follower
    start 1 "m1=$(peer 1)" "$kontiki" server
    follow "$etcd_urls" "$(client 1)"
    kill "$follower"
    wait "$follower" || true
    follower=$main_follower
    take_way_back "$etcd_urls"
    if "$kontiki" standby promote "${spare[@]}" --ignore-clients >spare.log 2>&1; then fail 'there are two primaries'; fi
    grep -q 'is itself a standby' spare.log || fail 'the cutover failed for another reason'
    "$kontiki" standby promote --from "$kontiki_url" --to "$etcd_urls" >return.log 2>&1
    [ -z "$(ctl 0 role list)" ] || fail 'etcd has kept the role of a standby'
    "$kontiki" standby promote "${spare[@]}" >spare.log 2>&1
}

# The data moves on to a second Kontiki cluster, and from there back to etcd. Then the first follower is restarted.
case_outdated_follower() {
    local second
    second=$(client 1)
    set_up 1
    take_way_back "$etcd_urls"
    kill "$follower"
    wait "$follower" || true
    start 1 "m1=$(peer 1)" "$kontiki" server
    follow "$kontiki_url" "$second"
    "$kontiki" standby promote --from "$kontiki_url" --to "$second" >promote.log 2>&1
    # As long as etcd has no other source, the first follower keeps its leases alive.
    timeout 3 "$kontiki" standby follow --from "$kontiki_url" --to "$etcd_urls" --isolated-etcd >waiting.log 2>&1 || true
    grep -q '^Stopped' waiting.log || fail 'the follower has not waited'
    follow "$second" "$etcd_urls" --isolated-etcd
    "$kontiki" standby promote --from "$second" --to "$etcd_urls" >return.log 2>&1
    ctl 0 put returned 1 >/dev/null
    timeout 20 "$kontiki" standby follow --from "$kontiki_url" --to "$etcd_urls" --isolated-etcd >outdated.log 2>&1 || true
    ctl 0 put later 1 >/dev/null || fail 'the follower has fenced the primary'
    grep -q 'fenced by the cutover of another standby' outdated.log || fail 'the follower has not said why it exits'
}

# etcd is seeded again from an export, and has no follower yet. Its second standby must not take over beside Kontiki.
case_seeded_etcd() {
    set_up 1
    start 1 "m1=$(peer 1)" "$kontiki" server
    follow "$etcd_urls" "$(client 1)"
    kill "$follower"
    wait "$follower" || true
    "$kontiki" standby promote --from "$etcd_urls" --to "$kontiki_url" >promote.log 2>&1
    kill_member 0
    rm -r m0
    "$kontiki" export seed.db --endpoints "$kontiki_url" >export.log 2>&1
    "$etcdutl" snapshot restore seed.db --name m0 --data-dir m0 --initial-cluster "$etcd_cluster" \
        --initial-advertise-peer-urls "$(peer 0)" >restore.log 2>&1
    start_member 0
    eventually has 0 saved
    if "$kontiki" standby promote --from "$etcd_urls" --to "$(client 1)" >spare.log 2>&1; then fail 'there are two primaries'; fi
    grep -q 'is itself a standby' spare.log || fail 'the cutover failed for another reason'
    follow "$kontiki_url" "$etcd_urls" --isolated-etcd
}

revision_at() { ctl "$1" endpoint status -w fields | sed -n 's/^"Revision" : //p'; }

# Kontiki writes faster than etcd can follow, and a client compacts what etcd lacks.
case_rollback_under_load() {
    local load
    set_up 1
    take_way_back "$etcd_urls"
    "$kontiki" bench put --endpoints "$kontiki_url" --clients 16 --seconds 250 >load.log 2>&1 &
    load=$!
    is_far_behind() { [ "$(revision_at "$KONTIKI_SERVER")" -gt $(($(revision_at 0) + 3000)) ]; }
    eventually is_far_behind
    ctl "$KONTIKI_SERVER" compaction "$(revision_at "$KONTIKI_SERVER")" >/dev/null
    "$kontiki" standby promote --from "$kontiki_url" --to "$etcd_urls" --timeout 5s >return.log 2>&1
    grep -q 'throttling writes' return.log || fail 'the load was too low'
    kill "$load" || true
    [ "$(revision_at 0)" -eq "$(revision_at "$KONTIKI_SERVER")" ] || fail 'etcd lacks revisions'
    ctl 0 put returned 1 >/dev/null
}

for name in "${cases[@]}"; do
    mkdir "$work/$name"
    cd "$work/$name"
    "case_${name//-/_}"
    stop_all
    echo "$name: ok"
done
