# shellcheck shell=bash
# Starts a real API server, and prepares a node for the image $2. The secret `members` has a certificate for the hosts in `domain`.
: "${here:?}" "${work:?}" "${domain:?}"
need kube-apiserver "Kubernetes' server programs"
need kubectl kubectl
# shellcheck source=packaging/checks/container.sh
. "$here/container.sh"
# shellcheck source=packaging/checks/pods.sh
. "$here/pods.sh"
export HOME=$work KUBECONFIG=$work/kubeconfig
unpack_image "$2"
printf '%-200s\n' '127.0.0.1 localhost' >hosts
make_network
kontiki=bundle/rootfs/usr/local/bin/kontiki

step 'start an API server, with Kontiki as its store'
key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
openssl req -x509 "${key[@]}" -subj /CN=authority -keyout ca.key -out ca.crt 2>/dev/null
openssl req -x509 "${key[@]}" -subj /CN=member/O=system:masters -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=DNS:*.$domain,DNS:${domain%-*}.default.svc,DNS:localhost" 2>/dev/null
"$kontiki" server --data-dir store >store.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.9.0.1 --service-cluster-ip-range 10.10.0.0/24 \
    --tls-cert-file tls.crt --tls-private-key-file tls.key --client-ca-file ca.crt --service-account-issuer check \
    --service-account-key-file tls.crt --service-account-signing-key-file tls.key >apiserver.log 2>&1 &
{
    kubectl config set-cluster check --server https://localhost:6443 --certificate-authority ca.crt
    kubectl config set-credentials check --client-certificate tls.crt --client-key tls.key
    kubectl config set-context check --cluster check --user check
    kubectl config use-context check
    eventually kubectl get --raw /readyz
    eventually kubectl label namespace default pod-security.kubernetes.io/warn=restricted
    kubectl create secret generic members --from-file ca.crt --from-file tls.crt --from-file tls.key
} >/dev/null
