package operate_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A fakeDeployment is an in-memory Redis with a fake Sentinel.
type fakeDeployment struct {
	*lockkeepertest.Memory
	replicasReply string        // the raw reply to SENTINEL REPLICAS
	runID         func() string // overrides the server's run ID, if set
}

func (d *fakeDeployment) dialSentinel(context.Context, string, string) (net.Conn, error) {
	client, sentinel := net.Pipe()
	go func() {
		for request := make([]byte, 1024); ; {
			if n, err := sentinel.Read(request); err != nil || !bytes.Contains(request[:n], []byte("REPLICAS")) {
				return
			}
			_, _ = sentinel.Write([]byte(d.replicasReply + "*0\r\n*0\r\n"))
		}
	}()
	return client, nil
}

// replaceRunID is a hook for the replies of internal/redis/replication/lua/replicas.lua.
func (d *fakeDeployment) replaceRunID(_ context.Context, _ lockkeepertest.Call, run func() (any, error)) (any, error) {
	reply, err := run()
	parts, _ := reply.([]any)
	if d.runID != nil && len(parts) == 3 && strings.Contains(fmt.Sprint(parts[0]), "master_replid") {
		parts[1] = d.runID()
	}
	return reply, err
}

// operatorActions returns the operator actions by name. The break action revokes lease.
func operatorActions(t *testing.T, locks *lockkeeper.Client, lease *lockkeeper.Lease) map[string]func() (any, error) {
	ctx := t.Context()
	hints := operate.Hints{Command: func(verb string, _ ...string) string { return verb }}

	// A schedule with a run that can be stopped.
	scheduler, err := schedule.NewObserver(locks, "pay", "charge")
	require.NoError(t, err)
	s := &operate.Schedule{Scheduler: scheduler, Locks: locks, Hints: hints}
	s.Inspect = func(context.Context) (*monitor.Schedule, error) {
		jobs := []schedule.JobStatus{{Name: "charge", Running: &schedule.Run{ID: "5"}}}
		return &monitor.Schedule{Schedule: "pay", Processes: make([]monitor.ScheduleProcess, 1), Jobs: jobs}, nil
	}
	const startRun = "return redis.call('HSET', KEYS[1], 'run', '7 tick 20 5 me')"
	stateKey := locks.Prefix() + schedule.LockName("pay", "charge") + ":state"
	_, err = locks.Conn().Eval(ctx, startRun, []string{stateKey}, nil)
	require.NoError(t, err)

	// A flush job with an active worker.
	engine, err := flush.NewObserver(locks.Conn(), locks.Prefix(), "cents")
	require.NoError(t, err)
	f := &operate.Flush{Engine: engine, Locks: locks, Hints: hints, Job: "cents"}
	f.Inspect = func(context.Context) (flush.Status, lockkeeper.State, error) {
		return flush.Status{Epoch: 1}, lockkeeper.State{Held: true}, nil
	}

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

func TestActionFailsIfFailoverCouldLoseIt(t *testing.T) {
	const noReplicas = "*0\r\n"
	const promoted = "*1\r\n*8\r\n+ip\r\n+10.0.0.2\r\n+port\r\n+6379\r\n+runid\r\n+b\r\n+flags\r\n+slave,promoted\r\n"
	lastRunID := 0
	newRunID := func() string { lastRunID++; return fmt.Sprint(lastRunID) }

	for name, tt := range map[string]struct {
		reply, wantErr string
		runID          func() string
	}{
		"no failover":           {reply: noReplicas},
		"permission denied":     {reply: "-NOPERM this user has no permissions\r\n"},
		"a replica is promoted": {reply: promoted, wantErr: "promoting 10.0.0.2:6379"},
		"the server changes":    {reply: noReplicas, runID: newRunID, wantErr: "taking over"},
	} {
		synctest.Test(t, func(t *testing.T) {
			redis := &fakeDeployment{Memory: lockkeepertest.NewMemory(), replicasReply: tt.reply, runID: tt.runID}
			redis.SetHook(redis.replaceRunID)
			holder, err := lockkeeper.New(redis, lockkeeper.Config{})
			require.NoError(t, err)
			defer holder.Close(t.Context())
			lease, err := holder.Mutex("orders").Try(t.Context())
			require.NoError(t, err)

			sentinel := &lockkeeper.Sentinel{Name: "m", Addrs: []string{"sentinel:1"}, Dial: redis.dialSentinel}
			locks, err := lockkeeper.New(redis, lockkeeper.Config{Sentinel: sentinel})
			require.NoError(t, err)
			defer locks.Close(t.Context())

			for verb, action := range operatorActions(t, locks, lease) {
				_, err := action()
				if tt.wantErr == "" {
					assert.NoError(t, err, name, verb)
					continue
				}
				assert.ErrorIs(t, err, lockkeeper.ErrUnavailable, name, verb)
				assert.ErrorContains(t, err, tt.wantErr, name, verb)
				assert.ErrorContains(t, err, "and retry", name, verb)
			}
		})
	}
}
