#!/usr/bin/env bash
# Makes and restores backups in SeaweedFS, an S3 server that checks signatures. Everything runs on 127.0.0.1.
#
#     micromamba create -y -p target/clients/seaweedfs -c conda-forge seaweedfs
#     clients/backups.sh target/debug/kontiki target/clients/seaweedfs/bin/weed
set -euo pipefail

kontiki=$(realpath "$1") weed=$(realpath "$2")
work=$(mktemp -d)
pids=()
finish() {
    local status=$?
    { kill -9 "${pids[@]}"; wait; } 2>/dev/null || true
    if ((status != 0)); then tail -n 15 "$work"/*.log >&2; fi
    rm -rf "$work"
}
trap finish EXIT
cd "$work"

# Waits until a command succeeds.
eventually() {
    local end=$((SECONDS + 90))
    until "$@" >last.log 2>&1; do
        ((SECONDS < end)) || { echo "this did not succeed: $*" >&2; return 1; }
        sleep 0.2
    done
}

# Runs a command that must fail with this text, and must not show the secret key.
refused() {
    local text=$1
    shift
    if "$@" >last.log 2>&1 || ! grep -q -- "$text" last.log || grep -q secret-of-the-trial last.log; then
        echo "expected the error \"$text\" from: $*" >&2
        return 1
    fi
}

# Ports below those of outgoing connections.
read -r -a port < <(python3 -c '
import random, socket
free = []
for port in random.sample(range(10000, 30000), 200):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
            free.append(port)
        except OSError:
            pass
print(*free[:11])')

unset "${!AWS_@}" "${!ETCD@}"
export AWS_ACCESS_KEY_ID=trial AWS_SECRET_ACCESS_KEY=secret-of-the-trial
cat >s3.json <<END
{"identities": [{"name": "trial", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "$AWS_ACCESS_KEY_ID", "secretKey": "$AWS_SECRET_ACCESS_KEY"}]}]}
END
key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes)
{
    openssl req -x509 "${key[@]}" -subj /CN=authority -keyout ca.key -out ca.crt
    openssl req "${key[@]}" -subj /CN=storage -keyout s3.key -out s3.csr
    openssl x509 -req -in s3.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out s3.crt -extfile <(echo subjectAltName=IP:127.0.0.1)
} 2>openssl.log
mkdir storage
"$weed" server -dir storage -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.raftHashicorp -master.electionTimeout 1s \
    -master.volumeSizeLimitMB 64 -volume.max 30 -volume.minFreeSpace 0 \
    -master.port "${port[0]}" -master.port.grpc "${port[1]}" -volume.port "${port[2]}" -volume.port.grpc "${port[3]}" \
    -filer.port "${port[4]}" -filer.port.grpc "${port[5]}" -filer.localSocket "$work/filer.sock" \
    -s3 -s3.config s3.json -s3.port "${port[6]}" -s3.port.grpc "${port[7]}" -s3.port.https "${port[8]}" -s3.port.iceberg 0 \
    -s3.localSocket "$work/s3.sock" -s3.cert.file s3.crt -s3.key.file s3.key >weed.log 2>&1 &
pids+=($!)
plain=http://127.0.0.1:${port[6]} secure=https://127.0.0.1:${port[8]} place='s3://trial/a prefix+ü'
signed() { curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" "$@"; }
eventually signed -X PUT "$plain/trial"

export ETCDCTL_ENDPOINTS=http://127.0.0.1:${port[9]} ETCDCTL_COMMAND_TIMEOUT=60s
peer=http://127.0.0.1:${port[10]}
start() {
    env -u ETCDCTL_ENDPOINTS -u ETCDCTL_COMMAND_TIMEOUT "$kontiki" server --name m0 --listen-peer-urls "$peer" \
        --initial-advertise-peer-urls "$peer" --listen-client-urls "$ETCDCTL_ENDPOINTS" \
        --advertise-client-urls "$ETCDCTL_ENDPOINTS" "$@" 2>>member.log &
    member=$!
    pids+=("$member")
    eventually "$kontiki" ctl get nothing
}
crash() { { kill -9 "$member"; wait "$member"; } 2>/dev/null || true; }
backup() { "$kontiki" backup "$1" --from "$place" --s3-endpoint "$plain" "${@:2}"; }
saved() { backup list -w json | grep -q "\"to_revision\":$1[,}]"; }
everything() { "$kontiki" ctl get '' --prefix -w json | sed 's/.*"kvs"//' | cksum; }

# 20 MB need an upload in three parts.
start --data-dir m0
for number in $(seq 20); do head -c 750000 /dev/urandom | base64 -w0 | "$kontiki" ctl put "large/$number" >/dev/null; done
crash
start --data-dir m0 --backup-to "$place" --backup-s3-endpoint "$secure" --backup-s3-ca-file ca.crt --backup-changes-interval 100ms
eventually saved 21
"$kontiki" ctl put wanted yes >/dev/null
before=$(everything)
eventually saved 22
moment=$(date -u +%FT%T.%3NZ)
"$kontiki" ctl del '' --prefix >/dev/null
eventually saved 23
"$kontiki" ctl compaction 23 >/dev/null
for _ in 1 2; do "$kontiki" backup now --to "$place" --s3-endpoint "$plain" --keep 1 >/dev/null; done
[[ $(backup verify --all | grep -c '^ok: .*\.db$') == 2 ]]
crash
rm -r m0
backup restore --time "$moment" --name m0 --data-dir m0 --initial-advertise-peer-urls "$peer" >/dev/null
start --data-dir m0
[[ $(everything) == "$before" ]]
if grep -q -e secret-of-the-trial -e X-Amz member.log; then exit 1; fi
echo "backups: a wiped member was restored to the moment before a deletion"

AWS_SECRET_ACCESS_KEY=wrong refused 'Check the secret key' backup list
AWS_ACCESS_KEY_ID=wrong refused 'Check the access key' backup list
refused 'Create the bucket' "$kontiki" backup list --from s3://missing --s3-endpoint "$plain"
refused '--s3-ca-file' "$kontiki" backup list --from "$place" --s3-endpoint "$secure"
echo "backups: wrong keys, a wrong bucket and an unknown authority are explained"
