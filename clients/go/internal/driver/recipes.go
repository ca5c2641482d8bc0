//go:build linux

// The commands for keys, services and configuration.

package main

import (
	"context"
	"fmt"
	"time"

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
		_, err := d.client.Put(ctx, c.Key, c.Value)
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
		return d.readConfig(c.Set, c.File)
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

func (d *driver) readConfig(set, file string) (_ fields, err error) {
	if d.readers[set] == nil {
		if d.readers[set], err = d.client.FollowConfig(ctx, set, file); err != nil {
			return nil, err
		}
	}
	reader := d.readers[set]
	return fields{"age_ms": reader.Age().Milliseconds(), "current": reader.Err() == nil, "items": reader.Latest().Items()}, nil
}
