package bench

import (
	"cmp"
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// A client is a lock client with dedicated connections.
type client struct {
	*cli.Server
	locks *lockkeeper.Client
	meter *meter
}

// withClients calls f with n new clients. It then closes them and deletes their keys, even if ctx is canceled. An
// error from f takes precedence over cleanup errors.
func (b *bench) withClients(ctx context.Context, n int, ttl time.Duration, f func(clients []*client) error) (err error) {
	clients := make([]*client, 0, n)
	defer func() {
		for _, c := range clients {
			err = cmp.Or(err, c.releaseAll(ctx))
		}

		if len(clients) > 0 {
			err = cmp.Or(err, b.sweep(ctx, clients[0].Conn))
		}

		for _, c := range clients {
			c.Close()
		}
	}()

	for range n {
		c, err := b.open(ttl)
		if err != nil {
			return err
		}

		clients = append(clients, c)
	}

	return f(clients)
}

func (b *bench) open(ttl time.Duration) (*client, error) {
	server, err := b.o.Open()
	if err != nil {
		return nil, err
	}

	b.cluster = server.Topology() == cli.Cluster
	m := &meter{Conn: server.Conn, stop: b.stop}
	prefix := cmp.Or(b.o.Prefix, lockkeeper.NoPrefix)
	locks, err := lockkeeper.New(m, lockkeeper.Config{Prefix: prefix, TTL: ttl, Logger: b.o.Logger, Label: "lockkeeper bench"})
	if err != nil {
		server.Close()
		return nil, err
	}

	return &client{Server: server, locks: locks, meter: m}, nil
}

// releaseAll releases the client's leases, even if ctx is canceled. Any that it can't release expire soon.
func (c *client) releaseAll(ctx context.Context) error {
	c.meter.closing.Store(true)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*requestTimeout)
	defer cancel()

	err := c.locks.Close(ctx)
	if key := c.meter.nameKey.Load(); key != nil && err == nil {
		_, _ = c.Conn.Eval(ctx, deleteKeys, []string{*key}, nil) // otherwise it expires in a minute
	}

	return err
}
