package worker_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestWaitIsLagOnlyUntilParentJobHasCaughtUp(t *testing.T) {
	testcost.Long(t, "waits for several attempts")
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), lateEvents())
	env.CreateChildren("event (post bigint, n bigint")
	env.Exec("ALTER TABLE post ADD COLUMN author text")
	posts := env.WithJobName("posts").WithMappings(flush.Mapping{
		Keys: "post:{id}", Table: "post", Scan: time.Hour,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("author text"),
	})
	env.Do("HSET", "post:7", "author", "Ann")
	parent := posts.StartWorker("posts", posts.Sink, nil)
	env.WaitForRows("SELECT author FROM post WHERE id = 7", "Ann")
	parent.Stop()

	env.Do("HSET", "post:8", "author", "Bob")
	env.Do("RPUSH", "events", `{"post":404,"n":1}`, `{"post":8,"n":2}`)
	env.StartWorker("events", env.Sink, nil)
	env.WaitForStatus("both events lag", func(s flush.Status) bool { return s.Busy == 2 && s.Oldest > 2*retry.MinDelay })

	posts.StartWorker("posts", posts.Sink, nil)
	env.WaitForStatus("the orphan waits without lag", func(s flush.Status) bool { return s.Busy == 1 && s.Oldest == 0 })
	env.AssertRows("SELECT post FROM event", "8")
	env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")
}
