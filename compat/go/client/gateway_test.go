package client

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"tenure-compat/harness"
)

// These tests compare the JSON of each method of the gateway. In base64, "a" is YQ==, "b" is Yg==, "1" is MQ== and "2" is Mg==.

func gateway(t *testing.T, flags ...string) *harness.Gateway {
	t.Helper()
	t.Parallel()
	return harness.NewGateway(t, harness.StartServer(t, flags...).Endpoint)
}

const (
	a1 = `{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"MQ=="}`
	a2 = `{"key":"YQ==","create_revision":"2","mod_revision":"3","version":"2","value":"Mg=="}`
)

func TestGatewayKV(t *testing.T) {
	g := gateway(t)
	g.OK("/v3/kv/range", `{"key":"YQ=="}`, `{@1}`)
	g.OK("/v3/kv/put", `{"key":"YQ==","value":"MQ=="}`, `{@2}`)
	g.OK("/v3beta/kv/put?ignored", `{"key":"YQ==","value":"Mg==","prevKv":true}`, `{@3,"prev_kv":`+a1+`}`)
	g.OK("/v3/kv/put", `{"key":"Yg=="}`, `{@4}`)
	g.OK("/v3/kv/range", `{"key":"AA==","range_end":"AA==","limit":1}`, `{@4,"kvs":[`+a2+`],"more":true,"count":"2"}`)
	g.OK("/v3/kv/range", `{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","sort_target":0}`,
		`{@4,"kvs":[{"key":"Yg==","create_revision":"4","mod_revision":"4","version":"1"},`+a2+`],"count":"2"}`)
	g.OK("/v3/kv/txn", `{"compare":[{"key":"YQ==","target":"MOD","result":"EQUAL","mod_revision":"3"}],
		"success":[{"request_range":{"key":"YQ=="}},{"requestDeleteRange":{"key":"Yg=="}}]}`,
		`{@5,"succeeded":true,"responses":[{"response_range":{"header":{"revision":"4"},"kvs":[`+a2+`],"count":"1"}},
		{"response_delete_range":{"header":{"revision":"5"},"deleted":"1"}}]}`)
	g.OK("/v3/kv/txn", `{"compare":[{"key":"YQ==","target":"CREATE","create_revision":0}],"failure":[{"requestPut":{"key":"Yg=="}}]}`,
		`{@6,"responses":[{"response_put":{"header":{"revision":"6"}}}]}`)
	g.OK("/v3/kv/deleterange", `{"key":"YQ==","prev_kv":true}`, `{@7,"deleted":"1","prev_kvs":[`+a2+`]}`)
	g.OK("/v3/kv/deleterange", `{"key":"YQ=="}`, `{@7}`)
	g.OK("/v3/kv/compaction", `{"revision":5,"physical":true}`, `{@7}`)
	g.Fails("/v3/kv/range", `{"key":"YQ==","revision":2}`, 400, 11, "etcdserver: mvcc: required revision has been compacted")
	g.Fails("/v3/kv/put", ``, 400, 3, "etcdserver: key is not provided")
	g.Fails("/v3/kv/put", `{"key":"YQ==","lease":9}`, 404, 5, "etcdserver: requested lease not found")
}

func TestGatewayLeases(t *testing.T) {
	g := gateway(t)
	const id = `"ID":"9223372036854775807"`
	g.OK("/v3/lease/grant", `{"TTL":600,"ID":9223372036854775807}`, `{@1,`+id+`,"TTL":"600"}`)
	g.Fails("/v3/lease/grant", `{"TTL":600,`+id+`}`, 400, 9, "etcdserver: lease already exists")
	g.OK("/v3/kv/put", `{"key":"YQ==","lease":9223372036854775807}`, `{@2}`)
	for _, prefix := range []string{"/v3/lease/", "/v3/kv/lease/"} {
		g.OK(prefix+"timetolive", `{`+id+`,"keys":true}`, `{@2,`+id+`,"TTL":"?","grantedTTL":"600","keys":["YQ=="]}`)
		g.OK(prefix+"timetolive", `{"ID":-9}`, `{@2,"ID":"-9","TTL":"-1"}`)
		g.OK(prefix+"leases", ``, `{@2,"leases":[{`+id+`}]}`)
		g.Fails(prefix+"revoke", `{"ID":9}`, 404, 5, "etcdserver: requested lease not found")
	}
	renewals := g.Stream("/v3/lease/keepalive", `{`+id+`}{"ID":9}`)
	renewals.Next(`{@2,` + id + `,"TTL":"600"}`)
	renewals.Next(`{@2,"ID":"9"}`)
	renewals.End()
	g.OK("/v3/lease/revoke", `{`+id+`}`, `{@3}`)
}

func TestGatewayWatch(t *testing.T) {
	g := gateway(t)
	watch := g.Stream("/v3/watch", `{"create_request":{"key":"YQ==","prev_kv":true}}`)
	watch.Next(`{@1,"created":true}`)
	g.OK("/v3/kv/put", `{"key":"YQ==","value":"MQ=="}`, `{@2}`)
	watch.Next(`{@2,"events":[{"kv":` + a1 + `}]}`)
	g.OK("/v3/kv/deleterange", `{"key":"YQ=="}`, `{@3,"deleted":"1"}`)
	watch.Next(`{@3,"events":[{"type":"DELETE","kv":{"key":"YQ==","mod_revision":"3"},"prev_kv":` + a1 + `}]}`)
	large := strings.Repeat("AAAA", 300_000)
	g.OK("/v3/kv/put", `{"key":"YQ==","value":"`+large+`"}`, `{@4}`)
	watch.Next(`{@4,"events":[{"kv":{"key":"YQ==","create_revision":"4","mod_revision":"4","version":"1","value":"` + large + `"}}]}`)

	two := g.Stream("/v3/watch", `{"create_request":{"key":"Yg==","watch_id":7,"filters":["NOPUT"]}} {"cancel_request":{"watch_id":7}}`)
	two.Next(`{@4,"watch_id":"7","created":true}`)
	two.Next(`{@4,"watch_id":"7","canceled":true}`)

	g.OK("/v3/kv/compaction", `{"revision":4}`, `{@4}`)
	late := g.Stream("/v3/watch", `{"create_request":{"key":"YQ==","start_revision":"2"}}`)
	late.Next(`{@4,"created":true}`)
	late.Next(`{"header":"?","canceled":true,"compact_revision":"4"}`)
}

func TestGatewayLocksAndElections(t *testing.T) {
	g := gateway(t)
	g.OK("/v3/lease/grant", `{"TTL":600,"ID":1}`, `{@1,"ID":"1","TTL":"600"}`)
	g.OK("/v3/lock/lock", `{"name":"YQ==","lease":1}`, `{@2,"key":"YS8x"}`)
	g.OK("/v3/lock/unlock", `{"key":"YS8x"}`, `{@3}`)
	g.Fails("/v3/election/leader", `{"name":"Yg=="}`, 500, 2, "election: no leader")
	const leader = `"leader":{"name":"Yg==","key":"Yi8x","rev":"4","lease":"1"}`
	g.OK("/v3/election/campaign", `{"name":"Yg==","lease":1,"value":"MQ=="}`, `{@4,`+leader+`}`)
	const first = `{@4,"kv":{"key":"Yi8x","create_revision":"4","mod_revision":"4","version":"1","value":"MQ==","lease":"1"}}`
	g.OK("/v3/election/leader", `{"name":"Yg=="}`, first)
	observed := g.Stream("/v3/election/observe", `{"name":"Yg=="}`)
	observed.Next(first)
	g.OK("/v3/election/proclaim", `{`+leader+`,"value":"Mg=="}`, `{@5}`)
	observed.Next(`{@5,"kv":{"key":"Yi8x","create_revision":"4","mod_revision":"5","version":"2","value":"Mg==","lease":"1"}}`)
	g.OK("/v3/election/resign", `{`+leader+`}`, `{@6}`)
}

func TestGatewayClusterAndMaintenance(t *testing.T) {
	harness.OneMember(t, "it changes the members")
	g := gateway(t)
	g.OK("/v3/cluster/member/list", ``, `{@0,"members":[{"ID":"$self","name":"?","peerURLs":["?"],"clientURLs":["`+g.Endpoint+`"]}]}`)
	g.OK("/v3/kv/put", `{"key":"YQ=="}`, `{@2}`)
	g.OK("/v3/maintenance/status", ``, `{@2,"version":"3.7.3","dbSize":"?","leader":"`+g.Stored["$self"]+`","raftIndex":"?","raftTerm":"?",
		"raftAppliedIndex":"?","dbSizeInUse":"?","storageVersion":"3.7.0","dbSizeQuota":"2147483648","downgradeInfo":{}}`)
	g.OK("/v3/maintenance/hash", ``, `{@2,"hash":"?"}`)
	g.OK("/v3/maintenance/hashkv", ``, `{@2,"hash":"?","compact_revision":"-1","hash_revision":"2"}`)
	g.OK("/v3/maintenance/defragment", ``, `{}`)
	g.OK("/v3/maintenance/transfer-leadership", `{"targetID":"$self"}`, `{}`)
	g.Fails("/v3/maintenance/downgrade", `{"action":"VALIDATE","version":"3.1"}`, 400, 3, "etcdserver: invalid downgrade target version")
	const alarm = `"memberID":"1","alarm":"NOSPACE"`
	g.OK("/v3/maintenance/alarm", `{"action":"ACTIVATE",`+alarm+`}`, `{@2,"alarms":[{`+alarm+`}]}`)
	g.OK("/v3/maintenance/alarm", `{"action":"DEACTIVATE",`+alarm+`}`, `{@2,"alarms":[{`+alarm+`}]}`)
	g.OK("/v3/maintenance/alarm", ``, `{@2}`)

	snapshot, bytes := g.Stream("/v3/maintenance/snapshot", ``), 0
	for chunk := snapshot.Chunk(); chunk != ""; chunk = snapshot.Chunk() {
		var message struct{ Result struct{ Blob []byte } }
		if err := json.Unmarshal([]byte(chunk), &message); err != nil {
			t.Fatal(err)
		}
		bytes += len(message.Result.Blob)
	}
	equal(t, "a snapshot has whole blocks and a hash", bytes%512, 32)

	// The ports stay bound until the test ends, so that the server reaches nobody else there.
	unused := func() string {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
		t.Cleanup(func() { listener.Close() })
		return `"peerURLs":["http://` + listener.Addr().String() + `"]`
	}
	first := unused()
	g.OK("/v3/cluster/member/add", `{`+first+`,"isLearner":true}`, `{@0,"member":{"ID":"$new",`+first+`,"isLearner":true},"members":["?","?"]}`)
	g.OK("/v3/cluster/member/update", `{"ID":$new,`+unused()+`}`, `{@0,"members":["?","?"]}`)
	g.Fails("/v3/cluster/member/promote", `{"ID":"$new"}`, 400, 9, "etcdserver: can only promote a learner member which is in sync with leader")
	g.OK("/v3/cluster/member/remove", `{"ID":"$new"}`, `{@0,"members":["?"]}`)
}

func TestGatewayAuth(t *testing.T) {
	g := gateway(t, "--bcrypt-cost=4")
	g.Fails("/v3/auth/authenticate", `{"name":"root","password":"root"}`, 400, 9, "etcdserver: authentication is not enabled")
	g.With("Authorization", "stale.1").OK("/v3/kv/range", `{"key":"YQ=="}`, `{@1}`)
	for _, name := range []string{"root", "ann"} {
		g.OK("/v3/auth/user/add", fmt.Sprintf(`{"name":%q,"password":"old"}`, name), `{@1}`)
		g.OK("/v3/auth/user/changepw", fmt.Sprintf(`{"name":%q,"password":%[1]q}`, name), `{@1}`)
		g.OK("/v3/auth/role/add", fmt.Sprintf(`{"name":%q}`, name), `{@1}`)
		g.OK("/v3/auth/user/grant", fmt.Sprintf(`{"user":%q,"role":%[1]q}`, name), `{@1}`)
	}
	const permission = `{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}`
	g.OK("/v3/auth/role/grant", `{"name":"ann","perm":`+permission+`}`, `{@1}`)
	g.OK("/v3/auth/role/get", `{"role":"ann"}`, `{@1,"perm":[`+permission+`]}`)
	g.OK("/v3/auth/role/list", ``, `{@1,"roles":["ann","root"]}`)
	g.OK("/v3/auth/user/get", `{"name":"ann"}`, `{@1,"roles":["ann"]}`)
	g.OK("/v3/auth/user/list", ``, `{@1,"users":["ann","root"]}`)
	g.OK("/v3/auth/enable", ``, `{@1}`)

	stale := g.With("Authorization", "stale.1")
	stale.OK("/v3/auth/authenticate", `{"name":"ann","password":"ann"}`, `{@1,"token":"$ann"}`)
	g.OK("/v3/auth/authenticate", `{"name":"root","password":"root"}`, `{@1,"token":"$root"}`)
	ann, root := g.With("Authorization", "$ann"), g.With("Authorization", "$root")
	for _, user := range []*harness.Gateway{ann, g.With("Authorization", "Bearer $ann"), g.With("Grpc-Metadata-Token", "$ann")} {
		user.OK("/v3/kv/range", `{"key":"YQ=="}`, `{@1}`)
		user.Fails("/v3/kv/range", `{"key":"Yg=="}`, 403, 7, denied)
	}
	g.Fails("/v3/kv/range", `{"key":"YQ=="}`, 400, 3, "etcdserver: user name is empty")
	g.Fails("/v3/cluster/member/list", ``, 400, 3, "etcdserver: user name is empty")
	stale.Fails("/v3/kv/range", `{"key":"YQ=="}`, 401, 16, invalid)
	g.With("Authorization", "Basic YW5uOmFubg==").Fails("/v3/kv/range", `{"key":"YQ=="}`, 401, 16, invalid)
	stale.Post("/v3/lease/keepalive", `{"ID":1}`, 401, g.StreamError(401, 16, invalid))
	ann.Post("/v3/maintenance/snapshot", ``, 403, g.StreamError(403, 7, denied))
	ann.Stream("/v3/watch", `{"create_request":{"key":"Yg=="}}`).Next(
		`{@1,"watch_id":"-1","created":true,"canceled":true,"cancel_reason":"rpc error: code = PermissionDenied desc = ` + denied + `"}`)

	root.OK("/v3/auth/status", ``, `{@1,"enabled":true,"authRevision":"?"}`)
	root.OK("/v3/auth/role/revoke", `{"role":"ann","key":"YQ==","range_end":"Yg=="}`, `{@1}`)
	root.OK("/v3/auth/user/revoke", `{"name":"ann","role":"ann"}`, `{@1}`)
	root.OK("/v3/auth/role/delete", `{"role":"ann"}`, `{@1}`)
	root.OK("/v3/auth/user/delete", `{"name":"ann"}`, `{@1}`)
	root.OK("/v3/auth/disable", ``, `{@1}`)
}

func TestGatewayCertificate(t *testing.T) {
	harness.OneMember(t, "all members would listen on the same port")
	ca := newAuthority(t)
	ca.pair("server", 2)
	endpoint := "https://" + harness.FreeAddress()
	withUsers(t, []permission{{readWrite, "a", ""}},
		"--listen-client-urls={client},"+endpoint, "--cert-file="+ca.path("server.pem"),
		"--key-file="+ca.path("server.key"), "--trusted-ca-file="+ca.path("ca.pem"), "--client-cert-auth")
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	want := harness.Pick(t, "gateway-certificate-names-user", [2]int{400, 400}, [2]int{200, 403})
	for _, http2 := range []bool{false, true} {
		g := harness.NewGateway(t, endpoint)
		settings := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{ca.pair("ann", 3)}}
		g.Client.Transport = &http.Transport{TLSClientConfig: settings, ForceAttemptHTTP2: http2}
		allowed, _ := g.Send(http.MethodPost, "/v3/kv/range", `{"key":"YQ=="}`)
		other, _ := g.Send(http.MethodPost, "/v3/kv/range", `{"key":"Yg=="}`)
		equal(t, "statuses", [2]int{allowed, other}, want)
	}
}

func TestGatewayInput(t *testing.T) {
	g := gateway(t)
	for index, ttl := range []string{`100`, `"100"`, `100.0`, `1e2`, `"1e2"`} {
		g.OK("/v3/lease/grant", fmt.Sprintf(`{"TTL":%s,"ID":%d,"ttl":5} text`, ttl, index+1), `{@1,"ID":"?","TTL":"100"}`)
	}
	g.OK("/v3/kv/put", `{"key":"+/8=","value":null}`, `{@2}`)
	for _, key := range []string{`+/8`, `-_8=`, `+\/8=`} {
		g.OK("/v3/kv/range", `{"key":"`+key+`","count_only":true,"sort_target":"mod"}`, `{@2,"count":"1"}`)
	}
	for path, bodies := range map[string][]string{
		"/v3/kv/put": {`{`, `[]`, `null`, `{"key":"YQ="}`, `{"key":"YQ==","key":"YQ=="}`, `{"key":"YQ==","prev_kv":"true"}`,
			`{"key":"YQ==","prev_kv":1}`, `{"key":"YQ==","lease":1.5}`, `{"key":"YQ==","lease":""}`, `{"key":"YQ==","lease":9223372036854775808}`},
		"/v3/kv/txn": {`{"success":{}}`, `{"success":[null]}`, `{"compare":[{"key":"YQ==","version":1,"lease":1}]}`, strings.Repeat("[", 100_000)},
	} {
		for _, body := range bodies {
			g.Fails(path, body, 400, 3, "?")
		}
	}
	value := func(bytes int) string {
		return `{"key":"YQ==","value":"` + base64.StdEncoding.EncodeToString(make([]byte, bytes)) + `"}`
	}
	g.OK("/v3/kv/put", value(1_500_000), `{@3}`)
	g.Fails("/v3/kv/put", value(1_600_000), 400, 3, "etcdserver: request is too large")
	g.Fails("/v3/kv/put", value(3_000_000), 429, 8, "?")
	status, _ := g.Send(http.MethodPost, "/v3/lease/keepalive", `{"ID":`)
	equal(t, "malformed JSON in a stream", status, harness.Pick(t, "gateway-refuses-bad-streams", 200, 400))
}

func TestGatewayHTTP(t *testing.T) {
	g := gateway(t)
	g.Fails("/v3/kv/nothing", ``, 404, 5, "Not Found")
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		status, _ := g.Send(method, "/v3/kv/range", ``)
		equal(t, method, status, 501)
	}
	status, _ := g.Send(http.MethodPost, "/v3alpha/kv/range", `{"key":"YQ=="}`)
	equal(t, "/v3alpha", status, 404)
	status, _ = g.Send(http.MethodOptions, "/", ``)
	equal(t, "HAProxy's health check", status, 200)
	g.OK("//v3/kv/range", `{"key":"YQ=="}`, `{@1}`)
	g.With("Content-Type", "text/plain").With("Accept-Encoding", "gzip").OK("/v3/kv/put", `{"key":"YQ=="}`, `{@2}`)
	g.With("Expect", "100-continue").OK("/v3/kv/put", `{"key":"YQ=="}`, `{@3}`)
	_, values := scrape(t, harness.Context(t), g.Endpoint)
	equal(t, "calls", values[`grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`], "2")

	g.OK("/v3/lock/lock", `{"name":"Yg=="}`, `{@4,"key":"?"}`)
	g.With("Grpc-Timeout", "200m").Fails("/v3/lock/lock", `{"name":"Yg=="}`, 504, 4, "?")

	status, _ = g.With("Origin", "https://other.example").Send(http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`)
	equal(t, "another website", status, harness.Pick(t, "gateway-refuses-websites", 200, 403))
	socket := g.With("Connection", "Upgrade").With("Upgrade", "websocket").With("Sec-WebSocket-Version", "13").
		With("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA==")
	request := must(http.NewRequest(http.MethodGet, g.Endpoint+"/v3/watch", nil))(t)
	request.Header = socket.Header
	response := must(http.DefaultClient.Do(request))(t)
	response.Body.Close()
	equal(t, "WebSocket", response.StatusCode, harness.Pick(t, "gateway-no-websocket", 101, 501))
}

func TestGatewayOfTenure(t *testing.T) {
	if harness.Kind() != "tenure" {
		t.Skip("etcd does not have these methods")
	}
	g := gateway(t)
	watch := g.Stream("/tenure/v1/leases/watch", ``)
	watch.Next(`{@1,"position":"?"}`)
	const lease = `{"id":"7","state":"ACTIVE","ttl_ms":"600000","remaining_ms":"?","holder":"ann","granted_at_unix_ms":"?"}`
	g.OK("/tenure/v1/leases/grant", `{"leases":[{"id":7,"ttlMs":600000,"holder":"ann"}]}`, `{@1,"results":[{"lease":`+lease+`}]}`)
	watch.Next(`{@1,"leases":[` + lease + `],"position":"?"}`)
	g.OK("/tenure/v1/leases/list", ``, `{@1,"leases":[`+lease+`]}`)
	g.OK("/tenure/v1/leases/grantreserved", `{"leases":[{"ttl_ms":1000,"reserved":true}]}`, `{@1,"results":[{"refusal":{"code":9,"message":"?","reason":"AUTH_NOT_ENABLED"}}]}`)
	renewals := g.Stream("/tenure/v1/leases/keepalive", `{"ids":[7,8]}`)
	renewals.Next(`{@1,"exceptions":[{"id":"8"}]}`)
	renewals.End()
	g.OK("/tenure/v1/leases/revoke", `{"ids":[7,8]}`, `{@1,"not_found":["8"]}`)
	g.OK("/v3/kv/put", `{"key":"YQ==","value":"MQ=="}`, `{@2}`)
	pages := g.Stream("/v3/kv/rangestream", `{"key":"YQ=="}`)
	pages.Next(`{"range_response":{@2,"kvs":[` + a1 + `],"count":"1"}}`)
	pages.End()
}
