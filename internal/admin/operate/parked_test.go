package operate_test

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A parkedJob is a flush job without a worker, whose dead-letter queue the test fills.
type parkedJob struct {
	*operate.Flush
	t      *testing.T
	server *redistest.Server
	conn   *observedConn
	keys   flush.Keys
}

// An observedConn calls onScript, if it is set, before each script.
type observedConn struct {
	lockkeeper.Conn
	onScript func()
}

func (c *observedConn) InProcess() bool { return true } // disables timeouts
func (c *observedConn) OneServer() bool { return true }

func (c *observedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.onScript != nil {
		c.onScript()
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

func newParkedJob(t *testing.T) *parkedJob {
	server := redistest.Start(t)
	conn := redistest.NewConn(server.Addr())
	t.Cleanup(conn.Close)

	j := &parkedJob{t: t, server: server, conn: &observedConn{Conn: conn}, keys: flush.KeysOf("", "views")}
	engine, err := flush.NewObserver(j.conn, "", "views")
	require.NoError(t, err)
	j.Flush = &operate.Flush{Engine: engine, Job: "views"}
	return j
}

// park stores n records, of which the ith was parked at time i. Each # in name and cause stands for i.
func (j *parkedJob) park(n int, name, cause string) {
	args := []string{"HSET", j.keys.Parked}
	for i := 1; i <= n; i++ {
		id := strconv.Itoa(i)
		args = append(args, strings.ReplaceAll(name, "#", id), strings.ReplaceAll("1 # # "+cause, "#", id))
	}
	j.server.Do(j.t, args...)
}

func TestListParkedReturnsOldest(t *testing.T) {
	j := newParkedJob(t)
	j.park(1200, "v:#", `{"reason":"bad"}`)

	list, counts, err := j.ListParked(t.Context(), operate.ParkedFilter{}, 3)
	require.NoError(t, err)

	var names []string
	for _, p := range list {
		names = append(names, p.Name())
	}
	assert.SliceEqual(t, names, []string{"v:1", "v:2", "v:3"})
	assert.Equal(t, counts.Records, 1200)
}

func TestParkedKeysAreNotHeldInMemory(t *testing.T) {
	const records, reasonBytes = 6000, 1000
	j := newParkedJob(t)
	j.park(records, "v:#", `{"reason":"`+strings.Repeat("x", reasonBytes)+`"}`)

	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := liveBytes()
	var growth int64
	j.conn.onScript = func() { growth = max(growth, liveBytes()-before) }

	_, _, err := j.ListParked(t.Context(), operate.ParkedFilter{}, 100)
	require.NoError(t, err)
	selection, err := j.SelectToRetry(t.Context(), operate.ParkedFilter{})
	require.NoError(t, err)
	_, err = selection.Retry(t.Context())
	require.NoError(t, err)

	assert.Equal(t, fmt.Sprint(j.server.Do(t, "ZCARD", j.keys.Dirty)), strconv.Itoa(records))
	assert.Less(t, growth, records*reasonBytes, "the heap must not hold all reasons at once")
}
