package main

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A server is a redis-server for one cell. On disk it keeps only its log.
type server struct {
	*rig.Redis
	primaries
	addr  string        // for the workers: host and port, or the path of a Unix socket
	admin *redis.Client // of the coordinator
}

// startServer runs a server with its files in dir.
func startServer(dir string, unix bool) (*server, error) {
	args, socket := []string{"--appendonly", "no"}, ""
	if unix {
		socket = filepath.Join(dir, "redis.sock")
		args = append(args, "--unixsocket", socket)
	}

	r, err := rig.StartRedis(rig.Redis{Dir: dir, Args: args})
	if err != nil {
		return nil, err
	}

	admin := redis.NewClient(&redis.Options{Addr: r.Addr()})
	return &server{r, primaries{admin}, cmp.Or(socket, r.Addr()), admin}, nil
}

// stop ends the server, even if it is paused.
func (s *server) stop() {
	_ = s.admin.Close()
	s.Kill()
}

// usage is the work of a server since its start.
type usage struct {
	commands map[string]int64 // calls by name, including calls by scripts
	cpu      time.Duration
}

// primaries has a client for each server whose work is measured.
type primaries []*redis.Client

// usage returns the sum over all primaries.
func (p primaries) usage(ctx context.Context) (usage, error) {
	u := usage{commands: map[string]int64{}}
	var info strings.Builder
	for _, admin := range p {
		text, err := admin.Do(ctx, "INFO", "commandstats", "cpu").Text()
		if err != nil {
			return u, err
		}

		info.WriteString(text)
	}

	for line := range strings.Lines(info.String()) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch {
		case name == "used_cpu_sys" || name == "used_cpu_user":
			seconds, err := strconv.ParseFloat(value, 64)
			if err != nil {
				return u, fmt.Errorf("INFO: %q: %w", line, err)
			}

			u.cpu += time.Duration(seconds * float64(time.Second))
		case strings.HasPrefix(name, "cmdstat_"):
			calls, _, _ := strings.Cut(strings.TrimPrefix(value, "calls="), ",")
			n, err := strconv.ParseInt(calls, 10, 64)
			if err != nil {
				return u, fmt.Errorf("INFO: %q: %w", line, err)
			}

			u.commands[strings.TrimPrefix(name, "cmdstat_")] += n
		}
	}

	return u, nil
}

// requests returns how many commands a system has sent between two moments.
func (u usage) requests(before usage, sys system) float64 {
	sum := u.subscriberChecks(before)
	for name, n := range u.commands {
		if sys.onTheWire(name) {
			sum += n - before.commands[name]
		}
	}

	return float64(sum)
}

// keepAlives returns how many of the requests only check a connection. Their number grows with the clients and the
// time, not with the holds.
func (u usage) keepAlives(before usage) float64 {
	return float64(u.commands["ping"] - before.commands["ping"] + u.subscriberChecks(before))
}

// subscriberChecks returns how many PUBSUB NUMSUB the clients of Lockkeeper have sent with their pings. Its scripts
// call that command too, once before each PUBLISH of a hand-off.
func (u usage) subscriberChecks(before usage) int64 {
	calls := func(name string) int64 { return u.commands[name] - before.commands[name] }
	return max(0, calls("pubsub|numsub")-calls("publish"))
}

// expiry returns when a hold expires, on the clock of this process. A hold with several keys
// expires with the majority of them. The server uses the clock of the same machine.
func (s *server) expiry(ctx context.Context, c clock, keys []string) (int64, error) {
	var at []int64
	for _, key := range keys {
		ms, err := s.admin.Do(ctx, "PEXPIRETIME", key).Int64()
		if err != nil {
			return 0, err
		}

		if ms < 0 {
			return 0, fmt.Errorf("key %q: PEXPIRETIME answered %d", key, ms)
		}

		at = append(at, c.now()+(ms*int64(time.Millisecond)-time.Now().UnixNano()))
	}

	return atMajority(at), nil
}

// addKeys adds keys with a TTL of an hour.
func (s *server) addKeys(ctx context.Context, n int) error {
	_, err := s.admin.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := range n {
			p.Set(ctx, "other:"+strconv.Itoa(i), "x", time.Hour)
		}

		return nil
	})
	return err
}

// atMajority returns the moment at which more than half of the instants have passed.
func atMajority(instants []int64) int64 {
	return rig.Percentile(instants, 50)
}
