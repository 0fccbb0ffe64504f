package sink_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func assertWrongType(_ context.Context, _ *sql.Tx, entries []flush.Entry) error {
	_ = entries[0].Values["n"].(string)
	return nil
}

func panicWithLongValue(context.Context, *sql.Tx, []flush.Entry) error {
	panic(strings.Repeat("long ", 1000))
}

func panicInLibrary(context.Context, *sql.Tx, []flush.Entry) error {
	panicAtDepth(50)
	return nil
}

func panicAtDepth(depth int) {
	if depth == 0 {
		panic("deep")
	}
	panicAtDepth(depth - 1)
}

func TestFuncPanicParksEntryWithUsersFrame(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		write        flush.WriteFunc
		wantFunction string
		wantDetail   string
	}{
		"runtime error": {write: assertWrongType, wantFunction: "assertWrongType", wantDetail: "is int64, not string"},
		"long value":    {write: panicWithLongValue, wantFunction: "panicWithLongValue", wantDetail: "): long long"},
		"deep stack": {
			write: panicInLibrary, wantFunction: "panicInLibrary",
			wantDetail: "): deep; stack: sink_test.panicAtDepth (func_panic_test.go:",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
				Name: "views", Keys: "views:{id}", Source: flush.Strings, Take: true,
				Values: flushtest.Columns("id int64", "n int64"), Func: tt.write,
			})
			env.Do("INCR", "views:7")

			env.RunPass()

			parked := env.AllParked()
			require.Len(t, parked, 1)
			reason := parked[0].Reason
			assert.Contains(t, reason, "Mapping.Func panicked in sink_test."+tt.wantFunction+" (func_panic_test.go:")
			assert.Contains(t, reason, tt.wantDetail)
			assert.NotContains(t, reason, "Redis client")
		})
	}
}
