package client

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"tenure-compat/harness"
	"tenure-compat/services"
)

// These tests are about users who log in with etcd's client. The scripts auth-*.script show what they get from each command.

const (
	denied  = "etcdserver: permission denied"
	invalid = "etcdserver: invalid auth token"
)

type permission struct {
	kind     clientv3.PermissionType
	key, end string
}

const (
	read      = clientv3.PermissionType(clientv3.PermRead)
	write     = clientv3.PermissionType(clientv3.PermWrite)
	readWrite = clientv3.PermissionType(clientv3.PermReadWrite)
)

// withUsers starts a server with the user root and the user ann, who has these permissions. Their passwords are their names. It returns a
// client of root.
func withUsers(t *testing.T, ann []permission, flags ...string) (*harness.Server, *clientv3.Client, context.Context) {
	t.Helper()
	server, client, ctx := own(t, append(flags, "--bcrypt-cost=4")...)
	for _, name := range []string{"root", "ann"} {
		must(client.UserAdd(ctx, name, name))(t)
		must(client.RoleAdd(ctx, name))(t)
		must(client.UserGrantRole(ctx, name, name))(t)
	}
	for _, p := range ann {
		must(client.RoleGrantPermission(ctx, "ann", p.key, p.end, p.kind))(t)
	}
	must(client.AuthEnable(ctx))(t)
	return server, as(t, server, "root"), ctx
}

// as returns a client of a user whose password is its name.
func as(t *testing.T, server *harness.Server, user string) *clientv3.Client {
	t.Helper()
	client, err := logIn(server, user, user)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func logIn(server *harness.Server, user, password string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:   []string{server.Endpoint},
		DialTimeout: harness.WaitTimeout,
		Username:    user,
		Password:    password,
		Logger:      zap.NewNop(),
	})
}

// tokenOf logs in without etcd's client, which would log in again by itself.
func tokenOf(t *testing.T, ctx context.Context, client raw, user string) context.Context {
	t.Helper()
	answer := must(client.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: user}))(t)
	return metadata.AppendToOutgoingContext(ctx, "token", answer.Token)
}

func TestAuthLogin(t *testing.T) {
	server, client, ctx := own(t, "--bcrypt-cost=4")
	must(client.UserAdd(ctx, "root", "root"))(t)
	must(client.UserGrantRole(ctx, "root", "root"))(t)
	must(client.UserAddWithOptions(ctx, "cert", "", &clientv3.UserAddOptions{NoPassword: true}))(t)
	early := as(t, server, "root")
	must(early.Put(ctx, "k", "before"))(t)
	_, err := client.Authenticate(ctx, "root", "root")
	if !errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		t.Errorf("a login that nobody needs: %v", err)
	}
	must(client.AuthEnable(ctx))(t)

	_, err = client.Get(ctx, "k")
	if !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("a client without a login: %v", err)
	}
	equal(t, "it logs in when it has to", must(early.Get(ctx, "k"))(t).Count, 1)
	equal(t, "a new client", must(as(t, server, "root").Get(ctx, "k"))(t).Count, 1)
	for _, wrong := range [][2]string{{"root", "wrong"}, {"nobody", "root"}} {
		if _, err := logIn(server, wrong[0], wrong[1]); !errors.Is(err, rpctypes.ErrAuthFailed) {
			t.Errorf("%v: %v", wrong, err)
		}
	}
	plain := rawClient(t, server.Endpoint)
	_, err = plain.Authenticate(ctx, &pb.AuthenticateRequest{Name: "cert", Password: "x"})
	type failure struct {
		code codes.Code
		text string
	}
	expected := harness.Pick(t, "login-without-password",
		failure{codes.Unknown, "auth: authentication failed, password was given for no password user"},
		failure{codes.InvalidArgument, "etcdserver: authentication failed, invalid user ID or password"})
	refused(t, "a user without password", err, expected.code, expected.text)
	must(as(t, server, "root").UserChangePassword(ctx, "cert", "new"))(t)
	_, err = plain.Authenticate(ctx, &pb.AuthenticateRequest{Name: "cert", Password: "new"})
	equal(t, "a user without password can get one", err == nil, harness.Pick(t, "password-for-all", false, true))
	must(as(t, server, "root").AuthDisable(ctx))(t)
	equal(t, "nobody must log in", must(client.Get(ctx, "k"))(t).Count, 1)
	equal(t, "but may", must(early.Get(ctx, "k"))(t).Count, 1)
}

// TestAuthEnableWhileWatching checks that a client that has a login keeps its watch when authentication is enabled.
func TestAuthEnableWhileWatching(t *testing.T) {
	server, client, ctx := own(t, "--bcrypt-cost=4")
	must(client.UserAdd(ctx, "root", "root"))(t)
	must(client.UserGrantRole(ctx, "root", "root"))(t)
	early := as(t, server, "root")
	events := early.Watch(ctx, "k", clientv3.WithCreatedNotify())
	equal(t, "created", (<-events).Created, true)
	must(early.Put(ctx, "k", "before"))(t)
	equal(t, "event", string((<-events).Events[0].Kv.Value), "before")
	must(client.AuthEnable(ctx))(t)
	must(as(t, server, "root").Put(ctx, "k", "after"))(t)
	response := <-events
	if response.Err() != nil || len(response.Events) != 1 || string(response.Events[0].Kv.Value) != "after" {
		t.Errorf("after authentication was enabled: %v, %v", response.Err(), response.Events)
	}
}

// TestAuthToken sends tokens in the ways that etcd accepts.
func TestAuthToken(t *testing.T) {
	server, _, ctx := withUsers(t, nil)
	client := rawClient(t, server.Endpoint)
	answer := must(client.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "root"}))(t)
	get := func(pairs ...string) error {
		_, err := client.Range(metadata.AppendToOutgoingContext(ctx, pairs...), &pb.RangeRequest{Key: []byte("k")})
		return err
	}
	for _, pair := range [][]string{
		{"token", answer.Token}, {"token", "Bearer " + answer.Token},
		{"authorization", answer.Token}, {"authorization", "Bearer " + answer.Token},
	} {
		if err := get(pair...); err != nil {
			t.Errorf("%v: %v", pair, err)
		}
	}
	refused(t, "no token", get(), codes.InvalidArgument, "etcdserver: user name is empty")
	for _, token := range []string{"x", "x.1", answer.Token + "x"} {
		refused(t, "token "+token, get("token", token), codes.Unauthenticated, invalid)
	}
	wrong := metadata.AppendToOutgoingContext(ctx, "token", "wrong")
	_, err := client.MemberList(wrong, &pb.MemberListRequest{})
	refused(t, "member list", err, codes.Unauthenticated, invalid)
	_, err = client.Status(wrong, &pb.StatusRequest{})
	refused(t, "status", err, codes.Unauthenticated, invalid)
	_, err = client.LeaseGrant(wrong, &pb.LeaseGrantRequest{TTL: 60})
	refused(t, "grant", err, codes.Unauthenticated, invalid)
	_, err = client.LeaseLeases(wrong, &pb.LeaseLeasesRequest{})
	refused(t, "lease list", err, codes.Unauthenticated, invalid)
	_, err = client.UserList(wrong, &pb.AuthUserListRequest{})
	refused(t, "user list", err, codes.Unauthenticated, invalid)
	_, err = client.AuthStatus(wrong, &pb.AuthStatusRequest{})
	refused(t, "auth status", err, codes.Unauthenticated, invalid)
	// etcd's client sends its old token when it logs in again.
	must(client.Authenticate(wrong, &pb.AuthenticateRequest{Name: "root", Password: "root"}))(t)

	renewals := must(client.LeaseKeepAlive(wrong))(t)
	renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1})
	_, err = renewals.Recv()
	refused(t, "renewal", err, codes.Unauthenticated, invalid)
	watches := must(client.Watch(wrong))(t)
	watches.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
	watch, err := watches.Recv()
	if harness.Pick(t, "watch-with-invalid-token", "canceled", "refused") == "refused" {
		refused(t, "watch", err, codes.Unauthenticated, invalid)
	} else {
		equal(t, "watch", must(watch, err)(t).CancelReason, "rpc error: code = Unauthenticated desc = "+invalid)
	}
}

// TestAuthTokenExpires checks that a client does not notice when its token expires.
func TestAuthTokenExpires(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", "b"}}, "--auth-token-ttl=1")
	ann, plain := as(t, server, "ann"), rawClient(t, server.Endpoint)
	watch := ann.Watch(ctx, "a", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	receive(t, "created", watch)
	lease := must(ann.Grant(ctx, 6))(t).ID
	must(ann.Put(ctx, "a/leased", "", clientv3.WithLease(lease)))(t)
	renewals := must(ann.KeepAlive(ctx, lease))(t)
	receive(t, "renewal", renewals)

	// Each use renews a token. So wait longer and longer before the next use.
	token := tokenOf(t, ctx, plain, "ann")
	for pause := 1500 * time.Millisecond; ; pause += time.Second {
		time.Sleep(pause)
		_, err := plain.Range(token, &pb.RangeRequest{Key: []byte("a")})
		if err != nil {
			refused(t, "an expired token", err, codes.Unauthenticated, invalid)
			break
		}
		if pause > harness.WaitTimeout {
			t.Fatal("the token does not expire")
		}
	}
	must(ann.Put(ctx, "a", "1"))(t)
	must(root.Put(ctx, "a", "2"))(t)
	equal(t, "events", story(events(t, watch, 3)), "C a/leased=@2 C a=1@3 P a=2@4 ")
	for range 3 {
		receive(t, "renewal", renewals)
	}
	equal(t, "the lease lives", must(ann.Get(ctx, "a/leased"))(t).Count, 1)
	must(ann.KeepAliveOnce(ctx, lease))(t)
	// The client uses the stream that it opened with the old token.
	late := receive(t, "a new watch", ann.Watch(ctx, "a", clientv3.WithRev(4)))
	equal(t, "a new watch is canceled", late.Canceled, harness.Pick(t, "watch-stream-outlives-token", true, false))
}

func TestAuthNewPassword(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", ""}})
	ann, plain := as(t, server, "ann"), rawClient(t, server.Endpoint)
	token := tokenOf(t, ctx, plain, "ann")
	must(ann.Put(ctx, "a", "1"))(t)
	must(root.UserChangePassword(ctx, "ann", "ann"))(t)
	_, err := plain.Range(token, &pb.RangeRequest{Key: []byte("a")})
	refused(t, "the old token", err, codes.Unauthenticated, invalid)
	must(ann.Put(ctx, "a", "she logs in again"))(t)
	must(root.UserChangePassword(ctx, "ann", "new"))(t)
	if _, err := ann.Get(ctx, "a"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("with the old password: %v", err)
	}
	must(root.UserChangePassword(ctx, "ann", "ann"))(t)
	must(ann.Get(ctx, "a"))(t)
	must(root.UserDelete(ctx, "ann"))(t)
	if _, err := ann.Get(ctx, "a"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("deleted: %v", err)
	}
}

// TestAuthTokenAfterRestart restarts the server. Tokens are still valid.
func TestAuthTokenAfterRestart(t *testing.T) {
	server, _, ctx := withUsers(t, []permission{{readWrite, "a", ""}})
	ann := as(t, server, "ann")
	answer := must(rawClient(t, server.Endpoint).Authenticate(ctx, &pb.AuthenticateRequest{Name: "ann", Password: "ann"}))(t)
	// With only a token, a client cannot log in again.
	token := must(clientv3.New(clientv3.Config{Endpoints: []string{server.Endpoint}, Token: answer.Token, Logger: zap.NewNop()}))(t)
	defer token.Close()
	must(ann.Put(ctx, "a", "1"))(t)
	server.Restart(t)
	equal(t, "with a password", must(ann.Get(ctx, "a"))(t).Count, 1)
	equal(t, "with a token", must(token.Get(ctx, "a"))(t).Count, 1)
}

// TestAuthWatch changes users and roles during a watch, and restarts the server.
func TestAuthWatch(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{read, "a", "b"}})
	ann := as(t, server, "ann")
	watch := ann.Watch(ctx, "a", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	receive(t, "created", watch)
	must(root.Put(ctx, "a", "1"))(t)
	equal(t, "event", story(events(t, watch, 1)), "C a=1@2 ")
	must(root.RoleGrantPermission(ctx, "ann", "other", "", read))(t)
	must(root.UserAdd(ctx, "bob", "bob"))(t)
	must(root.Put(ctx, "a", "2"))(t)
	equal(t, "event after a change of roles", story(events(t, watch, 1)), "P a=2@3 ")
	server.Restart(t)
	must(root.Put(ctx, "a", "3"))(t)
	equal(t, "event after a restart", story(events(t, watch, 1)), "P a=3@4 ")

	for what, refused := range map[string]clientv3.WatchChan{
		"more than the permission": ann.Watch(ctx, "a", clientv3.WithFromKey()),
		"a forbidden key":          ann.Watch(ctx, "c"),
	} {
		response := receive(t, what, refused)
		equal(t, what+": canceled", response.Canceled, true)
		equal(t, what+": error", fmt.Sprint(response.Err()), "rpc error: code = PermissionDenied desc = "+denied)
	}

	must(root.UserRevokeRole(ctx, "ann", "ann"))(t)
	must(root.Put(ctx, "a", "4"))(t)
	response := receive(t, "after she lost the permission", watch)
	equal(t, "canceled", response.Canceled, harness.Pick(t, "watch-ends-with-permission", false, true))
	if response.Canceled {
		equal(t, "error", fmt.Sprint(response.Err()), "rpc error: code = PermissionDenied desc = "+denied)
	}
}

// TestAuthKeepAlive changes users and roles while a lease is renewed, and restarts the server.
func TestAuthKeepAlive(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", ""}})
	ann := as(t, server, "ann")
	lease := must(ann.Grant(ctx, 6))(t).ID
	must(ann.Put(ctx, "a", "1", clientv3.WithLease(lease)))(t)
	renewals := must(ann.KeepAlive(ctx, lease))(t)
	goesOn := func(what string) {
		t.Helper()
		for len(renewals) > 0 {
			<-renewals
		}
		equal(t, what, receive(t, what, renewals).TTL, 6)
	}
	goesOn("first renewal")
	must(root.RoleGrantPermission(ctx, "ann", "other", "", read))(t)
	goesOn("after a change of roles")
	must(root.UserChangePassword(ctx, "ann", "ann"))(t)
	goesOn("after a change of the password")
	server.Restart(t)
	goesOn("after a restart")
	equal(t, "the key is there", must(ann.Get(ctx, "a"))(t).Count, 1)
	// Now the lease has a key that she may not write.
	must(root.Put(ctx, "c", "", clientv3.WithLease(lease)))(t)
	closed(t, "renewals", renewals)
}

// TestAuthKeepAliveOfManyLeases renews several leases on one stream. One of them has a key of somebody else.
func TestAuthKeepAliveOfManyLeases(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", ""}})
	client := rawClient(t, server.Endpoint)
	hers, others := must(root.Grant(ctx, 60))(t).ID, must(root.Grant(ctx, 60))(t).ID
	must(root.Put(ctx, "c", "", clientv3.WithLease(others)))(t)
	stream := must(client.LeaseKeepAlive(tokenOf(t, ctx, client, "ann")))(t)
	for _, id := range []clientv3.LeaseID{hers, others, hers} {
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
			break
		}
	}
	stream.CloseSend()
	got := ""
	for {
		answer, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			got += err.Error()
			break
		}
		got += fmt.Sprint(answer.TTL, " ")
	}
	equal(t, "answers", got, harness.Pick(t, "keep-alive-of-others-lease",
		"60 rpc error: code = PermissionDenied desc = "+denied, "60 0 60 "))
}

// TestAuthRanges checks which ranges a permission covers.
func TestAuthRanges(t *testing.T) {
	server, _, ctx := withUsers(t, []permission{
		{read, "key", ""},
		{readWrite, "prefix/", "prefix0"},
		{read, "m1", "m3"}, {readWrite, "m3", "m5"}, {write, "m4", "m7"}, // adjacent and overlapping
		{write, "w", ""},
		{readWrite, "x", "\x00"},
	})
	ann := as(t, server, "ann")
	for _, test := range []struct {
		key, end    string
		read, write bool
	}{
		{"key", "", true, false},
		{"key", "key\x00", true, false},
		{"key", "key\x00\x00", false, false},
		{"key", "\x00", false, false},
		{"ke", "", false, false},
		{"key1", "", false, false},
		{"prefix/", "", true, true},
		{"prefix/a", "", true, true},
		{"prefix/", "prefix0", true, true},
		{"prefix/a", "prefix/b", true, true},
		{"prefix/", "prefix1", false, false},
		{"prefix", "prefix0", false, false},
		{"prefix0", "", false, false},
		{"prefix/", "\x00", false, false},
		{"m1", "m5", true, false},
		{"m3", "m7", false, true},
		{"m1", "m6", false, false},
		{"m5", "", false, true},
		{"w", "", false, true},
		{"w", "w\x00", false, true},
		{"x", "", true, true},
		{"x", "\x00", true, true},
		{"y", "z", true, true},
		{"z", "\x00", true, true},
		{"w", "\x00", false, false},
		{"\x00", "\x00", false, false},
	} {
		allowed := func(what string, err error, want bool) {
			if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Errorf("%s of %q to %q: %v", what, test.key, test.end, err)
			} else if (err == nil) != want {
				t.Errorf("%s of %q to %q: allowed is %v", what, test.key, test.end, err == nil)
			}
		}
		_, err := ann.Get(ctx, test.key, clientv3.WithRange(test.end))
		allowed("get", err, test.read)
		_, err = ann.Get(ctx, test.key, clientv3.WithRange(test.end), clientv3.WithSerializable(), clientv3.WithCountOnly())
		allowed("serializable count", err, test.read)
		_, err = ann.Delete(ctx, test.key, clientv3.WithRange(test.end))
		allowed("delete", err, test.write)
		_, err = ann.Delete(ctx, test.key, clientv3.WithRange(test.end), clientv3.WithPrevKV())
		allowed("delete with the old values", err, test.read && test.write)
		if test.end == "" && test.key != "" {
			_, err = ann.Put(ctx, test.key, "")
			allowed("put", err, test.write)
			_, err = ann.Put(ctx, test.key, "", clientv3.WithPrevKV())
			allowed("put with the old value", err, test.read && test.write)
		}
	}
}

// TestAuthTxn checks that a transaction needs the permissions for all of its parts, also for those that are not executed.
func TestAuthTxn(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", ""}, {read, "r", ""}, {write, "w", ""}})
	ann := as(t, server, "ann")
	others := must(root.Grant(ctx, 60))(t).ID
	must(root.Put(ctx, "c", "", clientv3.WithLease(others)))(t)
	must(root.Put(ctx, "w", "old"))(t)
	isThere := func(key string) []clientv3.Cmp {
		return []clientv3.Cmp{clientv3.Compare(clientv3.Version(key), ">", 0)}
	}
	ops := func(ops ...clientv3.Op) []clientv3.Op { return ops }
	for _, test := range []struct {
		what    string
		op      clientv3.Op
		allowed bool
	}{
		{"compare", clientv3.OpTxn(isThere("r"), nil, nil), true},
		{"compare without read permission", clientv3.OpTxn(isThere("w"), nil, nil), false},
		{"compare a range", clientv3.OpTxn([]clientv3.Cmp{isThere("a")[0].WithRange("b")}, nil, nil), false},
		{"get", clientv3.OpGet("r"), true},
		{"get without permission", clientv3.OpGet("w"), false},
		{"put", clientv3.OpPut("w", "1"), true},
		{"put without permission", clientv3.OpPut("r", "1"), false},
		{"put that returns a secret", clientv3.OpPut("w", "1", clientv3.WithPrevKV()), false},
		{"put that keeps the value", clientv3.OpPut("w", "", clientv3.WithIgnoreValue()), true},
		{"put on a lease of somebody else", clientv3.OpPut("a", "1", clientv3.WithLease(others)), false},
		{"delete", clientv3.OpDelete("w"), true},
		{"delete without permission", clientv3.OpDelete("r"), false},
		{"delete that returns a secret", clientv3.OpDelete("w", clientv3.WithPrevKV()), false},
		{"delete a range", clientv3.OpDelete("a", clientv3.WithPrefix()), false},
	} {
		must(root.Put(ctx, "w", "old"))(t)
		nested := clientv3.OpTxn(nil, ops(clientv3.OpTxn(isThere("a"), nil, ops(test.op))), nil)
		for where, do := range map[string]func() error{
			"success": func() error { _, err := ann.Txn(ctx).Then(test.op).Commit(); return err },
			"failure": func() error { _, err := ann.Txn(ctx).If(isThere("a")...).Else(test.op).Commit(); return err },
			"nested":  func() error { _, err := ann.Txn(ctx).Then(nested).Commit(); return err },
			"not executed": func() error {
				_, err := ann.Txn(ctx).If(isThere("a")...).Then(clientv3.OpGet("a"), test.op).Commit()
				return err
			},
		} {
			must(root.Put(ctx, "w", "old"))(t)
			err := do()
			if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) || (err == nil) != test.allowed {
				t.Errorf("%s (%s): %v", test.what, where, err)
			}
		}
	}
}

// TestAuthLeases checks what a user may do with the leases of others.
func TestAuthLeases(t *testing.T) {
	server, root, ctx := withUsers(t, []permission{{readWrite, "a", "b"}, {read, "r", ""}})
	ann := as(t, server, "ann")
	empty, secret, mixed := must(root.Grant(ctx, 60))(t).ID, must(root.Grant(ctx, 60))(t).ID, must(root.Grant(ctx, 60))(t).ID
	must(root.Put(ctx, "c", "", clientv3.WithLease(secret)))(t)
	must(root.Put(ctx, "a/mixed", "", clientv3.WithLease(mixed)))(t)
	must(root.Put(ctx, "c/mixed", "", clientv3.WithLease(mixed)))(t)

	must(ann.Put(ctx, "a/1", "", clientv3.WithLease(empty)))(t)
	_, err := ann.Put(ctx, "a/1", "", clientv3.WithLease(secret))
	refusedBy(t, "attaching a key", err)
	_, err = ann.Put(ctx, "a/1", "", clientv3.WithLease(mixed))
	refusedBy(t, "attaching a key to a lease with another one of hers", err)
	must(ann.Put(ctx, "a/mixed", "new", clientv3.WithIgnoreLease()))(t)
	must(ann.Put(ctx, "a/mixed", "detached"))(t)
	for _, id := range []clientv3.LeaseID{secret, mixed} {
		_, err = ann.Revoke(ctx, id)
		refusedBy(t, "revoke", err)
		_, err = ann.KeepAliveOnce(ctx, id)
		refusedBy(t, "renewal", err)
		_, err = ann.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		refusedBy(t, "time to live with keys", err)
		equal(t, "granted", must(ann.TimeToLive(ctx, id))(t).GrantedTTL, 60)
	}
	must(ann.KeepAliveOnce(ctx, empty))(t)
	must(ann.Revoke(ctx, empty))(t)
	equal(t, "her key", must(ann.Get(ctx, "a/1"))(t).Count, 0)
	_, err = ann.Put(ctx, "a/1", "", clientv3.WithLease(12345))
	if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("a lease that does not exist: %v", err)
	}
}

func refusedBy(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("%s: %v", what, err)
	}
}

// TestAuthInvalid sends requests that etcd's client does not send.
func TestAuthInvalid(t *testing.T) {
	server, _, ctx := own(t)
	client := rawClient(t, server.Endpoint)
	must(client.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "dev"}))(t)
	grant := func(perm *authpb.Permission) error {
		_, err := client.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "dev", Perm: perm})
		return err
	}
	refused(t, "no permission", grant(nil), codes.InvalidArgument, "etcdserver: permission not given")
	refused(t, "no key", grant(&authpb.Permission{}), codes.InvalidArgument, "etcdserver: invalid auth management")
	refused(t, "no key with an end", grant(&authpb.Permission{RangeEnd: []byte("b")}), codes.InvalidArgument,
		"etcdserver: invalid auth management")
	_, err := client.UserAdd(ctx, &pb.AuthUserAddRequest{Password: "secret"})
	refused(t, "no name", err, codes.InvalidArgument, "etcdserver: user name is empty")
	_, err = client.RoleAdd(ctx, &pb.AuthRoleAddRequest{})
	refused(t, "no role", err, codes.InvalidArgument, "etcdserver: role name is empty")
	must(client.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "empty password"}))(t)
}

// TestAuthCertificate logs in with the common name of a client certificate.
func TestAuthCertificate(t *testing.T) {
	harness.OneMember(t, "all members would listen on the same port")
	ca := newAuthority(t)
	ca.pair("server", 2)
	address := harness.FreeAddress()
	_, root, ctx := withUsers(t, []permission{{readWrite, "a", ""}},
		"--listen-client-urls={client},https://"+address, "--cert-file="+ca.path("server.pem"),
		"--key-file="+ca.path("server.key"), "--trusted-ca-file="+ca.path("ca.pem"), "--client-cert-auth")
	must(root.UserAddWithOptions(ctx, "cert", "", &clientv3.UserAddOptions{NoPassword: true}))(t)
	must(root.UserGrantRole(ctx, "cert", "ann"))(t)
	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	serial := int64(3)
	connect := func(name, user string) *clientv3.Client {
		serial++
		client := must(clientv3.New(clientv3.Config{
			Endpoints:   []string{"https://" + address},
			DialTimeout: harness.WaitTimeout,
			TLS:         &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{ca.pair(name, serial)}},
			Username:    user,
			Password:    user,
			Logger:      zap.NewNop(),
		}))(t)
		t.Cleanup(func() { client.Close() })
		return client
	}

	cert := connect("cert", "")
	watch := cert.Watch(ctx, "a", clientv3.WithCreatedNotify())
	receive(t, "created", watch)
	lease := must(cert.Grant(ctx, 60))(t).ID
	must(cert.Put(ctx, "a", "1", clientv3.WithLease(lease)))(t)
	equal(t, "event", story(events(t, watch, 1)), "C a=1@2 ")
	must(cert.KeepAliveOnce(ctx, lease))(t)
	_, err := cert.Get(ctx, "b")
	refusedBy(t, "another key", err)
	_, err = cert.UserList(ctx)
	refusedBy(t, "user list", err)
	equal(t, "roles", fmt.Sprint(must(cert.UserGet(ctx, "cert"))(t).Roles), "[ann]")
	must(root.UserRevokeRole(ctx, "cert", "ann"))(t)
	_, err = cert.Get(ctx, "a")
	refusedBy(t, "without the role", err)

	must(connect("cert", "root").Get(ctx, "b"))(t) // a password takes precedence
	stranger := connect("stranger", "")
	_, err = stranger.Get(ctx, "a")
	refusedBy(t, "nobody has this name", err)
	_, err = stranger.Grant(ctx, 60)
	if harness.Pick(t, "certificate-without-user", "accepted", "refused") == "refused" {
		refusedBy(t, "grant by nobody", err)
	} else if err != nil {
		t.Error(err)
	}
	must(connect("root", "").UserList(ctx))(t)
}

// TestAuthServices uses the services for locks and elections as a user.
func TestAuthServices(t *testing.T) {
	server, _, ctx := withUsers(t, []permission{{readWrite, "a/", "a0"}})
	ann := as(t, server, "ann")
	locks, elections := services.NewLockClient(ann.ActiveConnection()), services.NewElectionClient(ann.ActiveConnection())
	lease := int64(must(ann.Grant(ctx, 60))(t).ID)
	lock := must(locks.Lock(ctx, &services.LockRequest{Name: []byte("a/lock"), Lease: lease}))(t)
	equal(t, "lock", string(lock.Key), fmt.Sprintf("a/lock/%x", lease))
	must(locks.Unlock(ctx, &services.UnlockRequest{Key: lock.Key}))(t)
	leader := must(elections.Campaign(ctx, &services.CampaignRequest{Name: []byte("a/leader"), Lease: lease, Value: []byte("ann")}))(t).Leader
	equal(t, "leader", string(must(elections.Leader(ctx, &services.LeaderRequest{Name: []byte("a/leader")}))(t).Kv.Value), "ann")
	must(elections.Resign(ctx, &services.ResignRequest{Leader: leader}))(t)

	_, err := locks.Lock(ctx, &services.LockRequest{Name: []byte("b"), Lease: lease})
	refused(t, "lock", err, codes.Unknown, denied)
	_, err = locks.Unlock(ctx, &services.UnlockRequest{Key: []byte("b")})
	refused(t, "unlock", err, codes.Unknown, denied)
	_, err = elections.Campaign(ctx, &services.CampaignRequest{Name: []byte("b"), Lease: lease})
	refused(t, "campaign", err, codes.Unknown, denied)
	_, err = elections.Leader(ctx, &services.LeaderRequest{Name: []byte("b")})
	refused(t, "leader", err, codes.Unknown, denied)
	_, err = services.NewLockClient(harness.Conn(t, server.Endpoint)).Lock(ctx, &services.LockRequest{Name: []byte("a"), Lease: lease})
	code := harness.Pick(t, "services-have-login-errors", codes.Unknown, codes.InvalidArgument)
	refused(t, "without a login", err, code, "etcdserver: user name is empty")
	wrong := metadata.AppendToOutgoingContext(ctx, "token", "wrong")
	_, err = services.NewLockClient(harness.Conn(t, server.Endpoint)).Lock(wrong, &services.LockRequest{Name: []byte("a"), Lease: lease})
	code = harness.Pick(t, "services-have-login-errors", codes.Unknown, codes.Unauthenticated)
	refused(t, "with an invalid token", err, code, invalid)
}

// TestAuthJetcd runs the program in compat/java as a user.
func TestAuthJetcd(t *testing.T) {
	server, _, ctx := withUsers(t, []permission{{readWrite, "a/", "a0"}})
	program := exec.CommandContext(ctx, "java", "-cp", os.Getenv("COMPAT_JAVA"), "tenure.Compat", server.Endpoint, "a/", "ann")
	output, err := program.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(output), "ok\n") {
		t.Errorf("%v\n%s", err, output)
	}
}

// TestAuthProgram runs commands of `tenure` for longer than their tokens are valid.
func TestAuthProgram(t *testing.T) {
	server, _, ctx := withUsers(t, []permission{{readWrite, "a/", "a0"}}, "--auth-token-ttl=1")
	ann := as(t, server, "ann")
	start := func(args ...string) (*bufio.Reader, func() error) {
		command := program(ctx, ann, append([]string{"--user=ann:ann"}, args...)...)
		stdin, stdout := must(command.StdinPipe())(t), must(command.StdoutPipe())(t)
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { command.Process.Kill() })
		return bufio.NewReader(stdout), func() error { return errors.Join(stdin.Close(), command.Wait()) }
	}
	lock, release := start("lock", "run", "a/lock", "--ttl=6s", "--", "sh", "-c", "echo held; cat")
	equal(t, "lock", must(lock.ReadString('\n'))(t), "held\n")
	must(ann.Put(ctx, "a/k", "1"))(t)
	watch, _ := start("watch", "a/k", "--rev=1")
	equal(t, "watch", strings.HasSuffix(must(watch.ReadString('\n'))(t), "a/k = 1\n"), true)
	id := fmt.Sprintf("%016x", must(ann.Grant(ctx, 6))(t).ID)
	renewals, _ := start("lease", "keep-alive", id)
	for range 3 { // one every two seconds
		equal(t, "renewal", strings.HasPrefix(must(renewals.ReadString('\n'))(t), "lease "+id+" kept alive"), true)
	}
	must(ann.Put(ctx, "a/k", "2"))(t)
	equal(t, "watch", strings.HasSuffix(must(watch.ReadString('\n'))(t), "a/k = 2\n"), true)
	equal(t, "held", must(ann.Get(ctx, "a/lock/", clientv3.WithPrefix()))(t).Count, 1)
	if err := release(); err != nil {
		t.Error(err)
	}
	equal(t, "free", must(ann.Get(ctx, "a/lock/", clientv3.WithPrefix()))(t).Count, 0)
}
