package flush_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// workerRights returns the rights that a worker needs besides those of a lock client, as listed in
// docs/operations/redis-acl.md.
func workerRights(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile("../docs/operations/redis-acl.md")
	require.NoError(t, err)
	rule := regexp.MustCompile(`(?m)^ACL SETUSER locks (~player:.*)$`).FindSubmatch(text)
	if rule == nil {
		t.Fatal("docs/operations/redis-acl.md does not say what a worker needs")
	}
	return strings.Fields(string(rule[1]))
}

// lockRights are the rights among them that every lock client has.
var lockRights = strings.Fields("~lockkeeper:* +eval +evalsha +time +get +set +exists +zadd +zrem +zrange +zcard +hset +hget +hdel +hello +ping")

// TestWorkerRights: the documented rights of a worker are enough.
func TestWorkerRights(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	assert.NoError(t, useAs(env, slices.Concat(lockRights, workerRights(t))))
}

// useAs does everything that workers and operators do, as a user with these rights.
func useAs(env *flushtest.Env, rights []string) error {
	env.T.Helper()
	env.Do("FLUSHALL")
	_, err := env.DB.ExecContext(env.T.Context(), "DELETE FROM lockkeeper_fence")
	require.NoError(env.T, err)
	setUser := []any{"ACL", "SETUSER", "worker", "reset", "on", ">pw", "-@all"}
	for _, right := range rights {
		setUser = append(setUser, right)
	}
	env.Do(setUser...)
	options := *env.Redis.(*redis.Client).Options()
	options.Username, options.Password = "worker", "pw"
	rdb := redis.NewClient(&options)
	defer rdb.Close()

	env.Do("HSET", "player:1:hash", "name", "Ann")
	env.Do("SADD", env.Keys().Changed, "player:1:hash")
	env.Do("SADD", env.Keys().Deleted, "player:9:hash")
	env.Do("HSET", env.Keys().Digests("player_hash"), "player:8:hash", "digest")
	for _, change := range [][]string{
		{"2:string", "SET", "text"}, {"3:set", "SADD", "a"}, {"4:zset", "ZADD", "1", "a"},
		{"5:list", "RPUSH", "a"}, {"6:stream", "XADD", "*", "f", "v"}, {"7:set", "SET", "of another type"},
	} {
		_, err := env.Producer.Do(env.T.Context(), "player:"+change[0], change[1], change[2:]...)
		require.NoError(env.T, err)
	}
	return useEngine(env, env.NewEngine(flushtest.NoDeadlineConn{Conn: goredisconn.New(rdb)}, nil))
}

func useEngine(env *flushtest.Env, e *flush.Engine) error {
	ctx := env.T.Context()
	s, err := e.Begin(ctx, storetest.NewHolder(1))
	if err != nil {
		return err
	}
	stats, err := s.Pass(ctx)
	if err == nil && (stats.Upserts != 6 || stats.Parked != 1) {
		err = fmt.Errorf("the pass did %+v", stats)
	}
	errs := []error{err}
	for _, m := range flushtest.PlayerKeysOfEachType() {
		_, err := e.Scan(ctx, m.Table)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, operate(env, ctx, e, s)...)...)
}

// operate calls the methods for operators.
func operate(env *flushtest.Env, ctx context.Context, e *flush.Engine, s *flush.Session) []error {
	errs := []error{e.Pause(ctx, flush.Pause{Table: "player_set", Reason: "test"})}
	_, err := env.Producer.Do(ctx, "player:3:set", "SADD", "b")
	errs = append(errs, err)
	_, err = s.Pass(ctx) // puts the mark aside
	errs = append(errs, err, e.Resume(ctx, "player_set"))
	_, err = s.Pass(ctx) // brings the mark back
	errs = append(errs, err)
	_, err = e.Resync(ctx, "", nil)
	errs = append(errs, err)
	_, err = e.Status(ctx)
	errs = append(errs, err)
	_, err = s.Pass(ctx)
	errs = append(errs, err)
	_, err = e.Verify(ctx, env.Sink, flush.VerifyOptions{})
	errs = append(errs, err)
	list, err := e.GetParked(ctx, "player:7:set")
	if err == nil && len(list) != 1 {
		err = fmt.Errorf("%d keys are parked", len(list))
	}
	errs = append(errs, err, e.EachParked(ctx, func(flush.Parked) bool { return true }))
	_, err = e.RetryParked(ctx, list...)
	errs = append(errs, err)
	_, err = e.DropParked(ctx, list...)
	return append(errs, err)
}

// TestEachWorkerRightIsNeeded: none of the documented rights can be left out.
func TestEachWorkerRightIsNeeded(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	for _, right := range workerRights(t) {
		rest := slices.DeleteFunc(slices.Concat(lockRights, workerRights(t)), func(r string) bool { return r == right })
		err := useAs(env, rest)
		if err == nil || !script.Denied(err.Error()) && !strings.Contains(err.Error(), "could not be read") {
			t.Errorf("without %s: %v; want a refusal", right, err)
		}
	}
}
