# shellcheck shell=bash
# The routes of the server for etcd's API. `YQ==` is "a", `Yg==` is "b", and `eg==` is "z".
# variants: v3 v3beta
cluster # setup
gateway "/$VARIANT/kv/put" '{"key":"YQ==","value":"YQ=="}'
gateway "/$VARIANT/kv/put" '{"key":"YQ==","value":"Yg==","prev_kv":true}'
gateway "/$VARIANT/kv/put" '{}' # fails
gateway "/$VARIANT/kv/put" '{' # fails
gateway "/$VARIANT/kv/range" '{"key":"YQ==","range_end":"eg=="}'
gateway "/$VARIANT/kv/rangestream" '{"key":"YQ==","range_end":"eg=="}'
gateway "/$VARIANT/kv/txn" '{"compare":[{"key":"YQ==","target":"VERSION","version":2}],"success":[{"request_range":{"key":"YQ=="}}]}'
first 2 gateway "/$VARIANT/watch" '{"create_request":{"key":"YQ==","start_revision":2}}'
gateway "/$VARIANT/kv/deleterange" '{"key":"YQ==","prev_kv":true}'
gateway "/$VARIANT/kv/compaction" '{"revision":3}'
gateway "/$VARIANT/lease/grant" '{"ID":1,"TTL":3600}'
gateway "/$VARIANT/lease/keepalive" '{"ID":1}'
gateway "/$VARIANT/lease/timetolive" '{"ID":1,"keys":true}' # shape
gateway "/$VARIANT/kv/lease/timetolive" '{"ID":9}'
gateway "/$VARIANT/lease/leases" '{}'
gateway "/$VARIANT/kv/lease/leases" '{}'
gateway "/$VARIANT/lock/lock" '{"name":"YQ==","lease":1}'
gateway "/$VARIANT/lock/unlock" '{"key":"YS8x"}'
gateway "/$VARIANT/election/campaign" '{"name":"Yg==","lease":1,"value":"YQ=="}' | tee campaign.json
gateway "/$VARIANT/election/proclaim" "$(jq '{leader, value: "Yg=="}' campaign.json)"
gateway "/$VARIANT/election/leader" '{"name":"Yg=="}'
first 1 gateway "/$VARIANT/election/observe" '{"name":"Yg=="}'
gateway "/$VARIANT/election/resign" "$(jq '{leader}' campaign.json)"
gateway "/$VARIANT/lease/revoke" '{"ID":1}'
gateway "/$VARIANT/kv/lease/revoke" '{"ID":1}' # fails
gateway "/$VARIANT/maintenance/alarm" '{}'
gateway "/$VARIANT/maintenance/status" '{}' # shape
gateway "/$VARIANT/maintenance/defragment" '{}'
gateway "/$VARIANT/maintenance/hash" '{}' # shape
gateway "/$VARIANT/maintenance/hashkv" '{}'
gateway "/$VARIANT/maintenance/snapshot" '{}' | jq --slurp '.[0].result | map_values(type)'
gateway "/$VARIANT/maintenance/downgrade" '{"action":"VALIDATE","version":"3.6"}' # any code
gateway "/$VARIANT/cluster/member/list" '{}' | tee members.json
gateway "/$VARIANT/maintenance/transfer-leadership" "$(jq '{targetID: .members[0].ID}' members.json)"
gateway "/$VARIANT/cluster/member/add" "{\"peerURLs\":[\"$HTTP:$PORT6\"],\"isLearner\":true}" | tee added.json # sorted
gateway "/$VARIANT/cluster/member/update" "$(jq "{ID: .member.ID, peerURLs: [\"$HTTP:$PORT7\"]}" added.json)" # sorted
gateway "/$VARIANT/cluster/member/promote" "$(jq '{ID: .member.ID}' added.json)" # fails
gateway "/$VARIANT/cluster/member/remove" "$(jq '{ID: .member.ID}' added.json)"
gateway "/$VARIANT/auth/user/add" '{"name":"root","password":"pw"}'
gateway "/$VARIANT/auth/user/add" '{"name":"ann","password":"pw"}'
gateway "/$VARIANT/auth/user/changepw" '{"name":"ann","password":"new"}'
gateway "/$VARIANT/auth/role/add" '{"name":"dev"}'
gateway "/$VARIANT/auth/role/grant" '{"name":"dev","perm":{"permType":"READWRITE","key":"YQ=="}}'
gateway "/$VARIANT/auth/role/get" '{"role":"dev"}'
gateway "/$VARIANT/auth/role/list" '{}'
gateway "/$VARIANT/auth/user/grant" '{"user":"ann","role":"dev"}'
gateway "/$VARIANT/auth/user/get" '{"name":"ann"}'
gateway "/$VARIANT/auth/user/list" '{}'
gateway "/$VARIANT/auth/user/revoke" '{"name":"ann","role":"dev"}'
gateway "/$VARIANT/auth/role/revoke" '{"role":"dev","key":"YQ=="}'
gateway "/$VARIANT/auth/role/delete" '{"role":"dev"}'
gateway "/$VARIANT/auth/user/delete" '{"name":"ann"}'
gateway "/$VARIANT/auth/status" '{}'
gateway "/$VARIANT/auth/user/grant" '{"user":"root","role":"root"}'
gateway "/$VARIANT/auth/enable" '{}'
gateway "/$VARIANT/kv/range" '{"key":"YQ=="}' # fails
gateway "/$VARIANT/auth/authenticate" '{"name":"root","password":"pw"}' | tee login.json
gateway "/$VARIANT/auth/disable" '{}' --header "Authorization: $(jq -r .token login.json)"
