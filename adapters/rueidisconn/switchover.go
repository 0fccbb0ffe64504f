package rueidisconn

import (
	"context"
	"reflect"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// The fallback connection and requests with WAIT come from rueidis's pool for blocking commands. After a switchover
// behind one address, all its idle connections lead to the old primary.

// newSwitchover returns the Switchover for a client with a single address.
func (c *Conn) newSwitchover() *script.Switchover {
	dial := dialerOf(c.client)
	reachesPrimary := func(ctx context.Context) bool {
		if !dial.IsValid() { // only an empty pool opens a new connection, so empty it slowly
			return !c.closeNext(ctx)
		}

		conn := dial.Call([]reflect.Value{reflect.ValueOf(ctx)})[0].Interface().(connection)
		defer conn.Close()

		return c.isPrimary(ctx, conn)
	}

	return script.NewSwitchover(reachesPrimary, func(ctx context.Context) {
		for c.closeNext(ctx) {
		}
	})
}

// closeNext closes the pool's next connection, and reports whether it led to a replica. Returning a good connection to
// the pool could make rueidis panic: see sendWait.
func (c *Conn) closeNext(ctx context.Context) (wasReplica bool) {
	if failedToConnect(c.prepareFallback(ctx, "")) {
		return false
	}

	conn, _ := c.client.Dedicate()
	defer conn.Close()

	return !c.isPrimary(ctx, conn)
}

// A connection is a dedicated client, or one of rueidis's internal connections.
type connection interface {
	Do(context.Context, rueidis.Completed) rueidis.RedisResult
	Close()
}

func (c *Conn) isPrimary(ctx context.Context, conn connection) bool {
	return script.IsPrimary(func(name string, args ...string) (any, error) {
		return replyOrFailure(ctx, conn.Do(ctx, c.client.B().Arbitrary(name).Args(args...).Build()))
	})
}

// dialerOf returns the function with which client opens a connection. It uses reflection because rueidis has no
// accessor, and returns the zero Value if the client is wrapped or a field has been renamed.
func dialerOf(client rueidis.Client) reflect.Value {
	value := reflect.ValueOf(&client).Elem()
	for _, name := range []string{"conn", "wireFn"} {
		if value.Kind() != reflect.Interface || value.Elem().Kind() != reflect.Pointer || value.Elem().Elem().Kind() != reflect.Struct {
			return reflect.Value{}
		}

		value = value.Elem().Elem().FieldByName(name)
	}

	if value.Kind() != reflect.Func {
		return reflect.Value{}
	}

	return reflect.NewAt(value.Type(), value.Addr().UnsafePointer()).Elem()
}
