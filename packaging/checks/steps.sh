# shellcheck shell=bash
# What the checks share. packaging/check gives them an empty directory in `work`.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=packaging/common.sh
. "$here/../common.sh"
cd "${work:?run this through packaging/check}"
unset "${!ETCD@}" "${!AWS_@}" KUBECONFIG {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY

show_logs() {
    local log
    for log in "$work"/*.log; do
        [ ! -s "$log" ] || { echo "--- ${log##*/}"; tail -n 12 "$log"; } >&2
    done
}
trap '[ $? -eq 0 ] || show_logs' EXIT

step() { printf '%4d s  %s\n' "$SECONDS" "$1"; }

# prints TEXT COMMAND…: the command succeeds and prints exactly this.
prints() {
    local output
    output=$("${@:2}") || fail "${*:2} failed: $output"
    [ "$output" = "$1" ] || fail "${*:2} printed '$output' instead of '$1'"
}

# mentions TEXT COMMAND…: the command succeeds, and the text is part of its output.
mentions() {
    local output
    output=$("${@:2}" 2>&1) || fail "${*:2} failed: $output"
    [[ $output == *"$1"* ]] || fail "${*:2} did not print '$1', but: $output"
}

# refuses TEXT COMMAND…: the command fails, and the text is part of its output.
refuses() {
    local output
    ! output=$("${@:2}" 2>&1) || fail "${*:2} should have failed: $output"
    [[ $output == *"$1"* ]] || fail "${*:2} did not fail with '$1', but: $output"
}

# eventually COMMAND…: repeats the command until it succeeds.
eventually() {
    local limit=$((SECONDS + 180)) output
    until output=$("$@" 2>&1); do
        [ "$SECONDS" -lt "$limit" ] || fail "waited in vain for $*: $output"
        sleep 0.3
    done
}

# check_sbom PREFIX PROGRAM: the SBOM that a package installs below PREFIX is valid, and describes this program.
check_sbom() {
    step 'the SBOM is valid and describes the program'
    "${sbom_python:?}" "$here/sbom.py" "$1/share/doc/kontiki/sbom.cdx.json" "$2"
}

# check_documentation PREFIX: a package installs below PREFIX every page that the binary can name, and the files they link to.
check_documentation() {
    local installed=$1/share/doc/kontiki page
    step 'the manual is complete'
    while read -r page; do
        [ -s "$installed/docs/$page" ] || fail "docs/$page is missing from the package"
    done < <(find "$here/../../docs" -name '*.md' -printf '%P\n')
    need lychee 'lychee, for example from conda-forge'
    find "$installed" -name '*.md' | lychee --offline --include-fragments --no-progress --files-from -

    step 'the alert rules and dashboards of both stores are installed, with the runbooks that they name'
    for page in {,sharded-}{alerts.yaml,grafana.json}; do cmp "$here/../../dashboards/$page" "$installed/dashboards/$page"; done
    while read -r page; do
        [ -s "$installed/$page" ] || fail "an alert names $page, which is missing from the package"
    done < <(grep -rhoE 'docs/[-a-z/]+\.md' "$installed/dashboards")
}

# child_of PID NAME: waits until the process has a child of this name, and prints its ID.
child_of() {
    eventually pgrep -P "$1" "$2"
    pgrep -o -P "$1" "$2"
}
