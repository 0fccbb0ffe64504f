package redigoconn

import (
	"context"
	"sync"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var _ lockkeeper.Watcher = (*Conn)(nil)

// Watch implements lockkeeper.Watcher. Like Listen, it dials a connection outside the pool.
func (c *Conn) Watch(ctx context.Context, w lockkeeper.Watch, ready func(), message func(channel, payload string)) error {
	conn, err := c.dialOrAbandon(ctx)
	if err != nil {
		return failure(ctx, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = script.Catch(conn.Close) })() // unblocks Receive

	ready = sync.OnceFunc(ready)
	for err = subscribe(conn, w); err == nil; {
		var raw any
		if raw, err = redis.ReceiveWithTimeout(conn, 0); err == nil {
			ready()
			err = forwardMessage(raw, message)
		}
	}

	return failure(ctx, err)
}

// subscribe sends the subscription for w, without waiting for the confirmation.
func subscribe(conn redis.Conn, w lockkeeper.Watch) error {
	sub := redis.PubSubConn{Conn: conn}
	if w.Prefixes == nil {
		return sub.PSubscribe(appendAll(nil, w.Patterns)...)
	}

	id, err := redis.Int64(conn.Do("CLIENT", "ID"))
	if err != nil {
		return err
	}

	if _, err := conn.Do("CLIENT", appendAll(nil, script.TrackingArgs(w.Prefixes, id))...); err != nil {
		return err
	}

	return sub.Subscribe(script.InvalidationChannel)
}

// forwardMessage parses and delivers a Pub/Sub message. redis.PubSubConn can't parse CLIENT TRACKING's array payloads.
func forwardMessage(raw any, message func(channel, payload string)) error {
	converted, err := reply(raw)
	switch words, _ := converted.([]any); {
	case len(words) == 4 && words[0] == "pmessage":
		texts := script.Texts(words[2:])
		message(texts[0], texts[1])
	case len(words) == 3 && words[0] == "message" && words[2] == nil:
		return script.ErrInvalidatedAll
	case len(words) == 3 && words[0] == "message":
		for _, key := range script.Texts(words[2]) {
			message(script.InvalidationChannel, key)
		}
	}

	return err
}
