# shellcheck shell=bash
# Runs the image as a container engine does: as process 1, without root, and with a root file system that is read-only.
#
# A container NAME is described by files: NAME.env and NAME.args with an item in each line, and NAME.mounts with lines
# "SOURCE TARGET ro|rw". It runs in the network namespace NAME.
declare -A engines processes

# unpack_image ARCHIVE: creates bundle/rootfs, and reads the image's configuration.
unpack_image() {
    need umoci umoci
    need jq jq
    mkdir layout
    tar -C layout -xf "$1"
    umoci unpack --image "layout:$(umoci list --layout layout)" bundle
    chmod 755 bundle
    mkdir -p bundle/rootfs/{proc,dev,tmp,etc/kontiki/{client,peer,tls,backup},var/backups/kontiki}
    touch bundle/rootfs/etc/hosts bundle/rootfs/dev/{null,urandom}
    ln -s /proc/self/fd bundle/rootfs/dev/fd
    user=$(jq .process.user.uid bundle/config.json) group=$(jq .process.user.gid bundle/config.json)
    directory=$(jq -r .process.cwd bundle/config.json)
    mount -t tmpfs none /run # for the names of network namespaces
    echo '127.0.0.1 localhost' >hosts
}

# Sets `entry` to the words that run a command in the root, as the user and with the variables of container $1.
entry_of() {
    local variables
    mapfile -t variables < <(jq -r '.process.env[]' bundle/config.json; cat "$1.env")
    entry=(env -i "${variables[@]}" "$(command -v setpriv)" --no-new-privs "$(command -v unshare)"
        --root "$PWD/bundle/rootfs" --wd "$directory" --setgid "$group" --setuid "$user")
}

# Runs in the container's mount namespace.
mount_and_run() {
    local root=$PWD/bundle/rootfs source target mode
    mount --bind -o ro "$root" "$root"
    mount -t proc proc "$root/proc"
    while read -r source target mode; do
        mount --bind -o "$mode" "$source" "$root$target"
    done < <(printf '%s\n' 'hosts /etc/hosts ro' '/dev/null /dev/null rw' '/dev/urandom /dev/urandom rw'; cat "$1.mounts")
    exec "${@:2}"
}
export -f mount_and_run

run_container() {
    local words entry
    mapfile -t words <"$1.args"
    entry_of "$1"
    nsenter "--net=/run/netns/$1" unshare --mount --pid --fork bash -ec 'mount_and_run "$@"' - "$1" "${entry[@]}" "${words[@]}" \
        >>"$1.log" 2>&1
}

start_container() {
    run_container "$1" &
    engines[$1]=$!
    processes[$1]=$(child_of "$(child_of $! unshare)" kontiki)
}

# in_container NAME COMMAND…
in_container() {
    local entry
    entry_of "$1"
    nsenter --target "${processes[$1]}" --net --mount --pid "${entry[@]}" "${@:2}"
}

stop_container() {
    kill -TERM "${processes[$1]}"
    wait "${engines[$1]}" || fail "$1 ended with status $? after SIGTERM"
}
