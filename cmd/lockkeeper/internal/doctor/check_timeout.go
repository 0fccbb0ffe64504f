package doctor

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// The failover timeout also decides how often the application loses writes. So these checks advise a TTL that fits the
// timeout, and print no command.

const (
	electionTime = 1800 * time.Millisecond // from detection until clients find the new primary

	usualTimeout = 5 * time.Second // as in Redis's Sentinel and Cluster tutorials
	hastyTimeout = 2 * time.Second // below this, one slow command or fork can cause a failover
)

// A detector describes how Sentinel or Redis Cluster finds out that a primary is unresponsive.
type detector struct {
	setting string // the name of its timeout
	members string // where that is set

	// pingInterval returns the longest wait for the ping that starts the timeout.
	pingInterval func(timeout time.Duration) time.Duration
}

var (
	sentinelDetector = detector{
		setting:      "down-after-milliseconds",
		members:      "every Sentinel",
		pingInterval: func(timeout time.Duration) time.Duration { return min(timeout, time.Second) },
	}
	clusterDetector = detector{
		setting:      "cluster-node-timeout",
		members:      "every node",
		pingInterval: func(timeout time.Duration) time.Duration { return timeout / 2 },
	}
)

// outage returns the longest time without a primary.
func (d detector) outage(timeout time.Duration) time.Duration {
	return d.pingInterval(timeout) + timeout + electionTime
}

// neededTTL applies the rule in docs/guides/library.md#choose-a-ttl.
func (d detector) neededTTL(timeout time.Duration) time.Duration {
	return 3*d.outage(timeout) + 2*time.Second
}

// checkSlowFailover reports a timeout under which leases can expire before a failover completes.
// The advice includes the extra 2 s of neededTTL, but the decision to warn doesn't.
func (f *Facts) checkSlowFailover(d detector, timeout time.Duration) []Finding {
	// The first third of the TTL passes before a renewal starts, and lockkeeper run reserves the last third for stopping
	// its command.
	renewalTime := core.RenewInterval(f.TTL)
	outage := d.outage(timeout)
	if outage <= renewalTime {
		return nil
	}

	fix := f.adviseTTL(d, timeout)
	if timeout > usualTimeout {
		fix += fmt.Sprintf(". If you accept that a stall of %s can cause a failover, which loses writes of every "+
			"application, you can instead use a TTL of %s and then lower %s to %d",
			usualTimeout, formatSeconds(d.neededTTL(usualTimeout)), d.setting, usualTimeout.Milliseconds())
	}

	return []Finding{{
		Level: Warning,
		Code:  codeSlowFailover,
		What: fmt.Sprintf("a failover can take %s, but a lock with a TTL of %s may have only %s left to be renewed",
			formatDuration(outage), f.TTL, formatDuration(renewalTime)),
		Why: "locks can't be acquired or renewed during a failover, so holders lose them",
		Fix: fix,
	}}
}

// checkHastyFailover reports a timeout under which a short stall causes a failover. It is only a note, because a short
// timeout also lets locks survive a failover.
func (f *Facts) checkHastyFailover(d detector, timeout time.Duration) []Finding {
	if timeout >= hastyTimeout {
		return nil
	}

	fix := fmt.Sprintf("%s. Finally, raise %s to %d on %s",
		f.adviseTTL(d, usualTimeout), d.setting, usualTimeout.Milliseconds(), d.members)
	return []Finding{{
		Level: Note,
		What:  fmt.Sprintf("a short stall of the primary can cause a failover (%s %d)", d.setting, timeout.Milliseconds()),
		Why:   "a failover loses the latest writes of every application on this server",
		Fix:   fix,
	}}
}

// adviseTTL returns the steps after which leases outlast a failover with this timeout. The pause comes first, because
// processes refuse to start with a TTL above it.
func (f *Facts) adviseTTL(d detector, timeout time.Duration) string {
	window := f.splitBrainWindow()
	if f.Topology == cli.Cluster {
		window = timeout
	}

	ttl := d.neededTTL(timeout)
	pause := max(ttl, f.longestTTL()) + window
	return f.describeScheduleTTL() + fmt.Sprintf("if you use --%s, first raise it to at least %s on all clients. "+
		"Then raise %s, which is also how long a crashed holder blocks the others, to at least %s",
		cli.FailoverPauseFlag, formatSeconds(pause), f.nameTTL(), formatSeconds(ttl))
}

// nameTTL refers to the lock TTL and the setting that changes it.
func (f *Facts) nameTTL() string {
	if f.HasFile {
		return "the lock TTL (ttl in the config file)"
	}

	return "the lock TTL (run --ttl, ttl in a config file, or Config.TTL)"
}

// describeScheduleTTL returns the text that precedes the steps for a schedule with the default TTL, or "".
func (f *Facts) describeScheduleTTL() string {
	if f.Schedule == nil || f.Schedule.File.RunTTL == 0 {
		return ""
	}

	text := "by default, a guarded run survives an outage of 15s, except in the last 30s before its next tick. " +
		"If that is enough, keep the TTL and use --ignore " + string(codeSlowFailover) + ". Otherwise, "
	if f.Schedule.File.Crontab != nil {
		text += "switch to a config file, because a crontab can't set the TTL; "
	}

	return text
}

// formatSeconds rounds d up to whole seconds.
func formatSeconds(d time.Duration) string {
	return fmt.Sprintf("%ds", (d+time.Second-1)/time.Second)
}
