package operate_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A group is a server in memory with a Sentinel.
type group struct {
	*lockkeepertest.Memory
	sentinelSays string        // its answer to SENTINEL REPLICAS
	runID        func() string // of the server that answers; nil is always the same
}

func (g *group) dialSentinel(context.Context, string, string) (net.Conn, error) {
	client, sentinel := net.Pipe()
	go func() {
		for request := make([]byte, 1024); ; {
			if n, err := sentinel.Read(request); err != nil || !bytes.Contains(request[:n], []byte("REPLICAS")) {
				return
			}
			_, _ = sentinel.Write([]byte(g.sentinelSays + "*0\r\n*0\r\n"))
		}
	}()
	return client, nil
}

// replaceRunID is a hook for the replies of internal/redis/replication/lua/replicas.lua.
func (g *group) replaceRunID(_ context.Context, _ lockkeepertest.Call, run func() (any, error)) (any, error) {
	reply, err := run()
	if parts, _ := reply.([]any); g.runID != nil && len(parts) == 3 && strings.Contains(fmt.Sprint(parts[0]), "master_replid") {
		parts[1] = g.runID()
	}
	return reply, err
}

// requestsOf returns an operator's requests by name. lease is what break takes away.
func requestsOf(t *testing.T, locks *lockkeeper.Client, lease *lockkeeper.Lease) map[string]func() (any, error) {
	ctx, hints := t.Context(), operate.Hints{Command: func(verb string, _ ...string) string { return verb }}
	scheduler, err := schedule.NewObserver(locks, "pay", "charge")
	engine, err2 := flush.NewObserver(locks.Conn(), locks.Prefix(), "cents")
	require.NoError(t, errors.Join(err, err2))
	s := &operate.Schedule{Scheduler: scheduler, Locks: locks, Hints: hints, Inspect: func(context.Context) (*monitor.Schedule, error) {
		return &monitor.Schedule{Schedule: "pay", Processes: make([]monitor.ScheduleProcess, 1),
			Jobs: []schedule.JobStatus{{Name: "charge", Running: &schedule.Run{ID: "5"}}}}, nil
	}}
	state := locks.Prefix() + schedule.LockName("pay", "charge") + ":state"
	_, err = locks.Conn().Eval(ctx, "return redis.call('HSET', KEYS[1], 'run', '7 tick 20 5 me', 'stoppable', '7')", []string{state}, nil)
	require.NoError(t, err)
	f := &operate.Flush{Engine: engine, Locks: locks, Hints: hints, Job: "cents", Inspect: func(context.Context) (flush.Status, lockkeeper.State, error) {
		return flush.Status{Epoch: 1}, lockkeeper.State{Held: true}, nil
	}}
	return map[string]func() (any, error){
		"schedule pause":   func() (any, error) { return s.Pause(ctx, "charge", schedule.Pause{Reason: "audit"}) },
		"schedule resume":  func() (any, error) { return s.Resume(ctx, "charge") },
		"schedule trigger": func() (any, error) { return s.Trigger(ctx, "charge", schedule.Request{}) },
		"schedule stop": func() (any, error) {
			message, _, err := s.Stop(ctx, "charge", "", schedule.Stop{})
			return message, err
		},
		"flush pause":     func() (any, error) { return f.Pause(ctx, flush.Pause{Reason: "audit", By: "ann"}) },
		"flush resume":    func() (any, error) { return f.Resume(ctx, "") },
		"flush now":       func() (any, error) { return f.Now(ctx) },
		"flush accept":    func() (any, error) { return f.Accept(ctx, operate.Acceptance{Empty: true}) },
		"flush step-down": func() (any, error) { return f.StepDown(ctx, 0) },
		"break":           func() (any, error) { return operate.Break(ctx, locks, "orders", lease.Fence()) },
	}
}

func TestRequestCountsOnlyIfAFailoverKeepsIt(t *testing.T) {
	const promotes = "*1\r\n*8\r\n+ip\r\n+10.0.0.2\r\n+port\r\n+6379\r\n+runid\r\n+b\r\n+flags\r\n+slave,promoted\r\n"
	servers := 0
	for name, tt := range map[string]struct {
		group
		want string // in the error
	}{
		"no failover":           {group{sentinelSays: "*0\r\n"}, ""},
		"no right":              {group{sentinelSays: "-NOPERM this user has no permissions\r\n"}, ""},
		"a replica is promoted": {group{sentinelSays: promotes}, "promoting 10.0.0.2:6379"},
		"the server changes":    {group{sentinelSays: "*0\r\n", runID: func() string { servers++; return fmt.Sprint(servers) }}, "taking over"},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &tt.group
			g.Memory = lockkeepertest.NewMemory()
			g.SetHook(g.replaceRunID)
			holder, _ := lockkeeper.New(g, lockkeeper.Config{})
			defer holder.Close(t.Context())
			lease, err := holder.Mutex("orders").Try(t.Context())
			locks, err2 := lockkeeper.New(g, lockkeeper.Config{Sentinel: &lockkeeper.Sentinel{Name: "m", Addrs: []string{"sentinel:1"}, Dial: g.dialSentinel}})
			require.NoError(t, errors.Join(err, err2))
			defer locks.Close(t.Context())
			for verb, request := range requestsOf(t, locks, lease) {
				switch _, err := request(); {
				case tt.want == "" && err == nil:
				case tt.want == "", !errors.Is(err, lockkeeper.ErrUnavailable), !strings.Contains(err.Error(), tt.want), !strings.Contains(err.Error(), "and retry"):
					t.Errorf("%s, %s: %v", name, verb, err)
				}
			}
		})
	}
}
