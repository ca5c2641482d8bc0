//go:build linux

// The commands for web sessions.

package main

import (
	"errors"
	"slices"

	tenure "github.com/tenure/tenure/clients/go"
)

func (d *driver) runWeb(c command) (fields, error) {
	store, err := d.webStore(c.Namespace)
	if err != nil {
		return nil, err
	}
	switch c.Op {
	case "web_create":
		token, _, err := store.Create(ctx, tenure.WebContent{User: c.User, Idle: millis(c.IdleMs), Data: fields{"count": 0}}, 0)
		return fields{"token": token.Secret()}, err
	case "web_end_user":
		_, err := store.EndAll(ctx, c.User)
		return nil, err
	}
	token, err := tenure.ParseWebToken(c.Token)
	if err != nil {
		return nil, err
	}
	switch c.Op {
	case "web_get":
		session, err := store.Get(ctx, token.ID())
		if errors.Is(err, tenure.ErrNoWebSession) {
			return fields{"user": nil, "count": nil}, nil
		} else if err != nil {
			return nil, err
		}
		return fields{"user": session.User, "count": session.Data["count"]}, store.Touch(ctx, session)
	case "web_increment":
		counts, err := concurrently(max(c.Times, 1), func() (int, error) { return incrementCount(store, token.ID()) })
		return fields{"count": slices.Max(counts)}, err
	case "web_rotate":
		rotated, _, err := store.Rotate(ctx, token.ID())
		return fields{"token": rotated.Secret()}, err
	}
	return nil, store.End(ctx, token.ID())
}

func (d *driver) webStore(namespace *string) (_ *tenure.WebSessions, err error) {
	if namespace == nil {
		namespace = new("drivers")
	}
	if d.webByNamespace[*namespace] == nil {
		d.webByNamespace[*namespace], err = d.client.NewWebSessionsIn(*namespace)
	}
	return d.webByNamespace[*namespace], err
}

func incrementCount(store *tenure.WebSessions, id tenure.WebSessionID) (count int, err error) {
	_, err = store.Change(ctx, id, func(content *tenure.WebContent) error {
		_, err := content.Decode("count", &count)
		content.Data["count"] = count + 1
		return err
	})
	return count + 1, err
}
