package script_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestSwitchoverLimitsItsCost(t *testing.T) {
	readOnly := replyError("READONLY You can't write against a read only replica.")
	tests := []struct {
		name                    string
		err                     error
		every                   time.Duration // between errors, for a minute
		isPrimary               bool          // what a new connection finds
		wantProbes, wantRetired int
	}{
		{name: "other reply", err: replyError("OOM x"), every: time.Second, isPrimary: true},
		{name: "no reply", err: io.EOF, every: time.Second, isPrimary: true},
		{name: "lasting replica", err: readOnly, every: 10 * time.Millisecond, wantProbes: 120},
		{name: "repeated switchovers", err: readOnly, every: 5 * time.Second, isPrimary: true, wantProbes: 12, wantRetired: 12},
		// After 0, 0.5, 1.5, 3.5, 7.5, 15.5 and 31.5 s.
		{name: "retiring doesn't help", err: readOnly, every: 10 * time.Millisecond, isPrimary: true, wantProbes: 7, wantRetired: 7},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var probes, retired int
				s := script.NewSwitchover(
					func(context.Context) bool { probes++; return tt.isPrimary },
					func(context.Context) { retired++ })

				for range time.Minute / tt.every {
					s.Check(t.Context(), tt.err)
					time.Sleep(tt.every)
				}

				assert.Equal(t, probes, tt.wantProbes, "probes")
				assert.Equal(t, retired, tt.wantRetired, "retirements")
			})
		})
	}
}

// HELLO requires an argument before Redis 6.2: https://redis.io/commands/hello/
func TestIsPrimary(t *testing.T) {
	noShebang := replyError("ERR Error compiling script (new function): user_script:1: unexpected symbol near '#'")
	noHello := replyError("ERR wrong number of arguments for 'hello' command")
	tests := []struct {
		name    string
		replies map[string]any // by command
		want    bool
	}{
		{name: "primary", replies: map[string]any{"EVAL": int64(1)}, want: true},
		{name: "replica behind a proxy", replies: map[string]any{"EVAL": replyError("ERR READONLY x"), "HELLO": []any{"role", "master"}}},
		{name: "broken connection", replies: map[string]any{"EVAL": io.EOF, "HELLO": []any{"role", "master"}}},
		{name: "Redis 6.2 primary", replies: map[string]any{"EVAL": noShebang, "HELLO": []any{"role", "master"}}, want: true},
		{name: "Redis 6.2 replica", replies: map[string]any{"EVAL": noShebang, "HELLO": []any{"role", "replica"}}},
		{name: "Redis 6.0 primary", replies: map[string]any{"EVAL": noShebang, "HELLO": noHello, "INFO": "role:master\r\n"}, want: true},
		{name: "Redis 6.0 replica", replies: map[string]any{"EVAL": noShebang, "HELLO": noHello, "INFO": "role:slave\r\nmaster_port:1\r\n"}},
		{name: "unknown role", replies: map[string]any{"EVAL": noShebang, "HELLO": noHello, "INFO": replyError("NOPERM x")}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := script.IsPrimary(func(name string, _ ...string) (any, error) {
				if err, ok := tt.replies[name].(error); ok {
					return nil, err
				}
				return tt.replies[name], nil
			})

			assert.Equal(t, got, tt.want)
		})
	}
}
