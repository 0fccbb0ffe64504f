// Command election demonstrates leader election. Start it in two terminals:
//
//	go run ./examples/election -redis localhost:6379
//
// One process becomes the leader, and the other is a standby. Stop the leader with Ctrl-C, and the standby takes over
// immediately. If you kill it instead, the standby takes over when the 10 s TTL expires.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
)

func main() {
	addr := flag.String("redis", "localhost:6379", "host and port of Redis")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *addr, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run takes part in the election until ctx ends.
func run(ctx context.Context, addr string, out io.Writer) error {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer locks.Close(context.WithoutCancel(ctx))

	fmt.Fprintln(out, "standing by")
	err = locks.Election("example:election").Run(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		fmt.Fprintln(out, "elected, with fence", lease.Fence())
		for {
			select {
			case <-time.After(time.Second):
				fmt.Fprintln(out, "working")
			case <-ctx.Done(): // the program ends, or the lease is lost and Run stands by again
				fmt.Fprintln(out, "stopped:", context.Cause(ctx))
				return ctx.Err()
			}
		}
	})
	if ctx.Err() != nil {
		return nil // Ctrl-C is no failure
	}
	return err
}
