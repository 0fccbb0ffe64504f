package scan_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestKeysInChangedSetAreFlushed(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()...)
	for id := 1; id <= 4; id++ {
		env.Do("HSET", fmt.Sprint("user:", id), "name", fmt.Sprint("n", id))
	}
	env.Do("SET", "user:1:bio", "b1")
	env.Do("SET", "user:2:bio", "b2")
	env.Do("SADD", "user:dirty", "1", "user:2", `"3"`, "order:7")

	plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})
	env.RequireNoError(err)
	assert.Equal(t, plan.Tables[0].Insert, 3, "users")
	assert.Equal(t, plan.Tables[1].Insert, 1, "bios")

	v := env.Verify(flush.VerifyOptions{})["users"]
	assert.Equal(t, v.Pending, 3)
	assert.Equal(t, v.Differ, 1)

	env.RunPass()
	env.AssertRows(flushtest.SelectUsers, "1 n1;2 n2;3 n3")
	env.AssertRows("SELECT id, bio FROM bios", "1 b1")
	env.AssertReply("[order:7]", "SMEMBERS", "user:dirty")
	env.AssertDirtyAndParked(0, 0)

	env.Do("DEL", "user:1")
	env.Do("SADD", "user:dirty", "1")
	env.RunPass()
	env.AssertRows(flushtest.SelectUsers, "2 n2;3 n3")
}

func TestChangedSetMembersMayOmitClientPrefix(t *testing.T) {
	t.Parallel()
	m := flushtest.ListedUsers()[0]
	m.Keys = "app:user:{id*}"

	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "app:user:a", "name", "Ann")
	env.Do("HSET", "app:user:user:b", "name", "Bob")
	env.Do("SADD", "user:dirty", "user:a", "user:b")
	v := env.Verify(flush.VerifyOptions{})["users"]
	assert.Equal(t, v.Pending, 2)
	assert.Equal(t, v.Differ, 0)

	env.RunPass()
	env.AssertRows(flushtest.SelectUsers, "a Ann;user:b Bob")
}

// The application changes and lists a key before each request of a pass in turn. The following requests may fail.
func TestNoListedChangeIsLost(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()[0])
	change := func(name string) {
		env.Do("HSET", "user:1", "name", name)
		env.Do("SADD", "user:dirty", "1")
	}
	for request, isReached := 1, true; isReached; request++ {
		for _, fails := range []bool{false, true} {
			tap := flushtest.NewHookConn(env)
			want := fmt.Sprint(request, fails)
			session := env.Begin(env.NewEngine(tap, nil))
			change("old")
			var sent atomic.Int64
			tap.Before = func(flushtest.Step, []string) error {
				left := int64(request) - sent.Add(1)
				if left == 0 {
					change(want)
				}
				if left < 0 && fails {
					return errors.New("the connection is lost")
				}
				return nil
			}

			_, _ = session.Pass(t.Context()) // it may fail

			isReached = sent.Load() >= int64(request)
			if isReached {
				env.RunPass()
				env.AssertRows(flushtest.SelectUsers, "1 "+want)
				env.AssertReply("0", "EXISTS", "user:dirty", strings.TrimSuffix(env.Keys().Dirty, "dirty")+"listed")
			}
		}
	}
}

func TestWrongSetOfChangesIsReported(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()[0])
	engine := env.NewEngine(env.Conn, nil)

	env.Do("RPUSH", "user:dirty", "1")
	_, err := engine.Scan(t.Context(), "users")
	assert.ErrorContains(t, err, "is a list, and changed needs a set")
	assert.ErrorContains(t, err, "nothing will empty this key")

	env.Do("DEL", "user:dirty")
	env.Do("SADD", "user:dirty", "users:1")
	result, err := engine.Scan(t.Context(), "users")
	assert.NoError(t, err)
	assert.True(t, result.NothingFits, result)
	assert.Contains(t, result.WhyIgnored, "users:1")

	env.Do("DEL", "user:dirty")
	env.Do("HSET", "app:user:1", "name", "Ann")
	env.Do("SADD", "user:dirty", "1")
	result, err = engine.Scan(t.Context(), "users")
	assert.NoError(t, err)
	assert.True(t, result.NothingFits, result)
	assert.Contains(t, result.WhyIgnored, "no Redis key matches")
	env.AssertReply("[1]", "SMEMBERS", "user:dirty")

	env.Do("HSET", "user:2", "name", "Bob") // so user:1 was deleted
	result, err = engine.Scan(t.Context(), "users")
	assert.NoError(t, err)
	assert.False(t, result.NothingFits, result)
	assert.Equal(t, result.Changed, 1)
}
