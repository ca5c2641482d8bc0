# shellcheck shell=bash
# The routes of the agent. It must behave as the previous one does with `--like-consul`. plain_agent.sh has no such flag.
cluster # setup
spawn agent tenure agent --listen "127.0.0.1:$PORT9" --dns "127.0.0.1:$PORT10" --state-dir agent --node a --address 192.0.2.1 --ttl 2m --like-consul
await api GET /health # setup
api GET /health
api GET /livez
api GET /api/v1/agent
api GET /api/v1/openapi.yaml | grep '^  /' | grep -v '^  /api/v1/session[:/]'
api GET /api/v1/openapi.yaml | grep -c '^  /api/v1/session[:/]'
api GET /
api GET /ui/ >/dev/null
api GET /api/v1/missing # fails
api PUT /v1/agent/service/register '{"Name":"web","ID":"w1","Port":80,"Tags":["blue"],"Meta":{"zone":"a"},"Check":{"TTL":"1h"}}'
api PUT /v1/agent/service/register '{"Port":"x"}' # fails
api PUT /v1/agent/check/fail/service:w1
api PUT /v1/agent/check/warn/service:w1
api PUT /v1/agent/check/pass/service:w1
api PUT /v1/agent/check/update/service:w1 '{"Status":"warning","Output":"slow"}'
await answers slow /v1/health/service/web # setup
api GET /v1/agent/self
api GET /v1/agent/services
api GET /v1/agent/checks
api GET /v1/agent/service/w1
api GET /v1/status/leader
api GET /v1/catalog/services
api GET /v1/catalog/service/web
api GET /v1/catalog/datacenters
api GET /v1/health/service/web
api GET /v1/health/checks/web
api GET /v1/health/state/any
api GET /v1/agent/health/service/id/w1 # fails
api GET /v1/agent/health/service/name/web # fails
api GET /api/v1/services
api GET /api/v1/services/web
api PUT '/v1/agent/service/maintenance/w1?enable=true&reason=disk'
api DELETE /api/v1/services/web/w1@a/maintenance
api PUT /api/v1/services/web/w1@a/maintenance '{"reason":"disk"}'
api DELETE /api/v1/services/web/w1@a
api PUT /v1/agent/service/register '{"Name":"db"}'
api PUT /v1/agent/service/deregister/db
api PUT /api/v1/config/shop '{"workers":4,"log":{"level":"info"}}'
api PATCH /api/v1/config/shop '{"workers":8}'
api PUT /api/v1/config/shop '{}' --header 'If-None-Match: *' # fails
api POST /api/v1/config/shop/rollback '{"version":1}'
api PUT '/api/v1/config/shop/overrides?item=workers' '{"value":9,"for":"1h"}'
api GET /api/v1/config/shop/overrides
api DELETE '/api/v1/config/shop/overrides?item=workers'
api PUT /api/v1/config/shop/overrides/workers '{"value":9,"for":"1h"}'
api DELETE /api/v1/config/shop/overrides/workers
api GET /api/v1/config
api GET '/api/v1/config/shop?consistent=true'
api GET /api/v1/config/shop/history
api GET /api/v1/config/shop/history/overrides
api GET /api/v1/config/shop/expired
api GET '/v1/kv/config/shop/?recurse&consistent'
api GET '/v1/kv/config/shop/?keys&consistent'
api DELETE /api/v1/config/shop
tenure lease grant 1h --id 0xa1 --holder ann --on locks/a && tenure lease grant 1h --id 0xa2 --holder bob --on locks/a # setup
api GET /api/v1/summary # shape
api GET '/api/v1/leases?limit=1'
api GET /api/v1/leases/00000000000000a1
api GET /api/v1/locks
api GET '/api/v1/lock?name=locks/a'
api DELETE "/api/v1/lock?name=locks/a&token=$(tenure lock ls -o json | jq '.[0].token')" '{"reason":"hangs"}'
api GET '/api/v1/lock/history?name=locks/a'
api DELETE /api/v1/leases/00000000000000a2 '{"reason":"replaced"}'
api GET /api/v1/leases/00000000000000a2/explanation
api GET '/api/v1/explanation?key=missing'
api PUT '/api/v1/key?key=dir/a' 1
api GET '/api/v1/key?key=dir/a'
api GET '/api/v1/keys?prefix=dir&separator=/'
api GET '/api/v1/changes?prefix=dir' # shape
api DELETE '/api/v1/key?key=dir/a'
api GET /api/v1/cluster # shape
api GET /api/v1/clients # shape
api GET '/api/v1/search?q=web'
api GET /api/v1/removed-services
api GET '/api/v1/removed-instances?service=web'
api GET /api/v1/nodes
api GET /api/v1/caches
api GET /api/v1/consul-sessions
# Groups depend on the time between the steps.
api GET '/api/v1/events?ungrouped=true' # shape
api GET /api/v1/problems # shape
api PUT /api/v1/cluster/leader '{"member":"n1"}'
api GET /api/v1/cluster/backup '' --output backup
server snapshot status backup -o json # shape
api PUT '/v1/agent/maintenance?enable=false'
api GET /v1/agent/members
api GET /v1/status/peers
api GET /v1/catalog/nodes
api GET /v1/catalog/node/a
api GET /v1/catalog/node-services/a
api GET /v1/health/node/a
api PUT /v1/kv/app/color blue
api PUT /v1/txn '[{"KV":{"Verb":"get","Key":"app/color"}}]'
api DELETE /v1/kv/app/color
holder="$(api PUT /v1/session/create '{"TTL":"1h"}' | jq -r .ID)"
api PUT "/v1/session/renew/$holder"
api GET "/v1/session/info/$holder"
api GET /v1/session/list
api GET /v1/session/node/a
api PUT "/v1/session/destroy/$holder"
# The job and the check cause a varying number of writes, so they follow the steps that show revisions.
spawn job tenure cron run often --every '* * * * * *' --tz UTC --host ann -- sh -c 'exit 3' # setup
await prints 'exit code 3' cron ls often # setup
stop job # setup, any code
api GET /api/v1/jobs # shape
api GET /api/v1/jobs/often # shape
api GET /api/v1/jobs/often/timeline | jq 'map(select(tostring | contains("ann")))' # shape
api GET /metrics | grep '^# TYPE' | sort
api PUT /v1/agent/check/register '{"Name":"disk","TTL":"1h"}'
api PUT /v1/agent/check/deregister/disk
api POST /api/v1/namespaces/shop/sessions '{"user":"alice","idle":"1h"}'
api GET /api/v1/namespaces
api GET '/api/v1/namespaces/shop/sessions?user=alice'
api DELETE "/api/v1/namespaces/shop/sessions/$(tenure session ls alice --namespace shop -o name)"
api GET /api/v1/namespaces/shop/session '' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api PATCH /api/v1/namespaces/shop/session '{"data":{"cart":2}}' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api GET /api/v1/namespaces/shop/session/check '' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api GET /api/v1/namespaces/shop/session/check/cart '' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api POST /api/v1/namespaces/shop/session/rotate '' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api DELETE /api/v1/namespaces/shop/session '' --header "Authorization: Bearer $(tenure session create eve --namespace shop -o name)"
api DELETE '/api/v1/namespaces/shop/sessions?user=eve'
tenure session namespaces
api PUT /v1/catalog/register '{"Node":"cloud","Address":"127.0.0.9","Service":{"Service":"hosted"}}'
api GET '/v1/catalog/service/hosted?filter=Node==cloud'
api PUT /v1/catalog/deregister '{"Node":"cloud"}'
api PUT /v1/agent/force-leave/a
stop agent

# Another agent, because `leave` stops it.
spawn leaver tenure agent --listen "127.0.0.1:$PORT9" --dns off --state-dir leaver --node b # setup
await api GET /health # setup
api GET '/api/v1/sessions?user=nobody'
api DELETE '/api/v1/sessions?user=nobody'
api DELETE /api/v1/sessions/00000000000000000000000000000001 # fails
api POST /api/v1/sessions '{"user":"alice","data":{"cart":1},"idle":"1h"}'
api GET /api/v1/session/check # fails
api POST /api/v1/holds '{"lock":"leaders/a","value":"me","ttl":"2m"}' >hold.json # new
api GET '/api/v1/leader?name=leaders/a' # new
api GET "/api/v1/holds/$(jq -r .hold hold.json)" # new
api PUT "/api/v1/holds/$(jq -r .hold hold.json)" # new
api DELETE "/api/v1/holds/$(jq -r .hold hold.json)" # new
api PATCH /api/v1/pools/a '{"slots":1}' # new
api GET /api/v1/pools # new
api GET /api/v1/pools/a # new
api GET /api/v1/pools/a/holders # new
api POST /api/v1/holds '{"pool":"a","ttl":"2m"}' >worker.json # new
api GET "/api/v1/holds/$(jq -r .hold worker.json)/slots" # new
api POST "/api/v1/holds/$(jq -r .hold worker.json)/release" '{"drain":true}' # new
api PUT /v1/agent/reload
api PUT /v1/agent/leave
