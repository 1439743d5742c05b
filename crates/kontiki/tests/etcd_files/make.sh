#!/usr/bin/env bash
# Makes files.tar.gz: what real versions of etcd leave behind, and what they served before.
#
#     make.sh KONTIKI ETCD_3.4 ETCD_3.5 ETCD_3.7
set -euo pipefail
kontiki=$1 archive=$(realpath "$(dirname "$0")")/files.tar.gz work=$(mktemp -d)
trap 'jobs -p | xargs -r kill -9; rm -rf "$work"' EXIT
cd "$work"

ctl() { "$kontiki" ctl --endpoints "127.0.0.1:$((25200 + 2 * ${at:-0}))" ${user:+--user "$user"} "$@"; }
ready() { until at=$1 ctl get nothing 2>/dev/null; do sleep 0.2; done; }

# start ETCD DIR MEMBER CLUSTER [FLAG…]
start() {
    local client=http://127.0.0.1:$((25200 + 2 * $3)) peer=http://127.0.0.1:$((25201 + 2 * $3))
    "$1" --name "m$3" --data-dir "$2" --listen-client-urls "$client" --advertise-client-urls "$client" \
        --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --initial-cluster "$4" "${@:5}" 2>/dev/null &
}
end() { kill -9 "$@"; wait "$@" 2>/dev/null || true; }

# The first half is in the database, and most of the second only in the log.
single() {
    local lease user=
    start "$1" "$2" 0 m0=http://127.0.0.1:25201 --snapshot-count 5 --bcrypt-cost 4
    ready 0
    for key in a b c a b; do ctl put "$key" "value of $key"; done
    ctl del c; ctl compaction --physical 5
    lease=$(ctl lease grant 9000 | cut -d ' ' -f 2)
    ctl put leased 1 --lease "$lease"
    ctl user add root:secret; ctl role add root; ctl user grant-role root root
    kill $!; wait $! || true
    start "$1" "$2" 0 m0=http://127.0.0.1:25201 --backend-batch-interval 1h --bcrypt-cost 4
    ready 0
    ctl del b; ctl role add app; ctl role grant-permission app readwrite app/ --prefix
    ctl user add alice:wonder; ctl user grant-role alice app; ctl auth enable
    user=root:secret
    ctl put app/0 1; ctl put other 1 --lease "$(ctl lease grant 8000 | cut -d ' ' -f 2)"
    user=alice:wonder ctl put app/1 allowed
    user=alice:wonder ctl put a forbidden || true
    ctl put a 'no such lease' --lease 1234 || true
    printf 'value("a") = "value of a"\n\nput t 1\nput u 2\n\nput t 0\n\n' | ctl txn
    ctl get '' --from-key -w fields | grep -v RaftTerm >"$2.txt"
    end $!
} >/dev/null

single "$2" 3.4
single "$3" 3.5
single "$4" 3.7

# Two members with the same keys, and one that lacks a write.
members=m0=http://127.0.0.1:25201,m1=http://127.0.0.1:25203,m2=http://127.0.0.1:25205 pids=()
for n in 0 1 2; do start "$3" "m$n" "$n" "$members" --snapshot-count 5; pids+=($!); done
ready 0; ready 2
ctl put a 1; sleep 6
ctl member add later --learner --peer-urls http://127.0.0.1:25207
ctl snapshot save snapshot.db; ready 2; sleep 1
end "${pids[2]}"
ready 0; ctl put b 2; ready 1; sleep 1
end "${pids[0]}" "${pids[1]}"

find . -name '*.tmp' -delete
find . -name '*.wal' -exec truncate --size 16K {} + # the rest is unused space
tar --create --gzip --file "$archive" --owner 0 --group 0 --numeric-owner -- *
