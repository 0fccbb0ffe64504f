package goredisconn

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var _ lockkeeper.Watcher = (*Conn)(nil)

// Watch implements lockkeeper.Watcher. While go-redis connects, Watch notices the end of ctx only after the client's
// own timeouts.
func (c *Conn) Watch(ctx context.Context, w lockkeeper.Watch, ready func(), message func(channel, payload string)) error {
	switch rdb := c.rdb.(type) {
	case *redis.Ring:
		return errors.New("goredisconn: a ring can't be watched")
	case *redis.ClusterClient: // this asks for the slots, and waits for the answer; the next calls report any trouble
		_ = script.OrLeave(ctx, func() error {
			return rdb.ForEachMaster(ctx, func(context.Context, *redis.Client) error { return nil })
		})
	}
	primary, err := c.primary(ctx, w.Key)
	if err != nil {
		return failure(ctx, err)
	}
	client := redis.NewClient(watchOptions(primary.Options(), w))
	defer client.Close()
	sub := client.Subscribe(ctx)
	defer sub.Close()
	if w.Prefixes != nil {
		err = sub.Subscribe(ctx, script.InvalidationChannel)
	} else {
		err = sub.PSubscribe(ctx, w.Patterns...)
	}
	if err == nil {
		// Only closing the subscription ends a call of Receive.
		defer context.AfterFunc(ctx, func() { _ = sub.Close() })()
		err = passMessages(sub, sync.OnceFunc(ready), message)
	}
	return failure(ctx, err)
}

// watchOptions returns the options of a client whose only connection is ready for the subscription. It speaks RESP2,
// because in RESP3 go-redis does not pass the reports of CLIENT TRACKING on to a subscription.
func watchOptions(o *redis.Options, w lockkeeper.Watch) *redis.Options {
	return &redis.Options{
		Network: o.Network, Addr: o.Addr, Dialer: o.Dialer, ClientName: o.ClientName, DB: o.DB, Protocol: 2,
		Username: o.Username, Password: o.Password, CredentialsProvider: o.CredentialsProvider,
		CredentialsProviderContext: o.CredentialsProviderContext, StreamingCredentialsProvider: o.StreamingCredentialsProvider,
		DialTimeout: o.DialTimeout, ReadTimeout: o.ReadTimeout, WriteTimeout: o.WriteTimeout, DialerRetries: 1, MaxRetries: -1,
		DisableIdentity: true,
		OnConnect: func(ctx context.Context, conn *redis.Conn) error {
			if o.OnConnect != nil {
				if err := o.OnConnect(ctx, conn); err != nil {
					return err
				}
			}
			// A node of a cluster that does not have the key answers MOVED.
			if err := conn.Exists(ctx, w.Key).Err(); err != nil || w.Prefixes == nil {
				return err
			}
			id, err := conn.ClientID(ctx).Result()
			if err != nil {
				return err
			}
			return conn.Process(ctx, redis.NewCmd(ctx, appendPointers(nil, "CLIENT", script.TrackingArgs(w.Prefixes, id))...))
		},
	}
}

// passMessages passes the messages of a subscription on, until it ends.
func passMessages(sub *redis.PubSub, ready func(), message func(channel, payload string)) error {
	spent, cancel := context.WithCancel(context.Background())
	cancel() // keeps go-redis from connecting again
	for {
		event, err := sub.Receive(spent)
		if err != nil && strings.HasSuffix(err.Error(), "payload: <nil>") {
			return script.ErrInvalidatedAll
		} else if err != nil {
			return err
		}
		ready()
		if m, ok := event.(*redis.Message); ok && m.PayloadSlice == nil {
			message(m.Channel, m.Payload)
		} else if ok {
			for _, key := range m.PayloadSlice {
				message(m.Channel, key)
			}
		}
	}
}
