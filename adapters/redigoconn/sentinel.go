package redigoconn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// stragglerWait is how long PrimaryAddr waits for the other Sentinels after the first address arrives.
const stragglerWait = 250 * time.Millisecond

// PrimaryAddr looks up the address of the named primary through Sentinel. Call it from a pool's
// DialContext function. The options apply to the Sentinel connections.
//
// It queries all Sentinels concurrently and returns as soon as a majority agree, without waiting for
// unresponsive ones. If there is no majority 250 ms after the first address arrives, it returns the
// most common address.
func PrimaryAddr(ctx context.Context, name string, sentinels []string, options ...redis.DialOption) (string, error) {
	if len(sentinels) == 0 {
		return "", errors.New("no Sentinel address is configured")
	}

	asked, cancel := context.WithCancel(ctx)
	defer cancel()

	type answer struct {
		addr string
		err  error
	}

	answers := make(chan answer, len(sentinels))
	for _, sentinel := range sentinels {
		go func() {
			addr, err := querySentinel(asked, name, sentinel, options)
			answers <- answer{addr, err}
		}()
	}

	votes := make(map[string]int)
	most, failures := "", []string(nil)
	var enough <-chan time.Time
	for range sentinels {
		select {
		case a := <-answers:
			if a.err != nil {
				failures = append(failures, a.err.Error())
				continue
			}

			if votes[a.addr]++; votes[a.addr] > votes[most] {
				most = a.addr
			}

			if votes[most] > len(sentinels)/2 {
				return most, nil
			}

			if enough == nil {
				enough = time.After(stragglerWait)
			}
		case <-enough:
			return most, nil
		case <-ctx.Done():
			return "", fmt.Errorf("no Sentinel responded in time: %w", ctx.Err())
		}
	}

	if most == "" {
		return "", fmt.Errorf("no Sentinel returned an address: %s", strings.Join(failures, "; "))
	}

	return most, nil
}

func querySentinel(ctx context.Context, name, sentinel string, options []redis.DialOption) (_ string, err error) {
	defer script.Recover(&err)

	conn, err := redis.DialContext(ctx, "tcp", sentinel, options...)
	if err != nil {
		return "", fmt.Errorf("the Sentinel at %s: %w", sentinel, err)
	}
	defer conn.Close()

	addr, err := redis.Strings(redis.DoContext(conn, ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name))
	switch {
	case errors.Is(err, redis.ErrNil):
		return "", fmt.Errorf("the Sentinel at %s knows no primary with the name %q", sentinel, name)
	case err != nil:
		return "", fmt.Errorf("the Sentinel at %s: %w", sentinel, err)
	case len(addr) != 2:
		return "", fmt.Errorf("the Sentinel at %s returned %q instead of a host and port", sentinel, addr)
	}

	return net.JoinHostPort(addr[0], addr[1]), nil
}
