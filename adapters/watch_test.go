package adapters_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	redigo "github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// startWatch returns when a watch is ready. Each message is "channel payload".
func startWatch(ctx context.Context, t *testing.T, conn lockkeeper.Conn, w lockkeeper.Watch) (messages chan string, ended chan error) {
	t.Helper()
	ready, messages, ended := make(chan struct{}), make(chan string, 10), make(chan error, 1)
	go func() {
		ended <- conn.(lockkeeper.Watcher).Watch(ctx, w, func() { close(ready) }, func(channel, payload string) { messages <- channel + " " + payload })
	}()
	select {
	case <-ready:
	case err := <-ended:
		t.Fatal(err)
	}
	return messages, ended
}

// checkWatches checks both kinds of watches of a key on a server. The messages are described in
// https://redis.io/docs/latest/develop/reference/client-side-caching/ and .../develop/pubsub/keyspace-notifications/.
func checkWatches(t *testing.T, conn lockkeeper.Conn, server *redistest.Server, key string) {
	wantMessage := func(messages chan string, ended chan error, want string) {
		t.Helper()
		select {
		case got := <-messages:
			assert.Equal(t, got, want)
		case err := <-ended:
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	messages, ended := startWatch(ctx, t, conn, lockkeeper.Watch{Key: key, Patterns: []string{"other", "__keyspace@*__:" + key}})
	server.Do(t, "SET", key, "1")
	wantMessage(messages, ended, "__keyspace@0__:"+key+" set")
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the end of the context gave %v", err)
	}

	tracking := lockkeeper.Watch{Key: key, Prefixes: []string{"other", key}}
	messages, ended = startWatch(t.Context(), t, conn, tracking)
	server.Do(t, "SET", key, "2")
	wantMessage(messages, ended, script.InvalidationChannel+" "+key)
	server.Do(t, "FLUSHALL")
	assert.ErrorIs(t, <-ended, script.ErrInvalidatedAll)

	_, ended = startWatch(t.Context(), t, conn, tracking)
	server.Do(t, "CLIENT", "KILL", "TYPE", "pubsub") // the type whose output buffer the server limits
	assert.Error(t, <-ended, "a closed connection gave no error")
}

var withNotifications = redistest.Args("--notify-keyspace-events", "KA")

func TestWatch(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, withNotifications)
	pool := &redigo.Pool{Dial: func() (redigo.Conn, error) { return redigo.Dial("tcp", server.Addr()) }}
	defer pool.Close()
	conns := map[string]lockkeeper.Conn{"redigo": redigoconn.New(pool)}
	for _, a := range adapters {
		conns[a.name] = a.single(t, server.Addr())
	}
	for name, conn := range conns {
		t.Run(name, func(t *testing.T) { checkWatches(t, conn, server, "k") })
		info, err := script.PlainInfo(t.Context(), conn, "replication")
		assert.Contains(t, info, "role:master", name, err)
	}
	server.Do(t, "ACL", "SETUSER", "default", "-psubscribe")
	for name, conn := range conns {
		err := conn.(lockkeeper.Watcher).Watch(t.Context(), lockkeeper.Watch{Key: "k", Patterns: []string{"*"}}, func() { t.Errorf("%s is ready", name) }, nil)
		var reply *lockkeeper.ReplyError
		if !errors.As(err, &reply) || reply.Code != "NOPERM" {
			t.Errorf("%s without the right: %v", name, err)
		}
	}
}

// Redis Cloud and Redis Software have tracking only in RESP3, and without REDIRECT:
// https://redis.io/docs/latest/operate/rs/references/compatibility/client-side-caching/
func TestWatchWithoutRedirect(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, withNotifications)
	addr := redistest.Service{Command: func(words []string) []string {
		if slices.Contains(words, "REDIRECT") {
			return []string{"CLIENT", "TRACKING", "ON", "UNKNOWN"}
		}
		return words
	}}.Start(t, server)
	for _, a := range adapters {
		t.Run(a.name, func(t *testing.T) { checkWatches(t, a.single(t, addr), server, "k") })
	}
}

func TestWatchAndPipelineOnACluster(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0, withNotifications)
	keys := []string{"b", "c", "a"} // one on each node
	for _, a := range adapters {
		conn := a.cluster(t, []string{nodes[0].Addr()})
		slots, err := conn.(lockkeeper.Commander).Command(t.Context(), "CLUSTER", "SLOTS") // as a flush that follows sends it
		if ranges, _ := slots.([]any); err != nil || len(ranges) != 3 {
			t.Errorf("%s: got the slots %v, %v", a.name, slots, err)
		}
		var commands []lockkeeper.Command
		for i, key := range keys {
			checkWatches(t, conn, nodes[i], key)
			nodes[i].Do(t, "HSET", key, "name", key)
			commands = append(commands, lockkeeper.Command{Head: []string{"HMGET"}, Key: key, Tail: []string{"name", "none"}})
		}
		replies, err := conn.(lockkeeper.Pipeliner).Pipeline(t.Context(), append(commands,
			lockkeeper.Command{Head: []string{"GET"}, Key: "missing"},
			lockkeeper.Command{Head: []string{"EVAL", "return KEYS[1] .. ARGV[1]", "1"}, Key: "a", Tail: []string{"z"}},
			lockkeeper.Command{Head: []string{"GET"}, Key: "a"}))
		if got := fmt.Sprint(replies); err != nil || !strings.HasPrefix(got, "[[b <nil>] [c <nil>] [a <nil>] <nil> az WRONGTYPE") {
			t.Errorf("%s: got %s, %v", a.name, got, err)
		}
	}
}
