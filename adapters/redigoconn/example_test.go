package redigoconn_test

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// This example sells an item if it is in stock. Lockkeeper has a dedicated pool.
func Example() {
	ctx := context.Background()
	pool := &redis.Pool{
		MaxIdle:     16,
		MaxActive:   64,
		Wait:        true,
		IdleTimeout: time.Minute,
		DialContext: func(ctx context.Context) (redis.Conn, error) {
			return redis.DialContext(ctx, "tcp", os.Getenv("REDIS_ADDR"))
		},
	}
	defer pool.Close()
	locks, err := lockkeeper.New(redigoconn.New(pool), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	err = locks.Mutex("item:7").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		conn, err := redis.DialContext(ctx, "tcp", os.Getenv("REDIS_ADDR")) // or use your application's pool
		if err != nil {
			return err
		}
		defer conn.Close()
		stock, err := redis.Int(redis.DoContext(conn, ctx, "GET", "stock:7"))
		if err != nil {
			return err
		}
		if stock == 0 {
			return errors.New("sold out")
		}
		_, err = lease.Exec(ctx, "DECR", "stock:7") // runs only if the lock is still held
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}

// This pool asks Sentinel for the primary on every dial, so it follows failovers.
func ExamplePrimaryAddr() {
	sentinels := strings.Split(os.Getenv("REDIS_SENTINELS"), ",") // such as "node1:26379,node2:26379,node3:26379"
	name := os.Getenv("REDIS_MASTER_NAME")
	pool := &redis.Pool{
		MaxIdle:         16,
		MaxActive:       64,
		Wait:            true,
		MaxConnLifetime: 2 * time.Second, // so that a planned failover is noticed
		DialContext: func(ctx context.Context) (redis.Conn, error) {
			addr, err := redigoconn.PrimaryAddr(ctx, name, sentinels)
			if err != nil {
				return nil, err
			}
			return redis.DialContext(ctx, "tcp", addr)
		},
	}
	defer pool.Close()
	locks, err := lockkeeper.New(redigoconn.New(pool), lockkeeper.Config{
		Sentinel: &lockkeeper.Sentinel{Name: name, Addrs: sentinels}, // so that a planned failover loses no lock
	})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())
	err = locks.Mutex("nightly-report").Do(context.Background(), func(ctx context.Context, lease *lockkeeper.Lease) error {
		_, err := lease.Exec(ctx, "INCR", "reports")
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
}

func TestExample(t *testing.T) {
	server := redistest.Start(t)
	server.Do(t, "SET", "stock:7", "5")
	t.Setenv("REDIS_ADDR", server.Addr())
	Example()
	if stock := server.Do(t, "GET", "stock:7"); stock != "4" {
		t.Errorf("the stock is %v, want 4", stock)
	}
}

func TestExamplePrimaryAddr(t *testing.T) {
	redistest.SkipFailoverIfShort(t)
	group := redistest.StartSentinel(t)
	t.Setenv("REDIS_SENTINELS", strings.Join(group.Addrs(), ","))
	t.Setenv("REDIS_MASTER_NAME", group.Name)
	ExamplePrimaryAddr()
	if reports := group.Primary().Do(t, "GET", "reports"); reports != "1" {
		t.Errorf("the primary counts %v reports, want 1", reports)
	}
}
