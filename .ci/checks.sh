# shellcheck shell=bash
# Every check, as a function check_NAME. `.ci/check NAME` runs one; .ci/run and .ci/release choose among them.
# Each check installs and builds what it needs, so that it also works alone.

# shellcheck source=.ci/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
# shellcheck source=.ci/simulations.sh
. .ci/simulations.sh

# --- Lints ---

check_format() {
    pinned_toolchain
    cargo fmt --all --check
}

check_lints() {
    pinned_toolchain
    local flags=(--locked --quiet --workspace --features 'kontiki-embed/simulator,post-quantum')
    cargo clippy "${flags[@]}" --all-targets -- -D warnings
    cargo clippy "${flags[@]}" --test kontiki --test sim -- -D warnings
}

# Covers the scripts that are newer than these linters.
check_script_lints() {
    local venv=$target/lint-venv
    local benches=(backups.py cloud.py cluster.py deletion.py figures.py floor.py growth.py juicefs.py kubernetes.py large.py
        lists.py nodes.py observers.py plots.py rented.py scale.py serial.py standby.py streams.py watchers.py ycsb.py)
    local typed=(.ci/*.py .ci/quick docs/site/{build,sources.py} packaging/sbom.py crates/kontiki/tests/released/record.py)
    if [ ! -x "$venv/bin/mypy" ]; then
        python3 -m venv "$venv"
        "$venv/bin/pip" install --quiet --disable-pip-version-check ruff==0.17.9 mypy==2.5.0
    fi
    (cd benches && "$venv/bin/ruff" check --no-cache "${benches[@]}")
    (cd benches && "$venv/bin/mypy" --follow-imports=silent --cache-dir "$venv/cache" "${benches[@]}")
    "$venv/bin/ruff" check --no-cache "${typed[@]}" packaging/checks/sbom.py
    "$venv/bin/mypy" --strict --scripts-are-modules --cache-dir "$venv/cache" "${typed[@]}"
    "$venv/bin/ruff" check --no-cache packaging/checks/{rendered,settings}.py
    (cd clients/migration && "$venv/bin/ruff" check --no-cache . run)
    (cd clients/migration && "$venv/bin/mypy" --strict --scripts-are-modules --cache-dir "$venv/cache" ./*.py stand-ins/*.py run)
    # PyYAML has no type annotations.
    "$venv/bin/mypy" --strict --disable-error-code import-untyped --cache-dir "$venv/cache" packaging/checks/{rendered,settings}.py

    gofmt -d clients/go/cloud
    CGO_ENABLED=0 go vet -C clients/go ./cloud

    need shellcheck shellcheck
    git grep --untracked -zlE '^#!/.*sh$|^# shellcheck shell=' -- .ci crates/tls/tests/openssl fuzz packaging \
        clients/migration clients/tikv clients/{upgrade,upgrade-stores,backups.sh,tenants-kubernetes.sh,etcd-files.sh,standby-faults.sh} |
        xargs -0 shellcheck --external-sources --severity warning
}

# The types and style of the web pages' scripts, the style of the site's tests, and the playground's lessons without a browser.
check_pages() {
    (cd crates/pages/web && npm ci --no-audit --no-fund --silent && npm run --silent check)
    crates/pages/web/node_modules/.bin/eslint --config crates/pages/web/eslint.config.js --max-warnings 0 docs/site
    node --test crates/pages/web/tests/*.test.js
}

check_ci_scripts() {
    conda_packages actionlint
    actionlint
    .ci/test-release
}

check_dependencies() { .ci/deny; }

# The tests reuse the build of `cargo run` only if the binary enables the same features as the workspace. Likewise, .ci/quick
# reuses the workspace's build when it tests one crate at a time. The exception is kontiki-embed, whose typed API would add
# another copy of the engine to every release build.
check_features() {
    local tree=(cargo tree --locked --prefix none --format '{p} [{f}]') differing
    "${tree[@]}" --workspace --edges normal,build,dev | sed 's/ (\*)//' | sort -u >"$logs/workspace-features"
    "${tree[@]}" --package kontiki --edges normal,build | sed 's/ (\*)//' | sort -u >"$logs/binary-features"
    differing=$(comm -13 "$logs/workspace-features" "$logs/binary-features" | sed '/^kontiki-embed /d')
    [ -n "$differing" ] || return 0
    printf 'These crates have more features in the workspace. Enable them in the dependencies of crates/kontiki:\n%s\n' "$differing" >&2
    return 1
}

check_documentation() {
    pinned_toolchain
    RUSTDOCFLAGS='-D warnings' cargo doc --locked --workspace --no-deps --quiet
}

check_generated_code() { cargo run --locked --quiet --package xtask --no-default-features --features codegen -- codegen --check; }

# --- Alert rules ---

# Prometheus comes from Debian, because conda-forge's package lacks promtool. It is only unpacked: installing it starts a service.
alert_tools() {
    local tools=$target/alert-tools package
    if [ ! -x "$tools/bin/mypy" ]; then
        python3 -m venv "$tools"
        "$tools/bin/pip" install --quiet --disable-pip-version-check --requirement clients/alerts/requirements.txt
    fi
    PATH=$tools/bin:$tools/usr/bin:$PATH
    for package in prometheus promtool; do # up to Debian 12, the first package contains both
        ! command -v "$package" >/dev/null || continue
        (cd "$logs" && { apt-get download -qq "$package" || { debian_packages && apt-get download -qq "$package"; }; })
        dpkg --extract "$logs/$package"_*.deb "$tools"
    done
}

# The rule files are valid, and every rule has a scenario in clients/alerts. Starts no cluster.
check_alert_rules() {
    alert_tools
    promtool check rules dashboards/*.yaml
    (cd clients/alerts && ruff check --no-cache . && mypy --strict --cache-dir "$target/alert-tools/cache" .)
    python3 clients/alerts/main.py check
}

# Every rule is silent, fires and resolves in a real Prometheus that scrapes real processes.
check_alerts() {
    alert_tools
    need curl curl
    need openssl openssl
    check_build
    KONTIKI_TESTS=thorough python3 clients/alerts/main.py run "$program"
}

# --- The manual ---

# The versions are pinned, because a new release can add words to the dictionary or change the ranking of search results.
manual_tools() { conda_packages mdbook=0.5.2 lychee=0.23.0 typos=1.47.0; }

# verify_links: checks the links and anchors in the files that are named on standard input. Links to other sites are skipped.
verify_links() { lychee --offline --include-fragments --no-progress --files-from -; }

# verify_site DIR: checks the links, the table of contents and the search of a built site.
verify_site() {
    find "$1" -name '*.html' -not -path "$1/rustdoc/*" | verify_links
    SITE=$1 node --test docs/site/site.test.mjs
}

# Spelling and links in all Markdown files, and the site without its playground and rustdoc. Builds no Rust code.
check_manual() {
    local page
    manual_tools
    git ls-files --cached --others --exclude-standard '*.md' | while read -r page; do
        [ ! -f "$page" ] || echo "$page" # Git also lists a deleted file until the deletion is staged
    done >"$logs/markdown"
    typos --config docs/site/typos.toml --file-list "$logs/markdown"
    verify_links <"$logs/markdown"
    docs/site/build --only-manual "$logs/manual" >/dev/null
    verify_site "$logs/manual"
}

# The whole site, which stays in target/site for publishing.
check_site() {
    manual_tools
    check_build
    KONTIKI=$program docs/site/build "$target/site"
    verify_site "$target/site"
}

# --- Tests ---

# run_tests ARGUMENT…: `cargo test`, which must pass at least one test.
run_tests() {
    passes cargo test --no-fail-fast "$@" | tee "$logs/tests" && return
    # CI services show only the end of a long log.
    printf '\nThe failures again:\n'
    sed -n '/^failures:$/,/^test result: /p' "$logs/tests" | grep -A 12 'panicked at' | cut -c 1-500
    return 1
}

# The README's command. It includes the data, commands and flags of all releases.
check_tests() { run_tests --workspace; }

process_tests() { run_tests --locked --package kontiki --test kontiki -- "$@"; }

# All process tests against the release binary, with the threads of an 8-core machine.
check_processes() {
    check_build
    KONTIKI_TEST_BINARY=$(realpath "$program") process_tests
}

# Some of them with the threads of one core, and with thresholds that their data reaches.
check_small_processes() {
    check_build
    KONTIKI_TEST_BINARY=$(realpath "$program") KONTIKI_CORES=1 KONTIKI_TEST_THRESHOLDS=small \
        process_tests demo:: snapshots:: stores::running:: stores::ranges::backups:: stores::ranges::feed::
}

# All of them against the debug binary, which has assertions and checks the lock order.
check_debug_processes() { KONTIKI_TEST_THRESHOLDS=small process_tests; }

# The README's tests without root, with few open files, and beside a CPU hog.
check_modest_machine() {
    run_tests --locked --workspace --tests --config "target.'cfg(unix)'.runner = '$PWD/.ci/modest-machine'"
}

# The layering of the crates, the links in the manual, and the other rules for the source tree.
check_source_tree() { passes cargo test --locked --quiet --package kontiki --test floor_plan --test feature_matrix; }

# The same tests at full size and with their wall-clock limits. They need an idle machine.
check_thorough_tests() {
    RUST_TEST_THREADS=$(nproc)
    export KONTIKI_TESTS=thorough RUST_TEST_THREADS
    check_tests
    check_simulation_tests
    check_processes
}

# The runbooks that need OpenSSL 3 and age.
check_runbooks() {
    need age age
    need openssl openssl
    passes cargo test --locked --package kontiki --test kontiki -- --ignored expired_certificates
    passes cargo test --locked --package kontiki --test kontiki -- --ignored from_the_package
}

# The tasks that the workspace's own build leaves out, because they have many dependencies.
check_tasks() {
    pinned_toolchain
    cargo clippy --locked --quiet --package xtask --features faults --all-targets -- -D warnings
    cargo test --locked --quiet --package xtask --features faults
}

check_post_quantum() {
    passes cargo test --locked --quiet --package kontiki-tls --features post-quantum -- --include-ignored
}

# The model checker of the Raft core finds its planted bugs, and no violation at a greater depth than the tests reach.
check_exploration() {
    passes cargo test --locked --package kontiki-raft --features planted --test raft planted_bugs
    passes env EXPLORE_STATES=2000000 cargo test --locked --package kontiki-raft --features planted --test raft every_scenario
}

# Shuttle schedules the threads of the engine's inbox, the worker pools and the sharded storage.
check_interleavings() {
    local crates=(engine embed shards)
    export RUSTFLAGS='--cfg kontiki_shuttle' CARGO_TARGET_DIR=$target/shuttle
    passes cargo test --locked "${crates[@]/#/--package=kontiki-}" --lib --no-fail-fast interleavings::
}

# Needs root.
check_disk_faults() {
    need mkfs.ext4 e2fsprogs
    cargo run --locked --quiet --package xtask --features faults -- faults
}

# Floods of both stores under a real limit of 512 MiB. With cgroup version 2, KONTIKI_TEST_CGROUP must name a delegated cgroup.
check_memory_limit() {
    local own
    own=/sys/fs/cgroup/memory$(awk -F: '$2 == "memory" { print $3 }' /proc/self/cgroup)
    check_build
    KONTIKI_TEST_CGROUP=${KONTIKI_TEST_CGROUP:-$own} KONTIKI_TEST_BINARY=$(realpath "$program") \
        process_tests --ignored --test-threads=1 memory_limit
}

# Lints the fuzz targets, and runs each for a minute.
check_fuzzing() {
    fuzz/run --lint
    fuzz/run
}

# --- The release build ---

check_build() {
    pinned_toolchain
    cargo build --locked --quiet --release
}

check_demo() {
    check_build
    .ci/demo "$program"
}

check_code_size() {
    check_build
    .ci/code_size.py
}

# Needs an idle machine.
check_instructions() {
    need valgrind valgrind
    check_build
    .ci/instructions.py "$program"
}

# --- Platforms ---

check_macos() { .ci/portability macos; }

check_minimum_rust() { .ci/portability msrv; }

check_windows() { .ci/portability windows; }

check_portable_fallback() { .ci/portability fallback; }

# --- Earlier releases ---

check_interface() {
    pinned_toolchain
    .ci/interface.py
}

check_upgrades() {
    local release releases
    releases=$(.ci/releases)
    check_build
    for release in $releases; do RELEASE=$release clients/upgrade "$program" --only-build; done
    passes env KONTIKI_TESTS=thorough RUST_TEST_THREADS=2 cargo test --locked --package kontiki --test kontiki -- --ignored guarantees::upgrade guarantees::levels
    # The first release has no sharded store, and the etcd store's way back to it is the same as to the second.
    for release in $(tail -n +2 <<<"$releases"); do
        RELEASE=$release clients/upgrade "$program"
        RELEASE=$release clients/upgrade-stores "$program"
    done
}

check_large_upgrade() {
    check_build
    clients/upgrade "$program" --large
}

# --- Software that we did not write ---

# One client for each protocol. Both come prebuilt.
check_one_client_each() {
    check_build
    clients/all "$program server" etcdctl-3.5
    KONTIKI=$program clients/tikv/run python
}

# Includes the consoles and the playground in a browser.
check_etcd_clients() {
    need protoc protobuf-compiler
    need chromium chromium
    cargo test --locked --quiet --workspace --no-run # builds the debug binary and the playground's example
    clients/all
}

check_tikv_clients() {
    pkg-config --exists openssl 2>/dev/null || debian_packages pkg-config libssl-dev
    need protoc protobuf-compiler
    check_build
    KONTIKI=$program clients/tikv/run rust go python java juicefs juicefs-migration
}

check_ycsb() {
    check_build
    KONTIKI=$program clients/tikv/run ycsb
}

check_s3() {
    conda_packages seaweedfs
    check_build
    clients/backups.sh "$program" "$(command -v weed)"
}

check_kubernetes() {
    conda_packages kubernetes-server kubernetes-client
    check_build
    clients/tenants-kubernetes.sh "$program"
}

# Executes docs/etcd/live-migration.md. It limits the pause of writes, so it uses the optimized binary.
check_migration() {
    conda_packages kubernetes-server kubernetes-client
    need pkill procps
    need ss iproute2
    check_build
    local as_root=(env)
    [ "$(id -u)" -eq 0 ] || as_root=(sudo env "PATH=$PATH")
    "${as_root[@]}" "KONTIKI=$target/release/kontiki" clients/migration/run
}

# --- What we ship ---

check_playground() { .ci/playground; }

# The checked-in WebAssembly modules are, byte for byte, what the source compiles to.
check_wasm_modules() {
    pinned_toolchain
    rustup target add wasm32-unknown-unknown
    cargo run --locked --quiet --package xtask --no-default-features -- modules --check
}

check_library_packages() { .ci/packages; }

# The Helm charts accept good values and refuse bad ones, and every documented flag reaches a binary that accepts it.
check_charts() {
    conda_packages kubernetes-helm=4.2.0
    need openssl openssl
    check_build
    packaging/check values
    packaging/check settings --program "$program"
}

# Needs root.
check_packages() {
    local kind
    need "$(uname -m)-linux-musl-gcc" musl-dev
    rustup target add "$(uname -m)-unknown-linux-musl"
    need man man-db
    need lintian lintian
    need systemd-nspawn systemd-container
    need debootstrap debootstrap
    need etcd etcd-server
    need buildah buildah
    need umoci umoci
    need jq jq
    conda_packages kubernetes-helm kubernetes-server kubernetes-client
    manual_tools
    for kind in manual values sbom static deb image chart store-chart; do packaging/check "$kind"; done
}
