#!/usr/bin/env bash
# Three real kube-apiservers on three tenants of one cluster, with certificates: `a` has its events and leases in further tenants, `b`
# is reached by its certificate alone, and `c` is restored from its backup while the others are written to.
# Needs kube-apiserver, kubectl and openssl. conda-forge has the first two in kubernetes-server and kubernetes-client.
#
#     clients/tenants-kubernetes.sh target/release/kontiki
set -euo pipefail

kontiki=$(realpath "$1")
work=$(mktemp -d)
pids=()
finish() {
    local status=$?
    kill -KILL "${pids[@]}" 2>/dev/null || true
    wait 2>/dev/null
    [ "$status" -eq 0 ] || tail -n 8 "$work"/*.log >&2
    rm -rf "$work"
}
trap finish EXIT
cd "$work"
export HOME=$work
base=$((20000 + RANDOM % 90 * 100))

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >/dev/null 2>last.log; do
        ((SECONDS < deadline)) || { echo "never succeeded: $*" >&2; return 1; }
        sleep 0.5
    done
}
same() { [ "$2" = "$3" ] || { echo "$1: expected \"$2\", got \"$3\"" >&2; return 1; }; }

key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
openssl req -x509 "${key[@]}" -subj /CN=authority -keyout ca.key -out ca.crt 2>/dev/null
issue() {
    openssl req -x509 "${key[@]}" -subj "$2" -CA ca.crt -CAkey ca.key -keyout "$1.key" -out "$1.crt" \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 2>/dev/null
}
issue admin /CN=admin/O=system:masters

peers='' urls=''
for i in 0 1 2; do peers+=",m$i=http://127.0.0.1:$((base + 3 + i))" urls+=",https://127.0.0.1:$((base + i))"; done
for i in 0 1 2; do
    client=https://127.0.0.1:$((base + i)) peer=http://127.0.0.1:$((base + 3 + i))
    "$kontiki" server --name "m$i" --data-dir "m$i" --initial-cluster "${peers#,}" \
        --listen-client-urls "$client" --advertise-client-urls "$client" --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
        --cert-file admin.crt --key-file admin.key --trusted-ca-file ca.crt --client-cert-auth \
        --tenant-ports "$((base + 20 + 10 * i))-$((base + 29 + 10 * i))" --backup-to backups --backup-interval 5s >"m$i.log" 2>&1 &
    pids+=($!)
done
admin() { "$kontiki" "$@" --endpoints "${urls#,}" --cacert ca.crt --cert admin.crt --key admin.key; }
servers() { admin tenant show "$1" | sed -n 's/^ *--etcd-servers=//p'; }
keys() { admin ctl --tenant "$1" get "/registry/$2" --prefix --keys-only | grep -c . || true; }
eventually admin tenant create a --port
admin tenant create a-events --port --admit a >/dev/null
admin tenant create a-leases --port --admit a >/dev/null
admin tenant create b >/dev/null
admin tenant create c --port >/dev/null

declare -A ports=([a]=$((base + 10)) [b]=$((base + 11)) [c]=$((base + 12)))
kube() { kubectl --server "https://127.0.0.1:${ports[$1]}" --certificate-authority ca.crt --client-certificate admin.crt --client-key admin.key "${@:2}"; }
for name in a b c; do
    issue "$name" "/CN=kontiki-tenant:$name"
    overrides=()
    [ "$name" != a ] || overrides=("--etcd-servers-overrides=/events#$(servers a-events | tr , ';'),coordination.k8s.io/leases#$(servers a-leases | tr , ';')")
    kube-apiserver --etcd-servers "$(servers "$name")" --etcd-cafile ca.crt --etcd-certfile "$name.crt" --etcd-keyfile "$name.key" "${overrides[@]}" \
        --bind-address 127.0.0.1 --secure-port "${ports[$name]}" --advertise-address 10.9.0.1 --service-cluster-ip-range 10.10.0.0/24 \
        --tls-cert-file admin.crt --tls-private-key-file admin.key --client-ca-file ca.crt --service-account-issuer check \
        --service-account-key-file admin.crt --service-account-signing-key-file admin.key >"$name.log" 2>&1 &
    pids+=($!)
done

for name in a b c; do
    eventually kube "$name" get --raw /readyz
    eventually kube "$name" create configmap "of-$name"
done
for name in a b c; do same "the objects of $name" "configmap/of-$name" "$(kube "$name" get configmaps -o name)"; done
kube a create -f - >/dev/null <<<'{"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}}'
kube a create -f - >/dev/null <<<'{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "l"}}'
same 'the events' '0 1' "$(keys a events/default/e) $(keys a-events events/default/e)"
same 'the leases' '0 1' "$(keys a leases/default/l) $(keys a-leases leases/default/l)"
same 'the default tenant' '' "$(admin ctl get '' --prefix --keys-only)"
echo 'three API servers have their own objects'

revision=$(kube c get configmap of-c -o 'jsonpath={.metadata.resourceVersion}')
is_saved() {
    admin tenant restore trial --from backups --of c --replace --keep 0s &&
        admin ctl --tenant trial get /registry/configmaps/default/of-c --rev "$revision" | grep -qa of-c
}
eventually is_saved
cp -r backups kept
kube c delete configmap of-c >/dev/null
kube c create configmap later >/dev/null
write() { for number in $(seq 30); do kube a create configmap "n$number" && kube b create configmap "n$number" || return; done; }
write >writes.log 2>&1 &
writer=$!
admin tenant restore c --from kept --replace --bump-revision 1000000000 >/dev/null
is_back() { [ "$(kube c get configmaps -o name)" = configmap/of-c ]; }
eventually is_back
eventually kube c create configmap after
wait "$writer"
echo 'one was restored, and goes on without a restart; no write of the others has failed'

kill -KILL "${pids[0]}"
for name in a b c; do eventually kube "$name" create configmap without-m0; done
echo 'all go on without a member'
