package jobstore

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// On a real server the hash stays within its limit as MEMORY USAGE counts it, for large outputs and for many
// small ones. Busy jobs do not push out the only run of a rare one.
func TestOutputMemory(t *testing.T) {
	t.Parallel()
	const limit, keptRuns = 1 << 20, 10
	server, id := redistest.Start(t), time.Now().UnixMicro()
	eval := func(lua *script.Script, args ...string) any {
		return server.Do(t, append([]string{"EVAL", lua.Source(), "1", "output", strconv.Itoa(OutputBlock)}, args...)...)
	}
	add := func(job string, id int64, size int) {
		eval(appendOutputScript, strconv.Itoa(limit), strconv.Itoa(keptRuns), millis(stateTTL), job, fmt.Sprint(id), "0", "0", strings.Repeat("x", size))
	}
	runsOf := func(job string) int {
		ids, _ := server.Do(t, "HGET", "output", "job "+job).(string)
		return len(strings.Fields(ids))
	}
	for _, tt := range []struct{ jobs, runs, size int }{{5, 40, 64 << 10}, {200, 400, 2050}, {300, 700, 1}} {
		add("expired", id-(stateTTL+time.Hour).Microseconds(), 10)
		add("rare", id, 10)
		name := func(i int) string { return fmt.Sprintf("%0100d", i%tt.jobs) }
		for i := range tt.runs {
			id++
			add(name(i), id, tt.size)
		}
		if used := server.Do(t, "MEMORY", "USAGE", "output", "SAMPLES", "0").(int64); used > limit || used < limit/2 {
			t.Errorf("%+v: Redis uses %d bytes, and the limit is %d", tt, used, limit)
		}
		if runsOf("rare") != 1 || runsOf("expired") != 0 {
			t.Errorf("%+v: %d runs of the rare job, and %d of the expired one", tt, runsOf("rare"), runsOf("expired"))
		}
		for i := range tt.jobs {
			eval(deleteOutputScript, name(i))
		}
		if eval(deleteOutputScript, "rare"); server.Do(t, "EXISTS", "output") != int64(0) {
			t.Fatalf("%+v: without runs the hash has %q", tt, server.Do(t, "HKEYS", "output"))
		}
	}
	for i := range int64(keptRuns + 5) {
		add("busy", id+i, 10)
	}
	if n, fields := runsOf("busy"), server.Do(t, "HLEN", "output"); n != keptRuns || fields != int64(4*n+6) {
		t.Errorf("%d runs in %d fields", n, fields)
	}
}
