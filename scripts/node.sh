# shellcheck shell=bash
# For the scripts that need Node.js. Source it: if Node 26 or npm is missing, it installs them with micromamba, and puts them on the PATH.

if ! command -v npm >/dev/null || ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'; then
	PATH="$("$(dirname "${BASH_SOURCE[0]}")/install.sh" conda nodejs=26):$PATH"
fi

# install_node_packages DIRECTORY
install_node_packages() {
	cmp -s "$1/package-lock.json" "$1/node_modules/.installed" && return
	(cd "$1" && npm ci --ignore-scripts --no-audit --no-fund && cp package-lock.json node_modules/.installed)
}
