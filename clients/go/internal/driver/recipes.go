//go:build linux

// The commands for keys, services, configuration and web sessions.

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func (d *driver) runRecipe(c command) (fields, error) {
	switch c.Op {
	case "get":
		read, err := d.client.Get(ctx, c.Key)
		if err != nil || len(read.Kvs) == 0 {
			return fields{"value": nil}, err
		}
		return fields{"value": string(read.Kvs[0].Value)}, nil
	case "set":
		_, err := d.client.Txn(ctx).Then(clientv3.OpPut(c.Key, c.Value)).Commit()
		return nil, err
	case "set_expiring":
		_, err := d.client.PutWithTTL(ctx, c.Key, c.Value, millis(c.TTLMs))
		return nil, err
	case "fill":
		value, err := d.cache.GetOrFill(ctx, c.Key, millis(c.TTLMs), func(context.Context) ([]byte, error) { return []byte(c.Value), nil })
		return fields{"value": string(value)}, err
	case "register":
		return nil, d.register(c.Service, c.ID.instance)
	case "report":
		d.registrations[c.Service].Report(map[bool]tenure.Health{true: tenure.Passing, false: tenure.Critical}[c.Healthy], "")
		return nil, nil
	case "deregister":
		return nil, d.registrations[c.Service].Close()
	case "discover":
		return d.discover(c.Service)
	case "config":
		return d.readConfig(c.Set)
	case "web_create":
		token, _, err := d.web.Create(ctx, tenure.WebContent{User: c.User, Data: fields{"count": 0}}, 0)
		return fields{"token": token.Secret()}, err
	case "web_get", "web_increment", "web_rotate", "web_end":
		token, err := tenure.ParseWebToken(c.Token)
		if err != nil {
			return nil, err
		}
		return d.useWebSession(c.Op, token.ID())
	}
	return nil, fmt.Errorf("unknown command %q", c.Op)
}

func (d *driver) register(service, id string) error {
	registration, err := d.client.Register(tenure.Service{Name: service, ID: id, Address: "127.0.0.1", Port: 80})
	if err != nil {
		return err
	}
	d.registrations[service] = registration
	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return registration.Wait(limited)
}

func (d *driver) discover(service string) (_ fields, err error) {
	if d.lists[service] == nil {
		if d.lists[service], err = d.client.FollowService(ctx, service); err != nil {
			return nil, err
		}
	}
	age, ids := d.lists[service].Age(), []string{}
	for _, instance := range d.lists[service].Healthy() {
		ids = append(ids, instance.ID)
	}
	return fields{"ids": ids, "age_ms": age.Milliseconds()}, nil
}

func (d *driver) readConfig(set string) (_ fields, err error) {
	if d.readers[set] == nil {
		if d.readers[set], err = d.client.FollowConfig(ctx, set, ""); err != nil {
			return nil, err
		}
	}
	reader := d.readers[set]
	return fields{"age_ms": reader.Age().Milliseconds(), "current": reader.Err() == nil, "items": reader.Latest().Items()}, nil
}

func (d *driver) useWebSession(op string, id tenure.WebSessionID) (fields, error) {
	switch op {
	case "web_get":
		session, err := d.web.Get(ctx, id)
		if errors.Is(err, tenure.ErrNoWebSession) {
			return fields{"user": nil, "count": nil}, nil
		} else if err != nil {
			return nil, err
		}
		return fields{"user": session.User, "count": session.Data["count"]}, d.web.Touch(ctx, session)
	case "web_increment":
		var count int
		_, err := d.web.Change(ctx, id, func(content *tenure.WebContent) error {
			_, err := content.Decode("count", &count)
			content.Data["count"] = count + 1
			return err
		})
		return fields{"count": count + 1}, err
	case "web_rotate":
		token, _, err := d.web.Rotate(ctx, id)
		return fields{"token": token.Secret()}, err
	}
	return nil, d.web.End(ctx, id)
}
