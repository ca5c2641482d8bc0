# shellcheck shell=bash disable=SC2154 # .ci/run sets `target` and `tools`.
# The stages of `.ci/run long`, which look for new failures.

# Runs the simulator with new seeds. For a failed seed, it prints the command to repeat it.
stage_seeds() { scripts/sim.sh long "${SIM_MINUTES:-8}"; }

# Runs the tests with random input, with new input.
stage_random() {
	for _ in 1 2 3 4 5; do
		PROPTEST_RNG_SEED="$(date +%s%N)"
		export PROPTEST_RNG_SEED
		if ! cargo test --locked --workspace --lib --test state; then
			echo "repeat it: PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED cargo test --workspace"
			return 1
		fi
	done
}

# Sends generated requests to real servers, with new seeds, for REQUESTS_MINUTES. For a failed seed, it prints the command to repeat it.
stage_requests() { cargo test --locked --workspace --test program -- --ignored generated::new_seeds; }

# SIGKILL, failed system calls, full disks, and damage to each byte of a log.
stage_crash() {
	export TENURE_CRASH=full
	cargo test --locked --workspace --test crash
	cargo test --locked --workspace --test program -- crash:: --test-threads=4
}

# Clusters of processes that are killed, paused, stalled and reconfigured. They mostly wait, so several tests run at
# once.
stage_cluster() {
	TENURE_CLUSTER=full cargo test --locked --workspace --no-fail-fast --test program -- cluster:: snapshots:: \
		--include-ignored --skip figures:: --skip locks::clocks --test-threads=3
}

# The tests of all commands again, with mutual TLS and a limited user. Stage `test` includes a sample.
stage_secured() {
	TENURE_TEST_SECURED=1 cargo test --locked --workspace --test program -- agent:: basics:: cluster::commands:: config:: leases:: \
		locks:: services:: sessions:: situations:: supervisor:: --skip auth:: --skip cluster::locks::
}

# Holders of locks whose clocks run at different rates. libfaketime changes only clocks that are read through libc, which
# needs another build.
stage_clocks() {
	need faketime faketime
	TENURE_FAKETIME="$(faketime now printenv LD_PRELOAD)" TENURE_CLUSTER=full \
		cargo test --locked -p tenure --features rustix/use-libc --test program -- --ignored cluster::locks::clocks
}

# The last version that knows only the first format of log entries.
oldest_version=1c56062
# Rust programs that use the libraries of this version must still compile.
earlier_version=9a5e332
# Scripts and programs that work with this version must keep working.
previous_version=e668221

# Upgrades a cluster of each old version under load, one member at a time, with a downgrade before the last one.
stage_upgrade() {
	local version old
	for version in "$oldest_version" "$earlier_version" "$previous_version"; do
		find_old "$version"
		TENURE_OLD="$old" cargo test --locked --workspace --test program -- cluster::upgrades
	done
}

# Runs every command and route through the previous program and the new one, and the previous program against new servers.
stage_previous() {
	local old
	find_old "$previous_version"
	programs previous --previous="$old"
}

# Runs the tests and scenarios of the previous libraries for Rust, Go and Python against new servers.
stage_libraries() {
	local source="$tools/old-source"
	build
	extract_old "$previous_version"
	export TENURE_BIN="$target/debug/tenure" CARGO_TARGET_DIR="$tools/old-target" TENURE_COMPAT_CACHE="${TENURE_COMPAT_CACHE:-$PWD/.compat}"
	"$source/clients/scenarios/run.sh"
	"$source/clients/go/test.sh"
	"$source/clients/python/test.sh"
}

# find_old COMMIT: sets `old` to the program of this version. It is built, unless the variable TENURE_BIN_<COMMIT> names it.
find_old() {
	local variable="TENURE_BIN_$1"
	if [ -n "${!variable:-}" ]; then
		old="$(realpath -e "${!variable}")"
		return
	fi
	old="$tools/tenure-$1"
	[ ! -x "$old" ] || return 0
	extract_old "$1"
	# It has its own target directory, or Cargo could take the result for a build of the current version.
	(cd "$tools/old-source" && cargo build --locked --release --bin tenure --target-dir "$tools/old-target")
	cp "$tools/old-target/release/tenure" "$old"
}

extract_old() {
	need_commit "$1"
	rm -rf "$tools/old-source"
	mkdir "$tools/old-source"
	git archive "$1" | tar --extract --touch --directory "$tools/old-source"
}

need_commit() {
	if git cat-file -e "$1^{commit}" 2>/dev/null; then return; fi
	say "error: this clone has no commit $1. Get it with: git fetch --unshallow" >&2
	return 1
}

# Compares the public API of the libraries. A newer Rust may need a newer cargo-semver-checks.
stage_api() {
	need_commit "$earlier_version"
	# Optimizing the program would take longer than it saves.
	has cargo-semver-checks ||
		CARGO_PROFILE_DEV_DEBUG=false cargo install cargo-semver-checks --locked --debug --version 0.46.0 --root "$tools"
	scripts/api.sh "$earlier_version" rust
	scripts/api.sh "$previous_version"
}

# Checks that the fuzz targets compile, without building or linking them. The normal tests replay their corpora.
stage_fuzz() {
	cp Cargo.lock fuzz/Cargo.lock # use the same versions; cargo adds libFuzzer's crate
	# With this path, the crate does not compile libFuzzer, which a check does not need.
	CUSTOM_LIBFUZZER_PATH=/nowhere/libfuzzer.a CARGO_TARGET_DIR="$target" cargo check --manifest-path fuzz/Cargo.toml
}

# etcd first, then Tenure, with one member and with three.
stage_clients() { scripts/compat.sh; }

# Real programs that were written for etcd. All but `moves` and `openstack` need micromamba.
stage_openstack() { programs etcd3gw tooz; }
stage_patroni() { programs patroni; }
stage_kubernetes() { programs kubernetes; }
stage_moves() { programs moves guide; }
stage_access() {
	need openssl openssl
	programs grpcurl proxies shared_port
}

# Real programs that were written for Consul. `spring`, `discovery` and `consul` need micromamba.
stage_spring() {
	programs spring micronaut kiwi
	programs spring micronaut kiwi --registry consul
}
stage_discovery() { programs discovery nginx resolvers; }
stage_openapi() { programs openapi; }

# Consul first, then Tenure. The gate has already tested Tenure with `py_consul` and `differences`.
stage_consul() {
	local suites=(go_consul consul_command vault consul_template npm_consul)
	programs py_consul differences "${suites[@]}" --registry consul
	programs "${suites[@]}"
}

# The scenarios of the client libraries, with a new seed and more faults.
stage_holders() { with_program clients/scenarios/run.sh --long; }

# The Python library under uWSGI, which has no wheel. Needs micromamba.
stage_uwsgi() {
	local bin
	bin="$(scripts/install.sh conda uwsgi=2.0.31 python=3.12)"
	TENURE_UWSGI="$bin/uwsgi" with_program clients/python/test.sh -k uwsgi
}

# The Java client on the oldest Java and on a recent one, with the tests that the gate omits. Needs micromamba.
stage_jvms() {
	local version bin
	need openssl openssl
	for version in 8.0.472 25.0.2; do
		bin="$(scripts/install.sh conda "openjdk=$version")"
		with_program clients/java/test.sh --on "$bin/java"
	done
}

# Two applications with the starter, on Spring Boot 3 and 4.
stage_boot() { programs boot; }

# The files of deploy/, and the release. They need micromamba.
stage_compose() { in_namespaces compose; }
stage_chart() {
	local old
	find_old "$previous_version"
	in_namespaces chart --previous="$old"
}
stage_monitoring() { programs monitoring; }
stage_package() {
	need debootstrap debootstrap
	need systemd-nspawn systemd-container
	need dpkg-shlibdeps dpkg-dev
	in_namespaces package
}

in_namespaces() {
	need ip iproute2
	programs "$@"
}

# Runs the tests with the code that macOS uses instead of Linux's.
stage_portable() {
	cargo test --locked --workspace --features tenure/portable --no-fail-fast --lib --test program --test server --test client
}

# Type-checks the program for Apple Silicon. A check links nothing, so C code need not be compiled.
stage_macos() {
	rustup target add aarch64-apple-darwin
	CC_aarch64_apple_darwin="$PWD/.ci/empty-cc" AR_aarch64_apple_darwin=ar \
		cargo clippy --locked --target aarch64-apple-darwin --bin tenure -- -D warnings
}

# Builds the program for arm64, and runs it in an emulator.
stage_arm64() {
	need aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
	need qemu-aarch64 qemu-user
	rustup target add aarch64-unknown-linux-gnu
	CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc cargo build --locked --target aarch64-unknown-linux-gnu --bin tenure
	ARM64_PROGRAM="$target/aarch64-unknown-linux-gnu/debug/tenure" programs arm64
}
