# shellcheck shell=bash
# What `build` and `check` share.

fail() {
    printf '%s: %s\n' "${0##*/}" "$1" >&2
    exit 1
}

# need PROGRAM PACKAGE
need() { command -v "$1" >/dev/null || fail "$1 is missing: install $2"; }

# Prints the comment at the top of the running script.
usage() { sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$0"; }
