package reconcile_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A keyCountingConn counts the Redis keys that are passed to scripts.
type keyCountingConn struct {
	flushtest.NoDeadlineConn
	keys *atomic.Int64
}

func (c keyCountingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.keys.Add(int64(len(keys)))
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

// inspectionCost is the work of Plan and Diagnose together.
type inspectionCost struct{ scriptKeys, allocations int64 }

// measureInspection inspects a job with count copies of a mapping. fill is a Lua statement that writes key.
func measureInspection(t *testing.T, m flush.Mapping, fill string, count int, hasRun bool) inspectionCost {
	var mappings []flush.Mapping
	var schema strings.Builder
	for i := range count {
		m.Keys, m.Table = fmt.Sprintf("app:{id}:v%d", i), fmt.Sprint("t", i)
		mappings = append(mappings, m)
		fmt.Fprintf(&schema, "CREATE TABLE t%d (id INTEGER PRIMARY KEY, views INTEGER);", i)
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), mappings...)
	env.Exec("BEGIN;" + schema.String() + "COMMIT")
	if hasRun {
		env.RunPass()
	}
	env.Do("EVAL", "for i = 0, ARGV[1] - 1 do local key = 'app:7:v' .. i "+fill+" end", 0, count)
	conn := keyCountingConn{NoDeadlineConn: env.Conn, keys: new(atomic.Int64)}
	engine := env.NewEngine(conn, nil)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := engine.Plan(t.Context(), env.Sink, flush.PlanOptions{})
	env.RequireNoError(err)
	_, err = engine.Diagnose(t.Context())
	env.RequireNoError(err)
	runtime.ReadMemStats(&after)

	return inspectionCost{scriptKeys: conn.keys.Load(), allocations: int64(after.Mallocs - before.Mallocs)}
}

// The test isn't parallel, because it counts the allocations of the whole process.
func TestCostOfPlanAndDiagnoseIsProportionalToMappings(t *testing.T) {
	testcost.Long(t, "jobs with hundreds of mappings")
	const few, many, maxGrowth = 20, 200, 13
	id := flushtest.Columns("id int64")
	counter := flush.Mapping{
		Source: flush.Strings, Take: true, Key: id,
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}
	mirror := flush.Mapping{Follow: true, Key: id, Columns: flushtest.Columns("views int64")}

	for _, c := range []struct {
		name    string
		mapping flush.Mapping
		fill    string
		hasRun  bool
	}{
		{name: "new counters", mapping: counter, fill: "redis.call('INCR', key)"},
		{name: "recorded counters", mapping: counter, fill: "redis.call('INCR', key)", hasRun: true},
		{name: "new mirrors", mapping: mirror, fill: "redis.call('HSET', key, 'views', 1)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			small := measureInspection(t, c.mapping, c.fill, few, c.hasRun)
			large := measureInspection(t, c.mapping, c.fill, many, c.hasRun)

			t.Logf("%d mappings: %+v, %d mappings: %+v", few, small, many, large)
			assert.LessOrEqual(t, large.scriptKeys, maxGrowth*small.scriptKeys, "keys passed to scripts")
			assert.LessOrEqual(t, large.allocations, maxGrowth*small.allocations, "allocations")
		})
	}
}
