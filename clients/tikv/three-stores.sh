# shellcheck shell=bash
# shellcheck disable=SC2034,SC2120  # the checks use pids, and give ranges its arguments
# Three stores for a check that kills them or gives them certificates. KONTIKI names the program.
directory=$(mktemp -d) port=$((20000 + RANDOM % 4000)) pids=()
addresses=127.0.0.1:$port,127.0.0.2:$port,127.0.0.3:$port
trap 'kill -KILL $(jobs -p) 2>/dev/null; wait 2>/dev/null; rm -rf "$directory"' EXIT
cd "$directory" || exit

ranges() { "$KONTIKI" ranges --endpoints "$addresses" "$@"; }

# start_stores FLAG…: returns when the cluster is healthy.
start_stores() {
    local number
    for number in 1 2 3; do
        "$KONTIKI" store --data-dir "store$number" --listen "127.0.0.$number:$port" --peer-listen "127.0.0.$number:$((port + 1))" \
            --join "$addresses" "$@" 2>"store$number.log" &
        pids[number]=$!
    done
    for _ in $(seq 100); do ranges >/dev/null 2>&1 && return; sleep 0.3; done
    ranges
}
