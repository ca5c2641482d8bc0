//go:build linux

// The driver turns commands into calls of the library, for the scenarios that all languages share. clients/scenarios/README.md has its
// protocol.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

type command struct {
	Op, Name, Key, Value, Holder, Resource, Prefix string
	Service, Set, User, Token, File                string
	Pool, Address                                  string

	Namespace          *string
	Count, Times       int
	Slot, Slots        int
	Permits            *int
	Shared, Strict     bool
	Healthy, Ephemeral bool
	One, Hangs         bool
	ID                 identifier
	Parent             tenure.LeaseID
	GraceMs            int64  `json:"grace_ms"`
	TTLMs              int64  `json:"ttl_ms"`
	TimeoutMs          *int64 `json:"timeout_ms"`
	MaxAgeMs           int64  `json:"max_age_ms"`
	IdleMs             int64  `json:"idle_ms"`
	LingerMs           int64  `json:"linger_ms"`
}

// permitCount is 0 if the command has none. The library refuses that.
func (c command) permitCount() int {
	if c.Permits == nil {
		return 0
	}
	return *c.Permits
}

// identifier is a number for a lease, and a string for an instance.
type identifier struct {
	lease    tenure.LeaseID
	instance string
}

func (i *identifier) UnmarshalJSON(text []byte) error {
	if json.Unmarshal(text, &i.instance) == nil {
		return nil
	}
	return json.Unmarshal(text, &i.lease)
}

type fields = map[string]any

type driver struct {
	config  clientv3.Config
	options []tenure.Option
	client  *tenure.Client
	session *tenure.Session
	cache   *tenure.Cache
	leading map[string]*tenure.Leadership
	leases  map[tenure.LeaseID]*tenure.Lease
	pools   *pools

	webByNamespace map[string]*tenure.WebSessions
	registrations  map[string]*tenure.Registration
	lists          map[string]*tenure.InstanceList
	readers        map[string]*tenure.ConfigReader

	mu    sync.Mutex
	locks map[string][]*tenure.Lock
}

var (
	ctx    = context.Background()
	output sync.Mutex
)

func main() {
	d := driver{locks: map[string][]*tenure.Lock{}, leading: map[string]*tenure.Leadership{}, pools: newPools()}
	d.leases, d.registrations = map[tenure.LeaseID]*tenure.Lease{}, map[string]*tenure.Registration{}
	d.lists, d.readers = map[string]*tenure.InstanceList{}, map[string]*tenure.ConfigReader{}
	d.webByNamespace = map[string]*tenure.WebSessions{}
	d.config, d.options = configure()
	// The end of stdin ends the driver even while a command waits. The scenarios send far fewer commands at once.
	commands := make(chan command, 1024)
	go func() {
		for c := range commands {
			if reply, err := d.run(c); err != nil {
				emit("error", fields{"kind": kind(err), "message": err.Error()})
			} else {
				emit("ok", reply)
			}
		}
	}()
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c command
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		commands <- c
	}
}

func configure() (clientv3.Config, []tenure.Option) {
	endpoints := flag.String("endpoints", "", "HOST:PORT, comma-separated")
	var files tenure.TLSFiles
	flag.StringVar(&files.CA, "cacert", "", "use TLS, and trust the CA in this file")
	flag.StringVar(&files.Cert, "cert", "", "the client's certificate")
	flag.StringVar(&files.Key, "key", "", "the key of that certificate")
	user, password := flag.String("user", "", "log in as this user"), flag.String("password", "", "password of the user")
	var options []tenure.Option
	flag.Func("release-on-exit", "true lets the agent end the sessions", func(string) error {
		options = append(options, tenure.WithReleaseOnExit())
		return nil
	})
	flag.Func("close-timeout-ms", "how long closing waits for leaders", func(text string) error {
		ms, err := strconv.ParseInt(text, 10, 64)
		options = append(options, tenure.WithCloseTimeout(millis(ms)))
		return err
	})
	flag.Parse()
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Username: *user, Password: *password, Logger: zap.NewNop()}
	if files.CA != "" {
		option, err := files.DialOption()
		if err != nil {
			log.Fatal(err)
		}
		config.DialOptions = []grpc.DialOption{option}
	}
	return config, options
}

func (d *driver) run(c command) (reply fields, err error) {
	if d.client == nil {
		if d.client, err = tenure.Connect(d.config, d.options...); err != nil {
			return nil, err
		}
	}
	switch c.Op {
	case "session":
		return d.use(d.client.NewSession(ctx, tenure.WithTTL(millis(c.TTLMs)), tenure.WithHolder(c.Holder), tenure.WithGrace(millis(c.GraceMs))))
	case "recover":
		return d.use(d.session.Recover(ctx))
	case "close":
		return nil, d.session.Close()
	case "lock":
		return d.lock(d.session, c)
	case "readers":
		_, err := concurrently(c.Count, func() (fields, error) { return d.lock(d.session, command{Name: c.Name, Shared: true}) })
		return nil, err
	case "resize":
		return nil, d.client.Resize(ctx, c.Name, c.permitCount())
	case "enqueue":
		go d.enqueue(d.session, c)
		return nil, nil
	case "reenter", "unlock", "held", "put":
		return d.useLock(c)
	case "campaign":
		if d.leading[c.Name], err = d.session.Campaign(ctx, c.Name, c.Value); err != nil {
			return nil, err
		}
		return fields{"token": d.leading[c.Name].Token()}, nil
	case "choose":
		return nil, d.leading[c.Name].ChooseNext(ctx, c.Value)
	case "resign":
		return nil, d.leading[c.Name].Resign(ctx)
	case "observe":
		go func() {
			for leader, err := range d.client.Observe(ctx, c.Name) {
				if err != nil {
					log.Print(err)
				} else if leader.Token != 0 {
					emit("leader", fields{"name": c.Name, "value": leader.Value})
				}
			}
		}()
		return nil, nil
	case "grant":
		return d.grant(c)
	case "revoke":
		return nil, d.leases[c.ID.lease].Revoke(ctx, "")
	case "burst":
		_, _ = concurrently(c.Count, func() (*clientv3.GetResponse, error) { return d.client.Get(ctx, c.Key) })
		return nil, nil
	case "watch":
		read, err := d.client.Get(ctx, c.Prefix)
		if err == nil {
			go watch(d.client, c.Prefix, read.Header.Revision)
		}
		return nil, err
	case "cache":
		if c.Strict {
			d.cache, err = d.client.NewStrictCache(ctx, c.Prefix, tenure.StrictOptions{})
		} else {
			d.cache, err = d.client.NewCache(ctx, c.Prefix, millis(c.MaxAgeMs))
		}
		return nil, err
	case "cached":
		kv, err := d.cache.Get(ctx, c.Key)
		if kv == nil {
			return fields{"value": nil}, err
		}
		return fields{"value": string(kv.Value)}, nil
	case "web_create", "web_get", "web_increment", "web_rotate", "web_end", "web_end_user":
		return d.runWeb(c)
	case "pool_work", "slot_finish", "slot_put", "pool_set", "pool_holders":
		return d.pools.run(d.client, c)
	case "lead":
		go lead(d.client, c)
		return nil, nil
	case "shutdown":
		return nil, d.client.Close()
	case "work":
		go work(d.client, c)
		return nil, nil
	}
	return d.runRecipe(c)
}

func (d *driver) use(session *tenure.Session, err error) (fields, error) {
	if err != nil {
		return nil, err
	}
	d.session = session
	go reportSession(session)
	return fields{"id": session.ID()}, nil
}

func (d *driver) enqueue(session *tenure.Session, c command) {
	event, err := d.lock(session, c)
	if err != nil {
		event = fields{"message": err.Error()}
	}
	event["name"] = c.Name
	emit("locked", event)
}

func acquire(session *tenure.Session, c command) (*tenure.Lock, error) {
	ctx, isTry := ctx, c.TimeoutMs != nil && *c.TimeoutMs == 0
	if c.TimeoutMs != nil && !isTry {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, millis(*c.TimeoutMs))
		defer cancel()
	}
	switch {
	case c.Ephemeral && isTry:
		return session.TryAcquireEphemeral(ctx, c.Name, c.permitCount())
	case c.Ephemeral:
		return session.AcquireEphemeral(ctx, c.Name, c.permitCount())
	case c.Permits != nil && isTry:
		return session.TryAcquire(ctx, c.Name, *c.Permits)
	case c.Permits != nil:
		return session.Acquire(ctx, c.Name, *c.Permits)
	case c.Shared && isTry:
		return session.TryLockShared(ctx, c.Name)
	case c.Shared:
		return session.LockShared(ctx, c.Name)
	case isTry:
		return session.TryLock(ctx, c.Name)
	}
	return session.Lock(ctx, c.Name)
}

func (d *driver) lock(session *tenure.Session, c command) (fields, error) {
	lock, err := acquire(session, c)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.locks[c.Name] = append(d.locks[c.Name], lock)
	context.AfterFunc(lock.Context(), func() {
		if lost, _ := errors.AsType[*tenure.LostError](lock.Err()); lost.Loss != tenure.Released || lost.Lock == "" {
			emit("lock_lost", fields{"name": c.Name, "at_ns": now()})
		}
	})
	return fields{"token": lock.Token()}, nil
}

func (d *driver) useLock(c command) (fields, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	stack := d.locks[c.Name]
	if len(stack) == 0 {
		return nil, fmt.Errorf("the driver has no lock %q", c.Name)
	}
	lock := stack[len(stack)-1]
	switch c.Op {
	case "reenter":
		again, err := lock.Reenter()
		if err != nil {
			return nil, err
		}
		d.locks[c.Name] = append(stack, again)
		return fields{"token": again.Token()}, nil
	case "unlock":
		d.locks[c.Name] = stack[:len(stack)-1]
		return nil, lock.Unlock(ctx)
	case "held":
		return fields{"held": lock.Err() == nil}, nil
	}
	_, err := lock.Txn(ctx).Then(clientv3.OpPut(c.Key, c.Value)).Commit()
	return nil, err
}

func (d *driver) grant(c command) (_ fields, err error) {
	spec := tenure.Spec{TTL: millis(c.TTLMs), Parent: c.Parent, Resource: c.Resource, OnlyIfFree: c.Resource != ""}
	leases := make([]*tenure.Lease, 1)
	if c.Count == 1 {
		leases[0], err = d.client.Grant(ctx, spec)
	} else {
		leases, err = d.client.GrantBatch(ctx, slices.Repeat([]tenure.Spec{spec}, c.Count))
	}
	if err != nil {
		return nil, err
	}
	ids := []tenure.LeaseID{}
	for _, lease := range leases {
		ids, d.leases[lease.ID()] = append(ids, lease.ID()), lease
		context.AfterFunc(lease.Context(), func() { emit("lease_lost", fields{"id": lease.ID()}) })
	}
	return fields{"ids": ids}, nil
}

func watch(client *tenure.Client, prefix string, after int64) {
	for event, err := range client.WatchPrefix(ctx, prefix, after) {
		if err != nil {
			emit("change", fields{"message": err.Error()})
		} else if event.Type == clientv3.EventTypePut {
			emit("change", fields{"key": string(event.Kv.Key), "value": string(event.Kv.Value)})
		}
	}
}

func reportSession(session *tenure.Session) {
	session.OnRisk(func() { emit("risk", nil) })
	<-session.Context().Done()
	if lost, _ := errors.AsType[*tenure.LostError](session.Err()); lost.Loss == tenure.DeadlinePassed {
		emit("lost", fields{"cause": "deadline", "reason": ""})
		return
	}
	end, _ := session.End(ctx)
	causes := map[tenurepb.End_Cause]string{
		tenurepb.End_CAUSE_UNSPECIFIED: "unknown", tenurepb.End_NOT_RENEWED: "expired", tenurepb.End_REVOKED_BY_CLIENT: "revoked",
		tenurepb.End_PARENT_ENDED: "parent", tenurepb.End_LIFETIME_OVER: "lifetime",
	}
	emit("lost", fields{"cause": causes[end.GetCause()], "reason": end.GetReason()})
}

func lead(client *tenure.Client, c command) {
	report := func(event string) { emit(event, fields{"name": c.Name, "at_ns": now()}) }
	err := client.Lead(ctx, c.Name, c.Value, func(term context.Context, _ *tenure.Leadership) error {
		report("leading")
		<-term.Done()
		report("stopping")
		time.Sleep(millis(c.LingerMs))
		report("stopped")
		return nil
	}, tenure.WithTTL(millis(c.TTLMs)))
	if !errors.Is(err, tenure.ErrClosed) {
		log.Print(err)
	}
}

func work(client *tenure.Client, c command) {
	var session *tenure.Session
	for {
		var lock *tenure.Lock
		var err error
		if session == nil || session.Err() != nil {
			session, err = client.NewSession(ctx, tenure.WithTTL(millis(c.TTLMs)), tenure.WithHolder(c.Holder))
		}
		if err == nil {
			lock, err = session.Lock(ctx, c.Name)
		}
		if err != nil {
			log.Print(err)
			time.Sleep(50 * time.Millisecond)
			continue
		}
		from := now()
		for i := 0; i < 3 && increment(client, lock, c.Key, from); i++ {
		}
		emit("released", fields{"token": lock.Token(), "at_ns": now()})
		_ = lock.Unlock(ctx)
	}
}

func increment(client *tenure.Client, lock *tenure.Lock, key string, from int64) bool {
	at := now()
	left := lock.Remaining()
	if left == 0 {
		return false
	}
	emit("held", fields{"token": lock.Token(), "from_ns": from, "at_ns": at, "until_ns": at + left.Nanoseconds()})
	read, err := client.Get(ctx, key)
	value := 0
	if err == nil && len(read.Kvs) > 0 {
		value, err = strconv.Atoi(string(read.Kvs[0].Value))
	}
	if err != nil {
		return false
	}
	time.Sleep(10 * time.Millisecond)
	outcome := "unknown"
	if _, err = lock.Txn(ctx).Then(clientv3.OpPut(key, strconv.Itoa(value+1))).Commit(); err == nil {
		outcome = "applied"
	} else if errors.Is(err, tenure.ErrLost) {
		outcome = "refused"
	}
	emit("increment", fields{"token": lock.Token(), "value": value + 1, "outcome": outcome})
	return true
}

// concurrently returns all results, and one of the errors.
func concurrently[T any](count int, run func() (T, error)) ([]T, error) {
	results, errs := make([]T, count), make([]error, count)
	var calls sync.WaitGroup
	for i := range count {
		calls.Go(func() { results[i], errs[i] = run() })
	}
	calls.Wait()
	return results, cmp.Or(errs...)
}

func kind(err error) string {
	switch {
	case errors.Is(err, tenure.ErrLost):
		return "lost"
	case errors.Is(err, tenure.ErrInvalid):
		return "invalid"
	case errors.Is(err, tenure.ErrPermission):
		return "permission"
	case errors.Is(err, tenure.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, tenure.ErrLocked), errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}
	return "other"
}

func emit(event string, line fields) {
	if line == nil {
		line = fields{}
	}
	line["event"] = event
	output.Lock()
	defer output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func now() int64 {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		log.Fatal(err)
	}
	return t.Nano()
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
