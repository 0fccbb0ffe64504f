package goredisconn

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A wrapper is a redis.UniversalClient that delegates to another: an application's struct, or a redis.AutoPipeliner.
// Only the client inside it knows the servers. Requests still go through the wrapper, which may rewrite their keys.

// maxWrappers ends the search for a client if wrappers form a cycle.
const maxWrappers = 16

// unwrap returns the *redis.Client, *redis.ClusterClient or *redis.Ring that rdb is or wraps, or nil if it finds none.
func unwrap(rdb redis.Cmdable) redis.UniversalClient {
	for range maxWrappers {
		switch rdb.(type) {
		case nil:
			return nil
		case *redis.Client, *redis.ClusterClient, *redis.Ring:
			return rdb.(redis.UniversalClient)
		}

		rdb = delegateOf(rdb)
	}

	return nil
}

// delegateOf returns the client that a wrapper embeds, or nil unless there is exactly one. It ignores an application's
// named fields, which may hold clients for other servers.
func delegateOf(wrapper redis.Cmdable) redis.Cmdable {
	owner := reflect.ValueOf(wrapper)
	if owner.Kind() != reflect.Pointer { // fieldPointer needs an address
		owner = reflect.New(owner.Type())
		owner.Elem().Set(reflect.ValueOf(wrapper))
	}

	if owner.Elem().Kind() != reflect.Struct {
		return nil
	}

	ownerType := owner.Elem().Type()
	isAutoPipeliner := ownerType == reflect.TypeFor[redis.AutoPipeliner]()
	var delegates []redis.Cmdable
	for field := range ownerType.Fields() {
		mayDelegate := field.Anonymous || isAutoPipeliner && field.Name == "pipeliner"
		if !mayDelegate {
			continue
		}

		value := fieldPointer(owner, field.Name)
		if kind := field.Type.Kind(); kind == reflect.Pointer || kind == reflect.Interface {
			value = value.Elem()
		}

		if client, ok := value.Interface().(redis.Cmdable); ok && !value.IsNil() {
			delegates = append(delegates, client)
		}
	}

	if len(delegates) != 1 {
		return nil
	}

	return delegates[0]
}

// hiddenServersError returns the error for an action that needs the client that unwrap didn't find.
func (c *Conn) hiddenServersError(action string) error {
	return fmt.Errorf("can't %s through %T: %w; "+
		"pass goredisconn.New a *redis.Client, a *redis.ClusterClient or a struct that embeds one",
		action, c.rdb, script.ErrHiddenServers)
}

// checkBypass returns an error if EvalWait, which has to bypass a wrapper, would use different Redis keys than other
// requests. A lock could then have two holders.
func (c *Conn) checkBypass(ctx context.Context, key string) error {
	if c.base == nil || c.base == c.rdb || c.canBypass.Load() {
		return nil
	}

	const echoKey = "return KEYS[1]"
	keys := []string{key}
	wrapped, err := c.Eval(ctx, echoKey, keys, nil)
	if err != nil {
		return err
	}

	const noReplicas = 0
	r := breaker.NewWaitRequest(echoKey, keys, nil, noReplicas, time.Millisecond)
	direct, _, err := c.Gate(key).EvalWait(ctx, r, c.evalWait)
	if err != nil {
		return err
	}

	if direct != wrapped {
		return fmt.Errorf("goredisconn: can't wait for replicas through %T, which rewrites the key %q to %q; "+
			"use a client that doesn't rewrite keys, and add the prefix to Config.Prefix", c.rdb, key, wrapped)
	}

	c.canBypass.Store(true)
	return nil
}
