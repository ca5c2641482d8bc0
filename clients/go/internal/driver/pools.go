//go:build linux

// The commands for pools.

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

type pools struct {
	maps map[string]*tenure.PoolMap
	// slots has the newest *tenure.Slot for each number.
	slots sync.Map
	// hanging ends when work may return.
	hanging context.Context
	finish  context.CancelFunc
}

func newPools() *pools {
	p := &pools{maps: map[string]*tenure.PoolMap{}}
	p.hanging, p.finish = context.WithCancel(ctx)
	return p
}

func (p *pools) run(client *tenure.Client, c command) (_ fields, err error) {
	switch c.Op {
	case "pool_work":
		go p.work(client, c)
	case "slot_finish":
		p.finish()
	case "slot_put":
		slot, has := p.slots.Load(c.Slot)
		if !has {
			return nil, fmt.Errorf("the driver has not had the slot %d", c.Slot)
		}
		_, err = slot.(*tenure.Slot).Txn(ctx).Then(clientv3.OpPut(c.Key, c.Value)).Commit()
	case "pool_set":
		err = client.SetPool(ctx, c.Pool, tenure.PoolSettings{Slots: c.Slots})
	case "pool_holders":
		return p.holders(client, c.Pool)
	}
	return nil, err
}

func (p *pools) work(client *tenure.Client, c command) {
	options := []tenure.WorkOption{tenure.WithTTL(millis(c.TTLMs)), tenure.WithWorkerName(c.Name), tenure.WithAddress(c.Address)}
	if c.Slots != 0 {
		options = append(options, tenure.WithSlots(c.Slots))
	}
	if c.One {
		options = append(options, tenure.WithOneSlot())
	}
	err := client.Work(ctx, c.Pool, func(ctx context.Context, slot *tenure.Slot) error {
		report := func(event string) { emit(event, fields{"slot": slot.Number(), "token": slot.Token(), "at_ns": now()}) }
		p.slots.Store(slot.Number(), slot)
		report("slot_started")
		<-ctx.Done()
		report("slot_stopping")
		if c.Hangs {
			<-p.hanging.Done()
		}
		report("slot_ended")
		return nil
	}, options...)
	if !errors.Is(err, tenure.ErrClosed) {
		emit("pool_failed", fields{"message": err.Error()})
	}
}

func (p *pools) holders(client *tenure.Client, pool string) (_ fields, err error) {
	if p.maps[pool] == nil {
		if p.maps[pool], err = client.FollowPool(ctx, pool); err != nil {
			return nil, err
		}
	}
	addresses := make([]*string, p.maps[pool].SlotCount())
	for slot := range addresses {
		if holder, isHeld := p.maps[pool].Holder(slot); isHeld {
			addresses[slot] = &holder.Address
		}
	}
	return fields{"addresses": addresses}, nil
}
