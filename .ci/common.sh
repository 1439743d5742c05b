# shellcheck shell=bash
# What all checks share: the environment, the installation of tools, and the timing of sections.

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
export CARGO_PROFILE_DEV_DEBUG=0 # also for the Rust clients, which have their own manifests
target=$CARGO_TARGET_DIR
# shellcheck disable=SC2034  # the sections use it
program=$target/release/kontiki
logs=$(mktemp -d)
background= # the process group of the sections in the background
trap '[ -z "$background" ] || kill -- "-$background" 2>/dev/null || true; rm -rf "$logs"' EXIT

# section NAME: runs the function check_NAME in a subshell that stops at the first failing command, and records its times.
# Never call this in a condition or before `||`: bash would then ignore `set -e` inside the section.
section() {
    local name=$1 status TIMEFORMAT="$1: %0R s (CPU: %0U s user, %0S s system)"
    printf '\n=== %s\n' "$name"
    set +e
    { time (set -e && "check_${name//-/_}" 2>&3); } 3>&2 2>>"$logs/summary"
    status=$?
    set -e
    if [ "$status" -ne 0 ]; then
        printf '=== %s FAILED. To repeat it: .ci/check %s\n' "$name" "$name" >&2
        exit 1
    fi
}

# start_in_background SECTION…: runs sections at the lowest priority, so that they use only the CPU time that others leave.
start_in_background() {
    set -m # gives them their own process group, which the trap can stop
    (
        renice -n 19 -p "$BASHPID" >/dev/null
        for name in "$@"; do section "$name"; done
    ) >"$logs/background" 2>&1 </dev/null &
    background=$!
    set +m
}

# Waits for these sections, prints their output, and fails if one of them has failed.
wait_for_background() {
    local status=0
    wait "$background" || status=1
    background=
    cat "$logs/background"
    return "$status"
}

print_summary() {
    printf '\nAll checks passed in %d min %d s:\n' $((SECONDS / 60)) $((SECONDS % 60))
    cat "$logs/summary"
}

# Lints, rustdoc's JSON, WebAssembly, instruction counts and code sizes all change with the compiler. A rust-toolchain.toml
# would pin them too, but would make every user download that compiler.
pinned_toolchain() {
    local version
    version=$(cat .ci/toolchain)
    [[ $(rustc --version) != "rustc $version "* ]] || return 0
    rustup run "$version" cargo clippy --version >/dev/null 2>&1 ||
        rustup toolchain install "$version" --no-self-update --profile minimal --component clippy,rustfmt
    export RUSTUP_TOOLCHAIN=$version
}

debian_packages() {
    local sudo=()
    if ! command -v apt-get >/dev/null; then
        echo "this check needs $*; install that and try again" >&2
        return 1
    fi
    [ "$(id -u)" -eq 0 ] || sudo=(sudo)
    "${sudo[@]}" apt-get update -qq
    "${sudo[@]}" apt-get install -qq -y "$@"
}

# need COMMAND PACKAGE: installs a Debian package if its command is missing.
need() { command -v "$1" >/dev/null || debian_packages "$2"; }

# conda_packages PACKAGE…: installs packages from conda-forge below the target directory, and adds them to this section's PATH.
conda_packages() {
    local package prefix
    for package in "$@"; do
        prefix=$target/conda/$package
        if [ ! -d "$prefix/bin" ]; then
            command -v micromamba >/dev/null || { echo "this check needs micromamba to install $package" >&2; return 1; }
            micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$package"
        fi
        PATH=$prefix/bin:$PATH
    done
}

# passes COMMAND…: runs Rust tests, and also fails if their filter matches no test.
passes() {
    local output
    output=$(mktemp -p "$logs")
    "$@" 2>&1 | tee "$output" || return
    grep -q '^test result: ok. [1-9]' "$output"
}

all_sections() { compgen -A function check_ | sed 's/^check_//; s/_/-/g'; }
