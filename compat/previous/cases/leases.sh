# shellcheck shell=bash
# The other routes of the server: `tenure.v1`, health and metrics.
cluster # setup
gateway /tenure/v1/leases/grant '{"leases":[{"id":1,"ttl_ms":3600000,"holder":"ann","resource":"YQ=="},{"id":2,"ttl_ms":1}]}'
gateway /tenure/v1/leases/keepalive '{"ids":[1,9]}'
gateway /tenure/v1/leases/list '{"keys":true,"counts":true}'
gateway /tenure/v1/leases/listqueues '{}'
first 1 gateway /tenure/v1/leases/watch '{}'
gateway /tenure/v1/leases/revoke '{"ids":[1,9],"reason":"done"}'
gateway /tenure/v1/leases/list '{"ended":true}'
gateway /tenure/v1/caches/allow '{"prefix":"Yy8="}'
gateway /tenure/v1/caches/listprefixes '{}'
gateway /tenure/v1/upgrades/status '{}'
gateway /tenure/v1/upgrades/finish '{}'
gateway /tenure/v1/caches/confirm '{"id":9,"secret":"0123456789abcdef","revision":1}'
gateway /tenure/v1/clients/list '{"window_ms":1}' # shape
gateway /tenure/v1/clients/identify '{}'
gateway /tenure/v1/events/list '{"kinds":["job_failed"]}' # shape
gateway /tenure/v1/events/lastchange '{"key":"bm9uZQ=="}' # shape
gateway /tenure/v1/caches/disallow '{"prefix":"Yy8="}'
gateway /tenure/v1/leases/break '{"resource":"YQ==","lease":9,"token":1}'
gateway /tenure/v1/leases/reportexit '{"id":9,"release_token":"0123456789abcdef","machine":"a"}' # new
gateway /tenure/v1/leases/grantholderonly '{"leases":[{"id":9,"ttl_ms":3600000,"holder_only":true}]}'
gateway /tenure/v1/pools/set '{"pool":"a","slots":1}' # new
gateway /tenure/v1/pools/join '{"pool":"a","lease":9}' # new
gateway /tenure/v1/pools/release '{"pool":"a","lease":9}' # new
http "$PORT1" GET /health
http "$PORT1" GET '/livez?verbose'
http "$PORT1" GET '/readyz?verbose'
http "$PORT1" GET /version
http "$PORT1" GET /metrics | grep '^# TYPE' | sort
http "$PORT1" GET /v3/kv/range # fails
http "$PORT1" GET /missing # fails
tenure user add root:pw && tenure user add ann:pw && tenure auth enable # setup
login() { echo "Authorization: $(gateway /v3/auth/authenticate "{\"name\":\"$1\",\"password\":\"pw\"}" 2>/dev/null | jq -r .token)"; } # setup
gateway /tenure/v1/leases/grantreserved '{"leases":[{"id":3,"ttl_ms":3600000,"reserved":true}]}' --header "$(login root)"
gateway /tenure/v1/leases/keepalive '{"ids":[3]}' --header "$(login ann)"
