# shellcheck shell=bash disable=SC2154 # .ci/run sets `target` and `tools`.
# The stages that take too long for the gate. versions.sh has those that need the previous version. TENURE_SEED replaces the fixed seeds of
# `fleet`, `random`, `requests`, `cluster`, `clocks`, `holders` and `failover`, to repeat a failure of a search.

# Runs all workloads of the simulator. For a failed seed, it prints the command to repeat it.
stage_seeds() { scripts/sim.sh ci; }

# The real client and agent in the test cluster. Stage `test` has the first five seeds.
stage_recipes() {
	build
	"$target/debug/tenure-testkit" --from 5 --seeds 100
	cargo test --locked --workspace --test cluster -- --ignored witnesses:: pools::
}

# 200 agents under faults in the test cluster. Stage `test` runs 12.
stage_fleet() { cargo test --locked --workspace --test cluster -- --ignored fleet::; }

# Runs the tests with random input. Stage `test` uses the seed 1.
stage_random() {
	local seed
	for seed in ${TENURE_SEED:-2 3 4 5 6}; do TENURE_SEED="$seed" test_properties; done
}

test_properties() {
	if PROPTEST_RNG_SEED="$TENURE_SEED" cargo test --locked --workspace --lib --test state; then return; fi
	echo "repeat it: TENURE_SEED=$TENURE_SEED .ci/run random"
	return 1
}

# Sends generated requests to real servers. Odd seeds have one member, and even seeds have three.
stage_requests() {
	local seed
	for seed in ${TENURE_SEED:-1 2 3 4}; do TENURE_SEED="$seed" send_requests; done
}

send_requests() { cargo test --locked --workspace --test program -- --ignored generated::new_seeds; }

# SIGKILL, failed system calls, full disks, and damage to each byte of a log.
stage_crash() {
	export TENURE_CRASH=full
	cargo test --locked --workspace --test crash
	cargo test --locked --workspace --test program -- crash:: --test-threads=4
}

# Clusters of processes that are killed, paused, stalled and reconfigured. They mostly wait, so several tests run at
# once.
stage_cluster() { test_clusters cluster:: snapshots::; }

# test_clusters FILTER…
test_clusters() {
	TENURE_CLUSTER=full TENURE_SEED="${TENURE_SEED:-1}" cargo test --locked --workspace --no-fail-fast --test program -- "$@" \
		--include-ignored --skip figures:: --skip locks::clocks --test-threads=3
}

# The tests of all commands again, with mutual TLS and a limited user. Stage `test` includes a sample.
stage_secured() {
	TENURE_TEST_SECURED=1 cargo test --locked --workspace --test program -- agent:: basics:: cluster::commands:: config:: leases:: \
		busy_clients:: locks:: services:: sessions:: situations:: supervisor:: --skip auth:: --skip cluster::locks::
}

# Holders of locks whose clocks run at different rates. libfaketime changes only clocks that are read through libc, which
# needs another build.
stage_clocks() {
	need faketime faketime
	TENURE_FAKETIME="$(faketime now printenv LD_PRELOAD)" TENURE_CLUSTER=full TENURE_SEED="${TENURE_SEED:-1}" \
		cargo test --locked -p tenure --features rustix/use-libc --test program -- --ignored cluster::locks::clocks
}

# Checks that the fuzz targets compile, without building or linking them. The normal tests replay their corpora.
stage_fuzz() {
	cp Cargo.lock dev/fuzz/Cargo.lock # use the same versions; cargo adds libFuzzer's crate
	# With this path, the crate does not compile libFuzzer, which a check does not need.
	CUSTOM_LIBFUZZER_PATH=/nowhere/libfuzzer.a CARGO_TARGET_DIR="$target" cargo check --manifest-path dev/fuzz/Cargo.toml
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

# Real programs that were written for Consul. All but `openapi` need micromamba.
stage_spring() {
	programs spring micronaut kiwi
	programs spring micronaut kiwi --registry consul
}
stage_discovery() {
	programs discovery nginx resolvers
}
stage_openapi() { programs openapi; }
stage_mesh() {
	need openssl openssl
	programs envoy ext_authz xds_bootstrap grpc_xds
}

# Programs that use Consul as a registry. Consul first, then Tenure.
stage_registry() {
	local suites=(nomad rabbitmq haproxy prometheus)
	programs "${suites[@]}" --registry consul
	programs "${suites[@]}"
}

# Consul first, then Tenure. The gate has already run `py_consul`, `differences` and `catalog_reads` with Tenure.
stage_consul() {
	local suites=(go_consul consul_command vault consul_template npm_consul)
	programs py_consul differences catalog_reads "${suites[@]}" --registry consul
	programs "${suites[@]}"
}

# The scenarios of the client libraries, with more faults.
stage_holders() { with_program clients/scenarios/run.sh --long --seed="${TENURE_SEED:-1}" "$@"; }

# All recipes of the libraries, and applications with their adapters, under all faults.
stage_failover() { with_program clients/scenarios/run.sh --failover --seed="${TENURE_SEED:-1}"; }

# The Python library under uWSGI. It runs as the module `pyuwsgi`, because conda-forge builds the program only for older Pythons.
stage_uwsgi() {
	local bin
	bin="$(scripts/install.sh pip clients/python/uwsgi.txt)"
	TENURE_UWSGI="$bin/pyuwsgi" with_program clients/python/test.sh -k uwsgi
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
