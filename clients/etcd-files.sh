#!/usr/bin/env bash
# Takes over the files of a real etcd, compares what Kontiki serves with what etcd served, and exports the data back.
#
#     clients/etcd-files.sh KONTIKI ETCD ETCDUTL [KEYS] [CASE…]
#
# ETCDUTL is etcdctl for etcd 3.4. KEYS is 2000 unless given. The cases are stopped, killed and cluster. etcd is asked
# with `kontiki ctl`, so that the output of both can be compared as it is.
set -euo pipefail

kontiki=$(realpath "$1") etcd=$(realpath "$2") etcdutl=$(realpath "$3") keys=${4:-2000}
cases=("${@:5}")
[ ${#cases[@]} -gt 0 ] || cases=(stopped killed cluster)
work=$(mktemp -d)
pids=()
read -ra ports < <(python3 -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(6)]
print(*(one.getsockname()[1] for one in sockets))')

finish() {
    local status=$?
    jobs -p | xargs -r kill -9 2>/dev/null || true
    wait 2>/dev/null
    [ "$status" -eq 0 ] || tail -n 8 "$work"/*.log >&2
    rm -rf "$work"
}
trap finish EXIT
cd "$work"

fail() { echo "FAILED: $*" >&2 && exit 1; }
client() { echo "http://127.0.0.1:${ports[2 * $1]}"; }
peer() { echo "http://127.0.0.1:${ports[2 * $1 + 1]}"; }
ctl() { "$kontiki" ctl --endpoints "$(client "${at:-0}")" --command-timeout 60s ${user:+--user "$user"} "$@"; }
field() { sed -n "s/^\"$1\" : //p"; }
same() { diff -u "$1" "$2" | cut -c 1-200 | head -n 20 >&2 || fail "$2 differs from $1"; }

timed() {
    local what=$1 began=${EPOCHREALTIME//[.,]/}
    "${@:2}" >"$what.log"
    echo "  $what: $(((${EPOCHREALTIME//[.,]/} - began) / 1000)) ms"
}

# start PROGRAM MEMBER [FLAG…]: both programs get the same flags.
start() {
    local n=$2 one cluster=()
    for ((one = 0; one < members; one++)); do cluster+=("m$one=$(peer "$one")"); done
    "$1" --name "m$n" --data-dir "$case$n" --listen-client-urls "$(client "$n")" --advertise-client-urls "$(client "$n")" \
        --listen-peer-urls "$(peer "$n")" --initial-advertise-peer-urls "$(peer "$n")" --initial-cluster-token files \
        --initial-cluster "$(IFS=, && echo "${cluster[*]}")" --heartbeat-interval 50 --election-timeout 500 \
        --bcrypt-cost 4 "${@:3}" >>"m$n.log" 2>&1 &
    pids[n]=$!
}

ready() {
    local deadline=$((SECONDS + 60))
    until at=$1 ctl --command-timeout 2s get nothing >/dev/null 2>&1; do
        if ! kill -0 "${pids[$1]}" || [ "$SECONDS" -gt "$deadline" ]; then fail "member $1 does not serve"; fi
        sleep 0.1
    done
}

# stop SIGNAL MEMBER…
stop() {
    local n
    for n in "${@:2}"; do kill "-$1" "${pids[n]}"; done
    for n in "${@:2}"; do wait "${pids[n]}" 2>/dev/null || true; done
}

# Keys in transactions of 100, and a history with changes, deletions, a compaction and leases.
fill() {
    local first lease
    for ((first = 0; first < $1; first += 100)); do
        { echo && seq -f "put key/%07.0f value-$first-$(printf '%080d' 0)" "$first" $((first + 99)) && printf '\n\n'; } | ctl txn
    done
    ctl put changed 1; ctl put changed 2; ctl del --prefix key/000001; ctl put changed 3
    ctl compaction --physical "$(ctl get changed -w fields | field Revision)"
    lease=$(ctl lease grant 3000 | cut -d ' ' -f 2)
    ctl put changed 4 --lease "$lease"; ctl del key/0000020; ctl put key/0000020 again
    head -c 300000 /dev/zero | tr '\0' x | ctl put large
    lease=$(ctl lease grant 4000 | cut -d ' ' -f 2)
    ctl put revoked 1 --lease "$lease"; ctl lease revoke "$lease"
} >/dev/null

users() {
    ctl user add root:secret; ctl role add root; ctl user grant-role root root
    ctl role add app; ctl role grant-permission app readwrite app/ --prefix; ctl role grant-permission app read changed
    ctl user add alice:wonder; ctl user grant-role alice app; ctl user add machine --no-password
    ctl auth enable
    user=root:secret
    user=alice:wonder ctl put app/own 1
    if user=alice:wonder ctl put forbidden 1 2>/dev/null; then fail 'alice may write everything'; fi
} >/dev/null

# Everything that clients can see, except for the times that leases have left.
everything() {
    local revision lease
    revision=$(ctl get changed -w fields | field Revision)
    for past in 0 3 6; do ctl get '' --from-key --rev $((revision - past)) -w fields | grep -v 'ID"\|RaftTerm'; done
    ctl get changed --rev 2 2>&1 | grep -o compacted || true
    for lease in $(ctl lease list | tail -n +2 | sort); do ctl lease timetolive "$lease" --keys | sed 's/remaining([0-9]*s)//'; done
    ctl user list; ctl role list; ctl user get alice --detail
    user=alice:wonder ctl get changed
    user=alice:wonder ctl get large 2>&1 | grep -o 'permission denied' || true
    user=alice:wrong ctl get changed 2>&1 | grep -o 'authentication failed' || true
}

hash_kv() { ctl endpoint hashkv -w json | grep -o '"hash":[0-9]*\|"compact_revision":[0-9]*'; }

stopped() {
    members=1 user=
    start "$etcd" 0; ready 0
    fill "$keys"; users
    everything >etcd.txt
    hash_kv >etcd.hash
    ctl member list -w json | sed 's/"raft_term":[0-9]*//; s/"revision":[0-9]*,//' >etcd.members
    ctl snapshot save etcd.db >/dev/null
    if "$kontiki" import --data-dir stopped0 2>refusal.txt; then fail 'a running etcd was taken over'; fi
    grep -q 'stop etcd' refusal.txt || fail "$(cat refusal.txt)"
    stop TERM 0
    timed import "$kontiki" import --data-dir stopped0
    start "$kontiki" 0; ready 0
    everything >kontiki.txt
    same etcd.txt kontiki.txt
    ctl member list -w json | sed 's/"raft_term":[0-9]*//; s/"revision":[0-9]*,//' >kontiki.members
    same etcd.members kontiki.members
    timed export "$kontiki" export exported.db --endpoints "$(client 0)" --user "$user"
    stop TERM 0
    "$kontiki" check stopped0 >check.log

    local flags=(--name m0 --initial-cluster "m0=$(peer 0)" --initial-advertise-peer-urls "$(peer 0)")
    "$etcdutl" snapshot restore exported.db --data-dir back "${flags[@]}" >etcdutl.log 2>&1
    start "$etcd" 0 --data-dir back; ready 0
    everything >back.txt
    same etcd.txt back.txt
    hash_kv >back.hash; same etcd.hash back.hash
    echo "  etcd serves the export, with its former HashKV: $(tr '\n' ' ' <back.hash)"
    # etcd can also change the trees that it did not write.
    { ctl del --prefix key/; ctl put changed 5; } >/dev/null
    { ctl compaction --physical "$(ctl get changed -w fields | field Revision)"; ctl defrag; } >/dev/null
    stop TERM 0

    for file in etcd.db exported.db; do
        "$etcdutl" snapshot status "$file" 2>/dev/null | cut -d , -f 1,2 >theirs.status
        "$kontiki" snapshot status "$file" | cut -d , -f 1,2 >our.status; same theirs.status our.status
    done
    timed restore "$kontiki" snapshot restore etcd.db --data-dir restored "${flags[@]}"
    start "$kontiki" 0 --data-dir restored; ready 0
    everything >restored.txt
    same etcd.txt restored.txt
    stop TERM 0
}

# Writes until the member ends, and records what was acknowledged.
writer() {
    local n=0
    while at=$1 ctl --command-timeout 2s put "app/$2/$n" x >/dev/null 2>&1; do echo "app/$2/$((n++))"; done >"acknowledged.$2"
}

# Ends these members with kill -9 while clients write.
kill_under_load() {
    local n writers=() deadline=$((SECONDS + 60))
    rm -f acknowledged.*
    for n in 0 1 2 3; do writer $((n % members)) "$n" & writers+=($!); done
    until [ "$(cat acknowledged.* 2>/dev/null | wc -l)" -ge 20 ]; do
        [ "$SECONDS" -lt "$deadline" ] || fail 'etcd takes no writes'
        sleep 0.1
    done
    stop KILL "$@"
    wait "${writers[@]}" || true
}

# lost_at_most NUMBER
lost_at_most() {
    local lost
    ctl get --prefix app/ --keys-only | sort >served.txt
    lost=$(sort acknowledged.* | comm -23 - served.txt | wc -l)
    echo "  $lost of $(cat acknowledged.* | wc -l) acknowledged writes are missing"
    [ "$lost" -le "$1" ] || fail 'writes were lost'
}

# etcd writes its database as seldom as it can here, so that most requests are only in the log.
killed() {
    members=1 user=
    start "$etcd" 0 --wal-dir killed-log --backend-batch-interval 1h; ready 0
    fill $((keys / 10)); users
    kill_under_load 0
    timed import "$kontiki" import --data-dir killed0 --wal-dir killed-log
    grep -q 'replayed from the log: [1-9]' import.log || fail 'no request was only in the log'
    grep ' log ' import.log
    start "$kontiki" 0 --wal-dir killed-log; ready 0
    # A single member of an old etcd responds before it has written its log, and can lose each client's last write itself.
    lost_at_most 4
    everything >kontiki.txt
    stop TERM 0
    # The way back. etcd itself makes the same of its files.
    mv killed0/member killed0/member.kontiki; mv killed0/member.etcd killed0/member
    start "$etcd" 0 --wal-dir killed-log/etcd; ready 0
    everything >etcd.txt
    same etcd.txt kontiki.txt
    stop TERM 0
}

cluster() {
    members=3 user=
    local n best
    for n in 0 1 2; do start "$etcd" "$n" --snapshot-count 10; done
    for n in 0 1 2; do ready "$n"; done
    fill $((keys / 10)); users
    ready 2
    stop KILL 2 # this one lacks the writes that follow
    until ctl --command-timeout 2s put app/leader 1 >/dev/null 2>&1; do ready 0; done
    members=2 kill_under_load 0 1
    for n in 0 1 2; do "$kontiki" import --data-dir "cluster$n" >"import$n.log"; done
    [ "$(grep '^  cluster ' import0.log)" != "$(grep '^  cluster ' import2.log)" ] || fail 'different data, the same ID'
    start "$kontiki" 0; start "$kontiki" 2
    timeout 60 bash -c 'until grep -q "they had different data" m2.log; do sleep 0.1; done' || fail 'no refusal was logged'
    stop TERM 0 2

    best=$(for n in 0 1 2; do sed -n "s/.*term \([0-9]*\), index \([0-9]*\).*/\1 \2 $n/p" "import$n.log"; done | sort -k1,1n -k2,2n | tail -n 1)
    for n in 0 1 2; do "$kontiki" import --data-dir "cluster${best##* }" --into "all$n" --member "m$n" >/dev/null; done
    for n in 0 1 2; do start "$kontiki" "$n" --data-dir "all$n"; done
    for n in 0 1 2; do ready "$n"; done
    at=2 lost_at_most 0
    stop TERM 0 1 2

    # Back to etcd, and then the usual way: the members catch up, stop, and are imported in place.
    for n in 0 1 2; do rm -r "cluster$n/member"; mv "cluster$n/member.etcd" "cluster$n/member"; start "$etcd" "$n"; done
    for n in 0 1 2; do ready "$n"; done
    everything >etcd.txt
    ctl member list >etcd.members
    for n in 0 1 2; do ready "$n"; done
    stop KILL 0 1 2
    for n in 0 1 2; do timed "import$n" "$kontiki" import --data-dir "cluster$n"; done
    [ "$(grep -h '^  cluster ' import[012].log | sort -u | wc -l)" -eq 1 ] || fail 'the same data, different IDs'
    for n in 0 1 2; do start "$kontiki" "$n"; done
    for n in 0 1 2; do ready "$n"; done
    at=2 everything >kontiki.txt
    same etcd.txt kontiki.txt
    ctl member list >kontiki.members
    same etcd.members kontiki.members
    stop TERM 0 1 2
}

"$etcd" --version | sed -n 1p
for case in "${cases[@]}"; do
    echo "$case"
    case $case in
    stopped) stopped ;;
    killed) killed ;;
    cluster) cluster ;;
    *) fail "there is no case $case" ;;
    esac
done
echo "ok, $SECONDS s"
