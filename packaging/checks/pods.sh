# shellcheck shell=bash
# Does the work of a node: runs the pods of StatefulSets as the API server describes them.
# Uses container.sh, and the variable `domain`.
: "${domain:?}"
declare -A addresses lines=()
pods_started=0

make_network() {
    ip link set lo up
    ip link add pods type bridge
    ip address add 10.9.0.1/24 dev pods
    ip link set pods up
    mount --bind hosts /etc/hosts
}

# Every new pod gets a new address, as in Kubernetes.
connect_pod() {
    local link=pod$((++pods_started))
    addresses[$1]=10.9.0.$((10 + pods_started))
    ip netns add "$1"
    ip link add "$link" type veth peer name eth0 netns "$1"
    ip link set "$link" master pods up
    ip -n "$1" address add "${addresses[$1]}/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" link set lo up
    : "${lines[$1]:=$((${#lines[@]} + 1))}"
    # All lines are equally long and are written in place, so that no reader finds the file empty.
    printf '%-200s\n' "${addresses[$1]} $1.$domain" | dd of=hosts bs=201 seek="${lines[$1]}" conv=notrunc status=none
}

# Writes the mounts of a pod. Secrets and claims belong to root and to the pod's fsGroup.
make_volumes() {
    local volume path secret claim source file
    while IFS=, read -r volume path secret claim; do
        source=volumes/${secret:-${claim:-$volume-$1}}
        if [ ! -d "$source" ]; then
            install -d -g "$(jq .securityContext.fsGroup "$1.json")" -m 2770 "$source"
            for file in ${secret:+ca.crt tls.crt tls.key}; do
                kubectl get secret "$secret" -o json | jq -j --arg file "$file" '.data[$file] | @base64d' >"$source/$file"
                chmod 440 "$source/$file"
            done
        fi
        echo "$source $path $([ -n "$secret" ] && echo ro || echo rw)"
    done < <(jq -r '(.volumes // [] | INDEX(.name)) as $volumes | .containers[0].volumeMounts[]
        | [.name, .mountPath, ($volumes[.name] | .secret.secretName, .persistentVolumeClaim.claimName)] | join(",")' "$1.json")
}

# write_command POD containers|initContainers: replaces $(NAME) by the variable, and $$ by $.
write_command() {
    jq -r '.process.args[0]' bundle/config.json >"$1.args"
    jq -r --arg kind "$2" --rawfile lines "$1.env" '([$lines | splits("\n") | capture("(?<key>[^=]+)=(?<value>.*)")] | from_entries)
        as $variables | .[$kind][0].args[] | gsub("[$]([$]|[(](?<name>[A-Z_]+)[)])"; if .name then $variables[.name] else "$" end)' \
        "$1.json" >>"$1.args"
}

start_pod() {
    kubectl get statefulset "${1%-*}" -o json | jq .spec.template.spec >"$1.json"
    {
        kubectl get configmap "$(jq -r '.containers[0].envFrom[0].configMapRef.name' "$1.json")" -o json |
            jq -r '.data | to_entries[] | "\(.key)=\(.value)"'
        jq -r --arg pod "$1" '.containers[0].env[] | "\(.name)=\(.value // $pod | sub("[$][(]POD_NAME[)]"; $pod))"' "$1.json"
    } >"$1.env"
    make_volumes "$1" >"$1.mounts"
    # shellcheck disable=SC2034 # start_container reads them
    user=$(jq .securityContext.runAsUser "$1.json") group=$(jq .securityContext.runAsGroup "$1.json")
    connect_pod "$1"
    if jq -e .initContainers "$1.json" >/dev/null; then
        write_command "$1" initContainers
        run_container "$1"
    fi
    write_command "$1" containers
    start_container "$1"
    eventually probe "$1" startupProbe
}

# probe POD KIND
probe() {
    local place words
    mapfile -t words < <(jq -r --arg kind "$2" '.containers[0] | getpath($kind | split(".")).exec.command[]?' "$1.json")
    [ ${#words[@]} -eq 0 ] || { in_container "$1" "${words[@]}"; return; }
    if jq -e --arg kind "$2" '.containers[0][$kind].tcpSocket' "$1.json" >/dev/null; then
        (: <"/dev/tcp/${addresses[$1]}/2379")
        return
    fi
    place=$(jq -r --arg kind "$2" '.containers[0] | getpath($kind | split(".")).httpGet as $get
        | "\(.ports[] | select(.name == $get.port).containerPort)\($get.path)"' "$1.json")
    curl --silent --show-error --fail --max-time 10 "http://${addresses[$1]}:$place"
}

# A pod that is ready has a file in ready/, as it would have an entry in the service.
await_pod() {
    eventually probe "$1" readinessProbe
    mkdir -p ready
    touch "ready/$1"
}

stop_pod() {
    rm -f "ready/$1"
    probe "$1" lifecycle.preStop >/dev/null 2>&1 || true # as if the grace period were ten seconds
    stop_container "$1"
    ip netns delete "$1"
}
