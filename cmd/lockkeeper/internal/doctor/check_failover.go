package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// tryWait finds out whether the user may wait for replicas, if it has to. No script can try that.
func (p *Patient) tryWait(ctx context.Context, f *Facts) error {
	if !slices.Contains(p.Use.Commands, "wait") {
		return nil
	}
	err := p.Redis.Do(ctx, "WAIT", 0, 1).Err()
	f.LacksWait = err != nil && (script.Denied(err.Error()) || strings.Contains(err.Error(), "unknown command"))
	return err
}

// checkFailover names the rights and flags that keep a lock with one holder when its server is replaced.
func checkFailover(f *Facts) []Finding {
	return append(f.missingFailoverRights(), f.missingFailoverFlags()...)
}

func (f *Facts) missingFailoverRights() (findings []Finding) {
	const why = "a planned failover can give a lock to two holders, and start a guarded tick twice"
	grant := rights.Grant(f.User, []string{"+wait", "+info"})
	switch what := "the user " + f.User + " can't wait for replicas"; {
	case f.LacksWait && f.Locks.Replicas > 0:
		findings = bad(Serious, what, "with --"+cli.ReplicasFlag+", no lock can be taken", "allow that on every server", grant)
	case f.Topology == cli.Sentinel && (f.LacksWait || slices.Contains(f.Rights.Missing, "+info")):
		findings = bad(Warning, what, why, "allow that on every server", grant)
	}
	if f.Locks.FailoverPause > 0 && slices.Contains(f.Rights.Missing, "+info") {
		findings = append(bad(Serious, "the user "+f.User+" can't notice a failover", "with --"+cli.FailoverPauseFlag+", no lock can be taken",
			"allow that on every server", rights.Grant(f.User, []string{"+info"})), findings...)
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
	if f.Info["role"] != "master" {
		return nil
	}
	replicas := len(f.Replicas)
	if f.Locks.Replicas > replicas {
		return bad(Serious, fmt.Sprintf("--%s is %d, but the server has %s", cli.ReplicasFlag, f.Locks.Replicas, plural(int64(replicas), "replica", "replicas")),
			"no lock can be taken", "bring the replicas back, or lower the number")
	}
	what := "a crash of the primary can lose locks that are held"
	if replicas == 0 {
		if f.Info["aof_enabled"] != "0" {
			return nil
		}
		what = "a restart of the server can lose locks that are held"
	}
	longest := f.TTL
	if !f.TTLGiven {
		longest = max(longest, cli.DefaultRunTTL)
	}
	pause := longest + f.timeAlone()
	if f.Locks.FailoverPause >= pause {
		return fine("--%s %s outlasts locks with a TTL of %s", cli.FailoverPauseFlag, f.Locks.FailoverPause, longest)
	}
	fix := fmt.Sprintf("if no lock has a TTL above %s (see --ttl), give all clients --%s %s: no lock is granted for so long afterwards", longest, cli.FailoverPauseFlag, pause)
	if f.Topology == cli.Sentinel {
		fix += ", also after each planned failover"
	}
	if replicas > 0 && f.Topology != cli.Sentinel && f.Locks.Replicas == 0 {
		fix += fmt.Sprintf("; --%s 1 makes the loss rare, also that of a tick's claim, but stops the work while there is no replica", cli.ReplicasFlag)
	}
	return bad(Note, what, "another process can then get them while their holders still work", fix)
}

// timeAlone returns how long a primary that is cut off can go on to renew locks. If the server hides its
// settings, those of a new Redis count.
func (f *Facts) timeAlone() time.Duration {
	if len(f.Replicas) == 0 {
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
