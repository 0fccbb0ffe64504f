package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// tryWait finds out whether the user may wait for replicas, if it has to. No script can try that.
func (p *Patient) tryWait(ctx context.Context, f *Facts) error {
	if !slices.Contains(p.Use.Commands, "wait") {
		return nil
	}
	err := p.Redis.Do(ctx, "WAIT", 0, 1).Err()
	f.LacksWait = err != nil && script.Denied(err.Error())
	return err
}

// checkFailover names the rights and flags that keep a lock with one holder when its server is replaced.
func checkFailover(f *Facts) []Finding {
	findings := slices.Concat(f.missingFailoverRights(), f.missingFailoverFlags())
	if len(f.Unseen) > 0 {
		findings = append(findings, bad(Note, "Redis hides a part of INFO from scripts", "a worker can't notice "+strings.Join(f.Unseen, "; nor "),
			"after a failover or a restart of Redis, run lockkeeper flush verify")...)
	}
	return findings
}

func (f *Facts) missingFailoverRights() (findings []Finding) {
	const why = "a planned failover can give a lock to two holders, and start a guarded tick twice"
	grant := rights.Grant(f.User, []string{"+wait", "+info"})
	switch {
	case f.Topology != cli.Sentinel:
	case f.LacksWait || slices.Contains(f.Rights.Missing, "+info"):
		findings = bad(Warning, "the user "+f.User+" can't wait for replicas", why, "allow that on every server", grant)
	case f.Trials.Lock.Doubt != nil:
		findings = bad(Warning, "a lock "+oneLine(f.Trials.Lock.Doubt), why, "use servers that allow WAIT, and name their replicas to scripts in INFO")
	}
	if slices.ContainsFunc(f.Sentinels, func(v SentinelView) bool { return v.HidesReplicas }) {
		findings = append(findings, bad(Warning, "the user at the Sentinels may not ask them for the replicas", why,
			"allow that on every Sentinel", f.grantAtSentinels("+sentinel|master +sentinel|replicas"))...)
	}
	return findings
}

// grantAtSentinels returns the command that gives rights to the user at the Sentinels.
func (f *Facts) grantAtSentinels(missing string) string {
	return rights.Grant(cmp.Or(f.SentinelUser, "default"), nil) + " " + missing
}

func (f *Facts) missingFailoverFlags() []Finding {
	if pause := f.Locks.FailoverPause; pause > 0 && pause < f.TTL && (f.TTLGiven || f.HasFile) { // any other TTL gives way to the pause
		return bad(Serious, fmt.Sprintf("--%s %s is shorter than the TTL of %s", cli.FailoverPauseFlag, pause, f.TTL),
			"no process starts with it, because a lock that the server has lost may be in use for a whole TTL",
			fmt.Sprintf("give all clients --%s %s or more, or lower the TTL", cli.FailoverPauseFlag, f.TTL+f.timeAlone()))
	}
	if f.Locks.FailoverPause > 0 {
		if findings := f.checkGivenPause(); findings != nil {
			return findings
		}
	}
	what := f.describeLossOfLocks()
	if what == "" {
		return nil
	}
	longest := f.TTL
	if !f.TTLGiven {
		longest = max(longest, cli.DefaultRunTTL)
	}
	pause := longest + f.timeAlone()
	if f.Locks.FailoverPause >= pause && f.Trials.Pause.hasWorked() {
		return fine("--%s %s outlasts locks with a TTL of %s", cli.FailoverPauseFlag, f.Locks.FailoverPause, longest)
	}
	return bad(Note, what, "another process can then get them while their holders still work", f.adviseFlags(longest, pause))
}

// checkGivenPause reports a failover pause of the user's that does not work.
func (f *Facts) checkGivenPause() []Finding {
	const flag = "--" + cli.FailoverPauseFlag
	switch t := f.Trials.Pause; {
	case t.isRefused() && script.Denied(script.Line(t.Err)):
		return bad(Serious, "the user "+f.User+" can't notice a failover", "with "+flag+", no lock can be taken",
			"allow that on every server", rights.Grant(f.User, []string{"+info"}))
	case t.isRefused():
		return bad(Serious, "the server refuses a failover pause: "+script.Line(t.Err), "with "+flag+", no lock can be taken", "leave the flag out, and "+checkTheFence)
	case errors.Is(t.Doubt, replication.ErrNoIdentity):
		return bad(Serious, flag+" does not notice a failover: "+t.Doubt.Error(), "two processes can get the same lock in spite of the flag", checkTheFence)
	}
	return nil
}

const checkTheFence = "have the store that the work writes to check the fence"

// describeLossOfLocks names the event that can lose held locks, or returns "" if the doctor knows of none.
func (f *Facts) describeLossOfLocks() string {
	switch {
	case !f.Info.mayBePrimary():
		return ""
	case !f.Info.tellsReplicas():
		return "a failover of the service can lose locks that are held"
	case len(f.Replicas) > 0:
		return "a crash of the primary can lose locks that are held"
	case f.Info["aof_enabled"] != "1":
		return "a restart of the server can lose locks that are held"
	}
	return ""
}

// adviseFlags advises only the flags with which a trial has worked.
func (f *Facts) adviseFlags(longestTTL, pause time.Duration) string {
	var fix string
	switch t := f.Trials.Pause; {
	case t.isRefused() && script.Denied(script.Line(t.Err)):
		fix = "a failover pause would prevent that, but needs the right +info; without it, " + checkTheFence
	case t.isRefused() || errors.Is(t.Doubt, replication.ErrNoIdentity):
		fix = "a failover pause does not work on this server, so " + checkTheFence
	case !t.hasWorked():
		fix = "the doctor could not try whether a failover pause works here; " + checkTheFence
	default:
		fix = fmt.Sprintf("if no lock has a TTL above %s (see --ttl), give all clients --%s %s: no lock is granted for so long afterwards", longestTTL, cli.FailoverPauseFlag, pause)
		if f.Topology == cli.Sentinel {
			fix += ", also after each planned failover"
		}
	}
	if f.Trials.Replica.hasWorked() {
		fix += fmt.Sprintf("; --%s 1 makes the loss rare, also that of a tick's claim, but stops the work while there is no replica", cli.ReplicasFlag)
	}
	return fix
}

// timeAlone returns how long a primary that is cut off can go on to renew locks. If the server hides its
// settings, those of a new Redis count.
func (f *Facts) timeAlone() time.Duration {
	if f.Info.tellsReplicas() && len(f.Replicas) == 0 {
		return 0
	}
	if f.Topology == cli.Cluster {
		if ms, known := f.setting("cluster-node-timeout"); known {
			return time.Duration(ms) * time.Millisecond
		}
		return 15 * time.Second
	}
	lag, known := f.setting("min-replicas-max-lag")
	if !known {
		lag = 10
	}
	return time.Duration(lag+2) * time.Second // it counts the lag in whole seconds, once a second
}
