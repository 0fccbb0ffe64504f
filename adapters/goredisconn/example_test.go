package goredisconn_test

import (
	"context"
	"errors"
	"log"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// This example sells an item if it is in stock. The application shares its client with Lockkeeper.
func Example() {
	ctx := context.Background()
	rdb := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer rdb.Close()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	err = locks.Mutex("item:7").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		stock, err := rdb.Get(ctx, "stock:7").Int()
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

func TestExample(t *testing.T) {
	server := redistest.Start(t)
	server.Do(t, "SET", "stock:7", "5")
	t.Setenv("REDIS_ADDR", server.Addr())
	Example()
	if stock := server.Do(t, "GET", "stock:7"); stock != "4" {
		t.Errorf("the stock is %v, want 4", stock)
	}
}
