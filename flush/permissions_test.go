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
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// workerPermissions returns the permissions that a worker needs besides those of a lock client, as listed in
// docs/operations/redis-acl.md.
func workerPermissions(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile("../docs/operations/redis-acl.md")
	require.NoError(t, err)
	rule := regexp.MustCompile(`(?m)^ACL SETUSER locks (~player:.*)$`).FindSubmatch(text)
	require.NotEqual(t, len(rule), 0, "docs/operations/redis-acl.md must list a worker's permissions")
	return strings.Fields(string(rule[1]))
}

// lockPermissions are the permissions that a worker shares with every lock client.
var lockPermissions = strings.Fields(
	"~lockkeeper:* +eval +evalsha +time +get +set +exists +zadd +zrem +zrange +zcard +hset +hget +hdel +hello +ping")

// permissionMappings returns a mapping for each type, and one that looks up the digest of a key that has disappeared.
func permissionMappings() []flush.Mapping {
	return append(flushtest.PlayerKeysOfEachType(), flush.Mapping{
		Keys: "player:{id}:fields", Each: &flush.Each{Name: "{name}"}, Scan: time.Hour, Recheck: time.Hour,
		Missing: flush.Keep, Table: "player_fields", Create: true,
		Key: flushtest.Columns("id int64", "name text"), Columns: flushtest.Columns("n int64 value"),
	})
}

func TestDocumentedWorkerPermissionsSuffice(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), permissionMappings()...)
	assert.NoError(t, runWithPermissions(env, slices.Concat(lockPermissions, workerPermissions(t))))
}

// runWithPermissions does everything that workers and operators do, as a user with these permissions.
func runWithPermissions(env *flushtest.Env, permissions []string) error {
	env.T.Helper()
	env.Do("FLUSHALL")
	_, err := env.DB.ExecContext(env.T.Context(), "DELETE FROM lockkeeper_fence")
	require.NoError(env.T, err)

	setUser := []any{"ACL", "SETUSER", "worker", "reset", "on", ">pw", "-@all"}
	for _, permission := range permissions {
		setUser = append(setUser, permission)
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
	env.Do("HSET", env.Keys().Digests("player_fields"), "player:8:fields", "digest")
	for _, change := range [][]string{
		{"2:string", "SET", "text"}, {"3:set", "SADD", "a"}, {"4:zset", "ZADD", "1", "a"},
		{"5:list", "RPUSH", "a"}, {"6:stream", "XADD", "*", "f", "v"}, {"7:set", "SET", "of another type"},
	} {
		_, err := env.Producer.Do(env.T.Context(), "player:"+change[0], change[1], change[2:]...)
		require.NoError(env.T, err)
	}

	return exerciseEngine(env, env.NewEngine(flushtest.NoDeadlineConn{Conn: goredisconn.New(rdb)}, nil))
}

func exerciseEngine(env *flushtest.Env, e *flush.Engine) error {
	ctx := env.T.Context()
	s, err := e.Begin(ctx, storetest.NewHolder(1))
	if err != nil {
		return err
	}

	stats, err := s.Pass(ctx)
	if err == nil && (stats.Upserts != 6 || stats.Parked != 1) {
		err = fmt.Errorf("got %+v, want 6 upserts and 1 parked key", stats)
	}

	errs := []error{err}
	for _, m := range permissionMappings() {
		_, err := e.Scan(ctx, m.Table)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, runOperatorCommands(env, ctx, e, s)...)...)
}

// runOperatorCommands calls the methods for operators.
func runOperatorCommands(env *flushtest.Env, ctx context.Context, e *flush.Engine, s *flush.Session) []error {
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
	env.Do("SADD", env.Keys().Changed, "player:1:hash") // verify looks into this set unless it is empty
	_, err = e.Verify(ctx, env.Sink, flush.VerifyOptions{})
	errs = append(errs, err)

	list, err := e.GetParked(ctx, "player:7:set")
	if err == nil && len(list) != 1 {
		err = fmt.Errorf("got %d parked keys, want 1", len(list))
	}
	errs = append(errs, err, e.EachParked(ctx, func(flush.Parked) bool { return true }))
	_, err = e.RetryParked(ctx, list...)
	errs = append(errs, err)
	_, err = e.DropParked(ctx, list...)
	return append(errs, err)
}

func TestEachWorkerPermissionIsNeeded(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), permissionMappings()...)
	for _, permission := range workerPermissions(t) {
		all := slices.Concat(lockPermissions, workerPermissions(t))
		rest := slices.DeleteFunc(all, func(p string) bool { return p == permission })

		err := runWithPermissions(env, rest)
		if err == nil || !script.Denied(err.Error()) && !strings.Contains(err.Error(), "could not be read") {
			t.Errorf("without %s: got %v, want a permission error", permission, err)
		}
	}
}
