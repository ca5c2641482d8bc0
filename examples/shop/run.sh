#!/usr/bin/env bash
# Starts a small shop on a new development server: two services, a gateway and the nightly job. Ctrl+C stops everything.
#
#   examples/shop/run.sh            keeps the shop open
#   examples/shop/run.sh --check    buys something, checks the result, and exits
#
# TENURE_PORT is the port of the server (default: 2379), and SHOP_PORT that of the gateway (8080). The services use the
# next two, or STOCK_PORT and ORDERS_PORT. TENURE_BIN and SHOP_BIN are programs that are already built.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case "${1:-}" in
"" | --check) ;;
*) sed -n '2,/^set/{/^set/d;s/^# \{0,1\}//p}' examples/shop/run.sh && exit 2 ;;
esac

if [ -z "${TENURE_BIN:-}" ] || [ -z "${SHOP_BIN:-}" ]; then
	cargo build --release --package tenure --bin tenure --example shop
	target="${CARGO_TARGET_DIR:-target}/release"
	TENURE_BIN="$target/tenure" SHOP_BIN="$target/examples/shop"
fi
port="${TENURE_PORT:-2379}" gateway="${SHOP_PORT:-8080}"
stock="${STOCK_PORT:-$((gateway + 1))}" orders="${ORDERS_PORT:-$((gateway + 2))}" every="0 3 * * *"
[ "${1:-}" != --check ] || every="* * * * * *" # each second
for used in "$port" "$gateway" "$stock" "$orders"; do
	if (exec 3<>"/dev/tcp/127.0.0.1/$used") 2>/dev/null; then
		echo "error: port $used is in use; set TENURE_PORT or SHOP_PORT to other ports" >&2
		exit 1
	fi
done
export TENURE_ENDPOINTS="127.0.0.1:$port"
shop="$SHOP_BIN"
tenure() { "$TENURE_BIN" "$@"; }

log="$(mktemp)"
stop() {
	trap - EXIT
	# The server is the first job. The others need it to leave the list of services.
	local jobs
	read -r -a jobs <<<"$(jobs -p | tr '\n' ' ')"
	[ ${#jobs[@]} -lt 2 ] || { kill "${jobs[@]:1}" && wait "${jobs[@]:1}"; } 2>/dev/null || true
	kill "${jobs[0]}" 2>/dev/null || true
	wait
	rm -f "$log"
}
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

"$TENURE_BIN" dev --port "$port" >"$log" 2>&1 &
until tenure status >"$log.status" 2>&1; do
	kill -0 $! 2>/dev/null || { cat "$log" >&2 && exit 1; }
	sleep 0.1
done
rm -f "$log.status"

tenure put shop/stock/tea 9
tenure put shop/stock/coffee 1
tenure config import shop examples/shop/prices.yaml
for service in stock orders; do
	"$TENURE_BIN" service register "$service" --address 127.0.0.1 --port "${!service}" \
		--check http=/health,every=1s -- "$shop" "$service" "${!service}" &
done
"$shop" gateway "$gateway" &
"$TENURE_BIN" cron run shop-report --every "$every" -- "$shop" report >>"$log" 2>&1 &

for service in stock orders; do
	until tenure service get "$service" --healthy >>"$log" 2>&1; do sleep 0.1; done
done
url="http://127.0.0.1:$gateway"
until curl --silent --fail "$url/health" >>"$log"; do sleep 0.1; done

if [ "${1:-}" != --check ]; then
	cat <<-END

		The shop is open. Try:
		  export TENURE_ENDPOINTS=$TENURE_ENDPOINTS
		  token=\$(curl -s -X POST $url/login/alice)
		  curl -X POST -H "Authorization: Bearer \$token" $url/buy/tea
		  tenure service ls
		  tenure config set shop prices.tea 2.5 --for 1m    # a special offer
		  tenure session ls alice --namespace shop
		  tenure cron ls
	END
	wait
fi

# expect TEXT COMMAND…: the output of the command must contain the text within a minute.
expect() {
	local text="$1" output=""
	shift
	for _ in $(seq 300); do
		output="$("$@" 2>&1 || true)"
		case "$output" in *"$text"*) echo "ok: $text" && return ;; esac
		sleep 0.2
	done
	echo "error: expected '$text' from: $*; it printed: $output" >&2
	exit 1
}

buy() { curl --silent --request POST --header "Authorization: Bearer $1" "$url/buy/$2"; }

expect "log in first" buy no-token tea
token="$(curl --silent --request POST "$url/login/alice")"
expect '"price":3.5' buy "$token" tea
expect '"user":"alice"' buy "$token" coffee
expect "coffee is sold out" buy "$token" coffee
expect "2 orders, total 7.50" tenure get shop/report
curl --silent --request POST --header "Authorization: Bearer $token" "$url/logout"
expect "log in first" buy "$token" tea
