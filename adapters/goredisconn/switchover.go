package goredisconn

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// After a switchover behind one address, go-redis closes only the connection that was refused, and only for Redis's own
// wording of READONLY. Its API can't close the others without failing a command on each, which the application's Limiter
// and hooks would count. This file therefore uses the hooks of go-redis's internal pool. If those change, it does
// nothing, and TestSwitchoverWithFullPool in package adapters fails.

// checkSwitchover calls script.Switchover.Check for the server of key. err must be a lockkeeper.Conn error.
func (c *Conn) checkSwitchover(ctx context.Context, key string, err error) {
	if err == nil || !script.IsNoPrimary(script.ErrorText(err)) {
		return
	}

	server, _ := c.base.(*redis.Client)
	if _, isRing := c.rdb.(*redis.Ring); isRing && key != "" {
		server = c.serverOf(key)
	}

	if server == nil || c.UsesSentinel() { // a cluster or a Sentinel tells go-redis the new address
		return
	}

	switchover, _ := c.switchovers.LoadOrStore(server, newSwitchover(server))
	switchover.(*script.Switchover).Check(ctx, err)
}

func newSwitchover(server *redis.Client) *script.Switchover {
	mainPool := fieldPointer(reflect.ValueOf(server), "connPool")
	pipelinePool := fieldPointer(reflect.Indirect(fieldPointer(reflect.ValueOf(server), "pipelinePool")), "pool")
	hook := newRetireHook(maintnotifications.HandoffRequest{}.Conn)
	return script.NewSwitchover(
		func(ctx context.Context) bool { return reachesPrimary(ctx, server.Options()) },
		func(context.Context) {
			hook.retireAll(mainPool)
			hook.retireAll(pipelinePool)
		})
}

// reachesPrimary reports whether a new connection leads to a primary.
func reachesPrimary(ctx context.Context, o *redis.Options) bool {
	dedicated := dedicatedOptions(o, 2)
	dedicated.ContextTimeoutEnabled = true
	client := redis.NewClient(dedicated)
	defer client.Close()

	return script.IsPrimary(func(name string, args ...string) (any, error) {
		value, err := client.Do(ctx, appendPointers(nil, name, args)...).Result()
		if err != nil {
			return nil, failure(ctx, err)
		}

		return value, nil
	})
}

// A pooledConn is go-redis's internal *pool.Conn. As a constraint, it would break the build if go-redis changed a method.
type pooledConn interface {
	GetID() uint64 // monotonically increasing
	SetUsedAt(time.Time)
}

// A retireHook is a pool.PoolHook that keeps a pool from reusing old connections. It never interrupts a command.
// C stands for *pool.Conn, which can't be imported.
type retireHook[C any] struct {
	lastRetiredID atomic.Uint64
	pools         sync.Map // set of the pools that have this hook
}

// newRetireHook uses its argument only to infer C.
func newRetireHook[C any](C) *retireHook[C] { return new(retireHook[C]) }

// retireAll retires the connections of the pool in *field. field is the zero Value if there is no such pool.
func (h *retireHook[C]) retireAll(field reflect.Value) {
	if !field.IsValid() || !reflect.TypeFor[C]().Implements(reflect.TypeFor[pooledConn]()) {
		return
	}

	pool, ok := reflect.TypeAssert[interface{ Filter(func(C) bool) error }](field.Elem())
	if !ok {
		return
	}

	if _, hasHook := h.pools.LoadOrStore(pool, true); !hasHook {
		field.Elem().MethodByName("AddPoolHook").Call([]reflect.Value{reflect.ValueOf(h)})
	}

	_ = pool.Filter(func(c C) bool {
		conn := any(c).(pooledConn)
		h.lastRetiredID.Store(max(h.lastRetiredID.Load(), conn.GetID()))
		conn.SetUsedAt(time.Unix(0, 0)) // an idle one then exceeds ConnMaxIdleTime, which go-redis doesn't log
		return false                    // true would also close a connection that is in use
	})
}

var errRetired = errors.New("goredisconn: the connection predates a switchover")

// OnGet matters if ConnMaxIdleTime is disabled. The pool logs the error, closes the connection and picks another.
func (h *retireHook[C]) OnGet(_ context.Context, conn C, isNew bool) (accept bool, err error) {
	if !isNew && any(conn).(pooledConn).GetID() <= h.lastRetiredID.Load() {
		return false, errRetired
	}

	return true, nil
}

// OnPut closes a retired connection once its command has finished.
func (h *retireHook[C]) OnPut(_ context.Context, conn C) (shouldPool, shouldRemove bool, err error) {
	isRetired := any(conn).(pooledConn).GetID() <= h.lastRetiredID.Load()
	return !isRetired, isRetired, nil
}

func (*retireHook[C]) OnRemove(context.Context, C, error) {}
