package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// tryWait checks the permission for WAIT, if it is required. WAIT can't be tested from a script.
func (t *Target) tryWait(ctx context.Context, f *Facts) {
	if !slices.Contains(t.Required.Commands, "wait") {
		return
	}

	err := t.Redis.Do(ctx, "WAIT", 0, 1).Err()
	f.LacksWait = err != nil && script.Denied(err.Error())
}

// checkFailover reports missing permissions and flags that preserve mutual exclusion during a failover.
func checkFailover(f *Facts) []Finding {
	findings := slices.Concat(f.missingFailoverPermissions(), f.missingFailoverFlags())
	if len(f.Unseen) > 0 {
		findings = append(findings, Finding{
			Level:    Note,
			What:     "Redis hides some INFO fields from scripts",
			Why:      "a worker can't detect " + strings.Join(f.Unseen, "; nor "),
			Fix:      "verify the tables after a Redis failover or restart",
			Commands: []string{f.FlushOrigin.Command("verify")},
		})
	}

	return findings
}

func (f *Facts) missingFailoverPermissions() (findings []Finding) {
	const why = "a planned failover can leave a lock with two holders and run a guarded job twice for the same tick"
	grant := acl.Grant(f.User, []string{"+wait", "+info"})
	switch {
	case f.Topology != cli.Sentinel:
	case f.LacksWait || slices.Contains(f.Permissions.Missing, "+info"):
		findings = []Finding{{
			Level:    Warning,
			Code:     codeNoWait,
			What:     "user " + f.User + " lacks permission to wait for replicas",
			Why:      why,
			Fix:      "grant access on every server",
			Commands: []string{grant},
		}}
	case f.Trials.Lock.Warning != nil:
		findings = []Finding{{
			Level: Warning,
			Code:  codeNoWait,
			What:  "a lock " + oneLine(f.Trials.Lock.Warning),
			Why:   why,
			Fix:   "use servers that allow WAIT and let scripts read the replica list from INFO",
		}}
	}

	if slices.ContainsFunc(f.Sentinels, func(v SentinelView) bool { return v.HidesReplicas }) {
		findings = append(findings, Finding{
			Level:    Warning,
			Code:     codeSentinelACL,
			What:     "the Sentinel user lacks permission to list replicas",
			Why:      why,
			Fix:      "grant access on every Sentinel",
			Commands: []string{f.grantAtSentinels("+sentinel|master +sentinel|replicas")},
		})
	}

	return findings
}

// grantAtSentinels returns the command that grants permissions to the Sentinel user.
func (f *Facts) grantAtSentinels(missing string) string {
	return acl.Grant(cmp.Or(f.SentinelUser, "default"), nil) + " " + missing
}

func (f *Facts) missingFailoverFlags() []Finding {
	configured := f.Locks.FailoverPause
	hasExplicitTTL := f.TTLGiven || f.HasFile // a default TTL is lowered to fit the pause
	if configured > 0 && configured < f.TTL && hasExplicitTTL {
		return []Finding{{
			Level: Serious,
			What:  fmt.Sprintf("--%s %s is shorter than the TTL of %s", cli.FailoverPauseFlag, configured, f.TTL),
			Why: "processes refuse to start with this value, " +
				"because a lock that the server lost can stay in use for a full TTL",
			Fix: fmt.Sprintf("give all clients --%s %s or more, or lower %s",
				cli.FailoverPauseFlag, f.TTL+f.splitBrainWindow(), f.nameTTL()),
		}}
	}

	if configured > 0 {
		if findings := f.checkConfiguredPause(); findings != nil {
			return findings
		}
	}

	what := f.describeLossOfLocks()
	if what == "" {
		return nil
	}

	longest := f.longestTTL()
	needed := longest + f.splitBrainWindow()
	if configured >= needed && f.Trials.Pause.succeeded() {
		return pass("--%s %s is long enough for locks with a TTL of %s", cli.FailoverPauseFlag, configured, longest)
	}

	return []Finding{{
		Level: Note,
		What:  what,
		Why:   "a second process can then acquire a lock while the first is still working",
		Fix:   f.adviseFlags(longest, needed),
	}}
}

// longestTTL returns the TTL that a failover pause must cover. Without --ttl, that includes lockkeeper run's default.
func (f *Facts) longestTTL() time.Duration {
	if f.TTLGiven {
		return f.TTL
	}

	return max(f.TTL, cli.DefaultRunTTL)
}

// checkConfiguredPause reports a configured failover pause that doesn't work.
func (f *Facts) checkConfiguredPause() []Finding {
	const flag = "--" + cli.FailoverPauseFlag
	switch t := f.Trials.Pause; {
	case t.isRejected() && script.Denied(script.ErrorText(t.Err)):
		return []Finding{{
			Level:    Serious,
			What:     "user " + f.User + " lacks permission to detect a failover",
			Why:      "with " + flag + ", locks can't be acquired",
			Fix:      "grant access on every server",
			Commands: []string{acl.Grant(f.User, []string{"+info"})},
		}}
	case t.isRejected():
		return []Finding{{
			Level: Serious,
			What:  "the failover pause does not work on this server: " + script.ErrorText(t.Err),
			Why:   "with " + flag + ", locks can't be acquired",
			Fix:   "remove the flag and " + checkTheFence,
		}}
	case errors.Is(t.Warning, replication.ErrNoIdentity):
		return []Finding{{
			Level: Serious,
			What:  flag + " can't detect a failover: " + t.Warning.Error(),
			Why:   "two processes can hold the same lock despite the flag",
			Fix:   checkTheFence,
		}}
	}

	return nil
}

const checkTheFence = "check the fencing token wherever the holder writes data"

// describeLossOfLocks describes the event that can lose held locks, or returns "" if none is known.
func (f *Facts) describeLossOfLocks() string {
	switch {
	case !f.Info.mayBePrimary():
		return ""
	case !f.Info.listsReplicas():
		return "held locks can be lost if the service fails over"
	case len(f.Replicas) > 0:
		return "held locks can be lost if the primary crashes"
	case f.Info["aof_enabled"] != "1":
		return "held locks can be lost if the server restarts"
	}

	return ""
}

// adviseFlags recommends failover flags, but only those whose trial succeeded.
func (f *Facts) adviseFlags(longestTTL, pause time.Duration) string {
	var fix string
	switch t := f.Trials.Pause; {
	case t.isRejected() && script.Denied(script.ErrorText(t.Err)):
		fix = "a failover pause would prevent this, but requires the +info permission; without it, " + checkTheFence
	case t.isRejected() || errors.Is(t.Warning, replication.ErrNoIdentity):
		fix = "a failover pause does not work on this server, so " + checkTheFence
	case !t.succeeded():
		fix = "the failover pause could not be tested on this server; " + checkTheFence
	default:
		fix = fmt.Sprintf("if your longest TTL is at most %s (see --ttl), give all clients --%s %s, "+
			"which blocks new locks for that long after such an event", longestTTL, cli.FailoverPauseFlag, pause)
		if f.Topology == cli.Sentinel {
			fix += " and after each planned failover"
		}
	}

	if f.Trials.Replica.succeeded() {
		fix += fmt.Sprintf("; --%s 1 makes it rare to lose a lock or a tick's claim, "+
			"but stops all work while no replica is available", cli.ReplicasFlag)
	}

	return fix
}

// splitBrainWindow returns how long a partitioned primary can keep renewing locks. It assumes the Redis defaults for
// settings that the server hides.
func (f *Facts) splitBrainWindow() time.Duration {
	if f.hasNoReplica() {
		return 0
	}

	if f.Topology == cli.Cluster {
		if timeout, isKnown := f.clusterNodeTimeout(); isKnown {
			return timeout
		}

		return 15 * time.Second
	}

	lag, isKnown := f.setting("min-replicas-max-lag")
	if !isKnown {
		lag = maxReplicaLag
	}

	return time.Duration(lag+2) * time.Second // Redis checks the lag once a second, in whole seconds
}
