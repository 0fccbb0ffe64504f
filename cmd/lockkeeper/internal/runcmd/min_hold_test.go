package runcmd

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const shortHoldWarning = "the lock may expire before --min-hold"

// A minHoldRun is a quiet run on the lock x. Its command runs until endCommand, and survives SIGHUP.
type minHoldRun struct {
	*clitest.Process
	server  *redistest.Server
	endFile string
}

// startMinHoldRun starts a server, and a run whose hold outlasts its TTL, unless flags override them.
func startMinHoldRun(t *testing.T, flags string) *minHoldRun {
	t.Helper()
	server := redistest.Start(t)
	r := startMinHoldRunAt(t, server.URL(), flags)
	r.server = server
	return r
}

// startMinHoldRunAt is like startMinHoldRun, but leaves it to the caller to set the server.
func startMinHoldRunAt(t *testing.T, url, flags string) *minHoldRun {
	t.Helper()
	r := &minHoldRun{endFile: filepath.Join(t.TempDir(), "end")}
	command := "trap 'echo reloaded >&2' HUP; echo ready >&2; until [ -e " + r.endFile + " ]; do sleep 0.02; done; true"
	args := slices.Concat(strings.Fields("-q --ttl 1h --min-hold 5h"), strings.Fields(flags), []string{"x"})
	r.Process = startScript(t, url, command, args...)
	r.WaitForLog("ready")
	return r
}

func (r *minHoldRun) endCommand() { require.NoError(r.T, os.WriteFile(r.endFile, nil, 0o600)) }

// rejectWrites makes Redis return NOREPLICAS, which is temporary. See min-replicas-to-write in
// https://redis.io/docs/latest/operate/oss_and_stack/management/replication/.
func (r *minHoldRun) rejectWrites() { r.server.Do(r.T, "CONFIG", "SET", "min-replicas-to-write", "1") }

func (r *minHoldRun) acceptWrites() { r.server.Do(r.T, "CONFIG", "SET", "min-replicas-to-write", "0") }

var rejectionCount = regexp.MustCompile(`errorstat_(?:NOREPLICAS|NOPERM):count=(\d+)`)

// rejections counts the requests that Redis has rejected.
func (r *minHoldRun) rejections() int {
	match := rejectionCount.FindStringSubmatch(r.server.Do(r.T, "INFO", "errorstats").(string))
	if match == nil {
		return 0
	}

	count, err := strconv.Atoi(match[1])
	require.NoError(r.T, err)
	return count
}

func (r *minHoldRun) waitForRejection() {
	redistest.WaitFor(r.T, "Redis rejects the hold", func() bool { return r.rejections() > 0 })
}

func (r *minHoldRun) timeLeft() time.Duration {
	return time.Duration(script.Number(r.server.Do(r.T, "PTTL", "lockkeeper:x"))) * time.Millisecond
}

func TestMinHoldIsRetriedUntilRedisRecovers(t *testing.T) {
	t.Parallel()
	redistest.SkipOnRedis6(t, "the error code of a rejected script")
	for _, tt := range []struct{ name, flags string }{
		{name: "mutex"},
		{name: "semaphore", flags: "--slots 2"},
		{name: "read lock", flags: "--shared"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := startMinHoldRun(t, tt.flags)
			r.SendSignal(syscall.SIGHUP) // a reload that the command survives is no reason to give up
			r.WaitForLog("reloaded")
			r.rejectWrites()

			r.endCommand()
			r.waitForRejection()
			r.acceptWrites()

			assert.Equal(t, r.WaitForExit(), cli.ExitOK)
			assert.NotContains(t, r.Stderr(), "lockkeeper:")
			assert.GreaterOrEqual(t, r.timeLeft(), 4*time.Hour)
			assert.LessOrEqual(t, r.timeLeft(), 5*time.Hour)
		})
	}
}

func TestMinHoldOfSlotIsShortenedAfterBriefOutage(t *testing.T) {
	t.Parallel()
	redistest.SkipOnRedis6(t, "the error code of a rejected script")
	r := startMinHoldRun(t, "--slots 2 --min-hold 30m")
	r.rejectWrites()

	r.endCommand()
	r.waitForRejection()
	r.acceptWrites()

	assert.Equal(t, r.WaitForExit(), cli.ExitOK)
	if strings.Contains(r.Stderr(), shortHoldWarning) { // on a busy machine, the outage can outlast cleanupTimeout
		return
	}
	assert.GreaterOrEqual(t, r.timeLeft(), 20*time.Minute)
	assert.LessOrEqual(t, r.timeLeft(), 30*time.Minute, "the slot must not be held for its TTL")
}

func TestMinHoldOutlastsRedisRestart(t *testing.T) {
	testcost.Long(t, "an outage that outlasts the first attempt")
	t.Parallel()
	for _, tt := range []struct {
		name, flags string
		keepsData   bool
	}{
		{name: "mutex", keepsData: true},
		{name: "semaphore", flags: "--slots 2", keepsData: true},
		{name: "mutex without persistence"},
		{name: "semaphore without persistence", flags: "--slots 2"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := startMinHoldRun(t, tt.flags)
			if tt.keepsData {
				r.server.Do(t, "SAVE")
			}
			r.server.Kill()

			r.endCommand()
			time.Sleep(cleanupTimeout + time.Second)
			r.server.Restart()

			assert.Equal(t, r.WaitForExit(), cli.ExitOK, "the command finished under the lock")
			assert.Equal(t, r.timeLeft() > 4*time.Hour, tt.keepsData, r.timeLeft())
			assert.Equal(t, strings.Contains(r.Stderr(), shortHoldWarning), !tt.keepsData, r.Stderr())
		})
	}
}

func TestMinHoldRetriesStopOnSignal(t *testing.T) {
	t.Parallel()
	redistest.SkipOnRedis6(t, "the error code of a rejected script")
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			r := startMinHoldRun(t, "")
			r.rejectWrites()
			r.endCommand()
			r.waitForRejection()

			code := r.SignalAndWait(sig)

			assert.Equal(t, code, cli.ExitOK)
			r.AssertLogged(t, shortHoldWarning)
			assert.LessOrEqual(t, r.rejections(), 75, "half of the attempts that fit in 30 s")
		})
	}
}

func TestMinHoldIsNotRetriedInVain(t *testing.T) {
	t.Parallel()
	denyScripts := func(r *minHoldRun) { r.server.Do(r.T, "ACL", "SETUSER", "default", "-@scripting") }
	rejectWrites := func(r *minHoldRun) {
		redistest.SkipOnRedis6(r.T, "min-replicas-to-write for scripts")
		r.rejectWrites()
	}
	terminate := func(r *minHoldRun) { r.SendSignal(syscall.SIGTERM) }

	for _, tt := range []struct {
		name, flags string
		fail, end   func(*minHoldRun)
		wantCode    int
		wantWarning bool
	}{
		{name: "permanent error", fail: denyScripts, end: (*minHoldRun).endCommand, wantWarning: true},
		{name: "permanent error for a slot", flags: "--slots 2", fail: denyScripts, end: (*minHoldRun).endCommand, wantWarning: true},
		{name: "TTL covers the hold", flags: "--min-hold 30m", fail: rejectWrites, end: (*minHoldRun).endCommand},
		{name: "TTL equals the hold", flags: "--min-hold 1h", fail: rejectWrites, end: (*minHoldRun).endCommand},
		{
			name: "TTL of a slot barely covers the hold", flags: "--min-hold 59m --slots 2",
			fail: rejectWrites, end: (*minHoldRun).endCommand,
		},
		{
			name: "TTL of a slot equals the hold", flags: "--min-hold 1h --slots 2",
			fail: rejectWrites, end: (*minHoldRun).endCommand,
		},
		{
			name: "run was terminated", fail: rejectWrites, end: terminate,
			wantCode: exitSignal + int(syscall.SIGTERM), wantWarning: true,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := startMinHoldRun(t, tt.flags)
			tt.fail(r)

			tt.end(r)

			assert.Equal(t, r.WaitForExit(), tt.wantCode)
			assert.Equal(t, strings.Contains(r.Stderr(), shortHoldWarning), tt.wantWarning, r.Stderr())
			assert.GreaterOrEqual(t, r.timeLeft(), 30*time.Minute, "the lock must be left to its TTL")
			assert.LessOrEqual(t, r.rejections(), 5)
		})
	}
}

func TestMinHoldRetriesEndWithWarning(t *testing.T) {
	testcost.Long(t, "30 s of retries")
	t.Parallel()
	for _, tt := range []struct{ name, flags string }{
		{name: "after the time limit"},
		{name: "when the lock expires", flags: "--ttl 12s"},
		{name: "when the slot expires", flags: "--ttl 12s --slots 2"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := startMinHoldRun(t, tt.flags)
			r.server.Kill()

			r.endCommand()

			assert.Equal(t, r.WaitForExit(), cli.ExitOK)
			r.AssertLogged(t, shortHoldWarning)
		})
	}
}

func TestMinHoldWithSentinel(t *testing.T) {
	testcost.Long(t, "a failover")
	t.Parallel()
	killPrimary := func(s *redistest.Sentinel) { s.Primary().Kill() }
	hangReplicas := func(s *redistest.Sentinel) {
		primary := s.Primary()
		for _, server := range s.Servers {
			if server != primary {
				server.Pause()
			}
		}
	}

	for _, tt := range []struct {
		name, flags string
		fail        func(*redistest.Sentinel)
	}{
		{name: "mutex in a failover", fail: killPrimary},
		{name: "slot in a failover", flags: "--slots 2", fail: killPrimary},
		{name: "mutex with hanging replicas", fail: hangReplicas},
		{name: "slot with hanging replicas", flags: "--slots 2", fail: hangReplicas},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := redistest.StartSentinel(t)
			r := startMinHoldRunAt(t, "redis-sentinel://"+strings.Join(s.Addrs(), ",")+"/"+s.Name, tt.flags)
			tt.fail(s)

			r.endCommand()

			assert.Equal(t, r.WaitForExit(), cli.ExitOK)
			assert.NotContains(t, r.Stderr(), shortHoldWarning)
			r.server = s.Primary()
			assert.GreaterOrEqual(t, r.timeLeft(), 4*time.Hour)
		})
	}
}
