# shellcheck shell=bash disable=SC2154 # .ci/run sets `target` and `tools`.
# The stages of the gate. They use the result of stage `build`, because another selection of packages or features would rebuild
# most dependencies.
#
# `stage_NAME` is a stage. `fetch_NAME` downloads what it needs: in stage `downloads`, or else right before the stage.

# Runs while Rust compiles. Afterwards, no two stages install the same package at once.
stage_downloads() {
	local fetch module
	for fetch in $(compgen -A function fetch_); do "$fetch"; done
	for module in compat/tools compat/go compat/consul compat/xds clients/go; do go mod download -C "$module"; done
}

# Compiles the Go programs and packages that later stages share, with the CPU time that stage `test` leaves.
stage_prebuild() {
	scripts/install.sh go etcdctl etcd
	compat/go/generate.sh
	go list -C compat/go -export -deps -test ./... >/dev/null
	go list -C clients/go -race -export -deps -test ./... >/dev/null
}

# Runs first, because it takes seconds: the crate depends on none of ours.
stage_tidy() { cargo test --locked -p tenure-tidy; }

fetch_tidy() { need cc gcc libc6-dev; }

stage_fmt() { cargo fmt --all --check; }

# Checks the code that is not Rust. The stages `compat`, `go`, `python`, `node`, `java` and `scenarios` check their own code.
stage_lint() {
	local python
	git ls-files -z '*.sh' '.ci/*' deploy/debian/{postinst,prerm,postrm} | xargs -0 shellcheck --severity warning
	python="$(scripts/install.sh pip compat/programs/requirements.txt)"
	(cd compat/programs && "$python/mypy")
	"$python/mypy" --strict --cache-dir=/dev/null scripts/sizing.py scripts/fleet.py
	python="$(scripts/install.sh pip clients/python/requirements.txt)"
	git ls-files -z '*.py' | xargs -0 "$python/ruff" check --quiet --no-cache --isolated --target-version py315 --select F
	"$python/ruff" check --quiet --no-cache compat/programs
	"$python/ruff" format --quiet --no-cache --diff compat/programs
	git ls-files -z '*.go' | xargs -0 gofmt -l | awk '{ print $0 ": error: run gofmt" } END { exit NR > 0 }'
	go vet -C compat/consul ./...
	scripts/console.sh check
}

fetch_lint() {
	need shellcheck shellcheck
	scripts/install.sh pip compat/programs/requirements.txt
	need_node
	scripts/console.sh install
}

# Tests .ci/run itself, and how it installs Python packages.
stage_runner() { .ci/test.sh; }

stage_build() { build; }

# The command from the README. It does not stop at the first failure, so that one run shows all failures.
stage_test() { cargo test --locked --workspace --no-fail-fast --config "target.'cfg(unix)'.runner=['$PWD/.ci/timed']"; }

stage_clippy() {
	cargo clippy --locked --workspace --all-targets -- -D warnings
	# The code for macOS. With `--examples`, the dependencies have the same features as above, and are not checked again.
	cargo clippy --locked --workspace --lib --bins --examples --features tenure/portable -- -D warnings
	# The library as other programs build it: without the features that the program enables.
	cargo clippy --locked -p tenure-agent -- -D warnings
}

# The API docs of the public crates. With the features of workspace-hack, Cargo reuses most dependencies that clippy has checked.
stage_docs() {
	RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --lib -p tenure-proto -p tenure-client -p tenure-agent -p workspace-hack
}

# The tests already include the first seeds and those that failed once. This runs the rest of 132 general seeds, and of 30
# with locks.
stage_sim() {
	build
	{
		seq -f '--from %g --seeds 30' 13 30 132
		echo '--locks --from 7 --seeds 24'
		seq -f '--pairs --from %g --seeds 31' 1 31 403
	} | xargs -P "$(nproc)" -L 1 "$target/debug/tenure-sim"
}

# Tests Tenure with etcdctl and the official clients, with one member and with three. Stage `clients` also tests etcd.
stage_compat() {
	COMPAT_PARALLEL=6 with_program scripts/compat.sh --server tenure
	# The Go code imports packages that the script has generated.
	go vet -C compat/go ./...
	# This module has the same version of gRPC, which is compiled by now.
	go vet -C compat/xds ./...
}

fetch_compat() {
	scripts/install.sh pip compat/go/protoc.txt
	mvn -q -B -f compat/java dependency:resolve
}

# Runs the tests of etcd3gw, a client of the JSON gateway.
stage_etcd3gw() { programs etcd3gw; }

# Tests the agent with py-consul and nginx. Stage `consul` runs the same expectations against Consul.
stage_agent() { programs py_consul differences catalog_reads nginx agent_guides; }

fetch_agent() {
	need openssl openssl
	need dig dnsutils
	scripts/install.sh debian nginx
}

# Runs the commands of the tutorial, and of the guide to dead clients.
stage_tutorial() { programs tutorial; }

# Tests the web console in a browser.
stage_console() { with_program scripts/console.sh test; }

fetch_console() {
	need_node
	need chromium-headless-shell chromium-headless-shell || need chromium chromium
	# Without it, the tests would measure the layout of placeholders for Chinese characters.
	dpkg -s fonts-noto-cjk >/dev/null 2>&1 || install_packages fonts-noto-cjk
}

# Lints and tests the client libraries.
stage_go() { with_program clients/go/test.sh; }
stage_python() { with_program clients/python/test.sh; }
fetch_python() { scripts/install.sh pip clients/python/requirements.txt; }

stage_node() { with_program clients/node/test.sh; }

fetch_node() {
	need_node
	need openssl openssl
	clients/node/test.sh install
}

stage_java() {
	with_program clients/java/test.sh
	with_program clients/java/docs-test/run.py
	# Only the long tests run these programs. Their warnings are errors.
	for project in spring micronaut kiwi grpc-java; do mvn -q -B -f "compat/$project" compile; done
}

fetch_java() {
	need openssl openssl
	scripts/install.sh debian redis-server
	# The stage downloads the rest, because the other modules need the client's jar.
	mvn -q -B -f clients/java/tenure-client dependency:resolve
	for project in spring micronaut kiwi grpc-java; do mvn -q -B -f "compat/$project" dependency:resolve; done
}

# Tests the libraries for Rust, Go, Python, Java and Node.js with the same faults, and on the same lock.
stage_scenarios() { with_program clients/scenarios/run.sh; }

# Only a build downloads Maven's plugins. Otherwise, this stage and `java` would write them to the cache at the same time.
fetch_scenarios() {
	need_node
	scripts/install.sh debian nginx
	rm -rf "$tools/java-driver"
	clients/java/build-program.sh driver "$tools/java-driver" >/dev/null
}

stage_deny() {
	cargo deny --version
	cargo deny --log-level error check --hide-inclusion-graph bans licenses sources
}

fetch_deny() { install_deny; }
