package doctor

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// checkClock reports clocks that jump or disagree. Locks expire by the server's clock.
func checkClock(f *Facts) []Finding {
	const keep = "synchronize every host's clock with NTP (chrony or systemd-timesyncd), and never set it manually"
	c := f.Clock
	if !c.Known {
		return nil
	}

	var findings []Finding
	if c.Stepped > 0 {
		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeClockJump,
			What: fmt.Sprintf("the clock on this host or the server jumped by %s during the check",
				formatDuration(c.Stepped)),
			Why: "if the server clock jumps forward, locks expire while their holders " +
				"are still working; if it jumps back, locks of dead processes last longer",
			Fix: keep,
		})
	}

	if ahead := f.Keys.FenceAhead; ahead > time.Minute {
		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeFenceAhead,
			What:  fmt.Sprintf("a stored fencing token is %s ahead of the server clock", formatDuration(ahead)),
			Why: "either the keys came from another server, or the clock was set back, " +
				"which makes locks of dead processes last longer",
			Fix: keep,
		})
	}

	if c.minOffset() > time.Second && c.Stepped == 0 {
		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeClock,
			What: fmt.Sprintf("the server clock is %s this host's (+/- %s)",
				direction(c.Ahead), formatDuration(c.Error)),
			Why: "one of the clocks is wrong. If a correction moves the server clock forward, " +
				"locks expire early. Schedulers use their own host's clock",
			Fix:      keep,
			Commands: []string{"timedatectl set-ntp true"},
		})
	}

	for _, r := range f.Replicas {
		to := r.Clock.relativeTo(c)
		if !to.Known || to.minOffset() <= core.DefaultMargin(f.TTL) {
			continue
		}

		why := "after a failover to this replica, locks expire early, while their holders are still working"
		if to.Ahead < 0 {
			why = "after a failover to this replica, locks of dead processes last longer"
		}

		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeReplicaClock,
			What: fmt.Sprintf("the clock on replica %s is %s the primary's (+/- %s)",
				r.Address, direction(to.Ahead), formatDuration(to.Error)),
			Why: why,
			Fix: keep,
		})
	}

	if len(findings) > 0 {
		return findings
	}

	return pass("the server clock is within %s of this host's", formatDuration(c.Ahead.Abs()+c.Error))
}

func direction(ahead time.Duration) string {
	if ahead < 0 {
		return formatDuration(-ahead) + " behind"
	}

	return formatDuration(ahead) + " ahead of"
}

// checkLatency compares the latency with the renewal timeout. The client renews after a third of the TTL, and waits up
// to a quarter of the TTL for the reply.
func checkLatency(f *Facts) []Finding {
	latency := f.Latency
	if latency.N == 0 {
		return nil
	}

	what := fmt.Sprintf("median latency is %s, and the slowest of %d requests took %s; the lock TTL is %s",
		formatDuration(latency.Median), latency.N, formatDuration(latency.Max), f.TTL)
	timeout := core.RenewTimeout(f.TTL)
	if latency.Median < f.TTL/20 && max(latency.Median, latency.Max) < timeout {
		return pass("%s", what)
	}

	finding := Finding{
		Level: Warning,
		Code:  codeLatency,
		What:  what,
		Why:   "a renewal times out after a quarter of the TTL, and the lock is lost after a few failed renewals",
		Fix:   "increase " + f.nameTTL() + ", or investigate why Redis is slow, starting with its SLOWLOG",
	}
	if latency.Median >= timeout {
		finding.Level = Serious
		finding.Why = "renewals time out, so every lock is lost"
	}

	if latency.Ping > latency.Median/2 {
		finding.Fix = "most of the latency comes from the network; increase " + f.nameTTL() + " or move closer to Redis"
	}

	return []Finding{finding}
}

// longStall is the threshold for reporting a stall.
const longStall = 100 * time.Millisecond

// checkStalls reports slow commands and forks that blocked the server.
func checkStalls(f *Facts) []Finding {
	const why = "while Redis is blocked, it serves no other clients and locks can't be renewed"
	timeout := core.RenewTimeout(f.TTL)
	forked, known := f.Info.number("latest_fork_usec")
	fork := time.Duration(forked) * time.Microsecond
	var findings []Finding
	if s := f.Slowest; s.Took >= longStall {
		findings = append(findings, Finding{
			Level: warningIf(s.Took >= timeout),
			Code:  codeSlowCommand,
			What: fmt.Sprintf("a slow %s command took %s (%s ago)",
				strings.ToUpper(s.Command), formatDuration(s.Took), formatDuration(s.Ago)),
			Why: why,
			Fix: "change the program that sends it to work incrementally " +
				"(SCAN instead of KEYS, UNLINK instead of DEL)",
			Commands: []string{"SLOWLOG GET 10"},
		})
	}

	if fork >= longStall {
		findings = append(findings, Finding{
			Level: warningIf(fork >= timeout),
			Code:  codeSlowFork,
			What:  "Redis was blocked for " + formatDuration(fork) + " the last time it forked to save its data",
			Why:   why,
			Fix:   "increase " + f.nameTTL() + ", or store less data per server",
		})
	}

	if findings == nil && known {
		return pass("no command or fork has blocked the server for long")
	}

	return findings
}

// checkConnections reports limits and timeouts that can keep a client from renewing its locks.
func checkConnections(f *Facts) []Finding {
	var findings []Finding
	limit, known := f.Info.number("maxclients")
	if !known {
		limit, known = f.setting("maxclients")
	}

	now, hasNow := f.Info.number("connected_clients")
	if known && hasNow && now >= limit*8/10 {
		level := Warning
		if now >= limit*95/100 {
			level = Serious
		}

		findings = append(findings, Finding{
			Level: level,
			Code:  codeConnections,
			What:  fmt.Sprintf("%d of %d connections are in use", now, limit),
			Why:   "at the limit, a process that needs to reconnect can't renew its locks",
			Fix: "find out which program holds the connections. " +
				"Each one uses memory and a file descriptor, so raise the limit only if they are needed",
			Commands: []string{"CLIENT LIST", fmt.Sprint("CONFIG SET maxclients ", limit*2)},
		})
	}

	idle, hasTimeout := f.setting("timeout")
	if hasTimeout && idle > 0 && time.Duration(idle)*time.Second <= core.RenewInterval(f.TTL) {
		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeIdleTimeout,
			What:  fmt.Sprintf("Redis closes connections that are idle for %d s (timeout)", idle),
			Why: fmt.Sprintf("locks are renewed every %s, so each renewal has to reconnect",
				formatDuration(core.RenewInterval(f.TTL))),
			Fix: "if reconnecting is fast, accept this warning. " +
				"Without the timeout, Redis also keeps the connections that other programs leak",
			Commands: []string{"CONFIG SET timeout 0"},
		})
	}

	if f.Advice != "" {
		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeClientTimeout,
			What:  "the client waits too long for an unresponsive server",
			Why:   "its locks expire before it switches to another server",
			Fix:   f.Advice,
		})
	}

	if findings == nil && (known && hasNow) {
		return pass("%d of %d connections are in use", now, limit)
	}

	return findings
}

// minPubSubBuffer is a sufficient output buffer for one subscriber: messages are short, and a handoff sends only one.
const minPubSubBuffer = 64 << 10

// checkSubscriptions reports settings that delay the handoff of a lock to the next waiter.
func checkSubscriptions(f *Facts) []Finding {
	var findings []Finding
	alive, known := f.setting("tcp-keepalive")
	if known && alive == 0 {
		findings = append(findings, Finding{
			Level:    Warning,
			Code:     codeKeepalive,
			What:     "Redis can't detect that a client's host is down (tcp-keepalive 0)",
			Why:      "a lock can be handed to a dead waiter, which delays the next waiter by up to 4 s",
			Commands: []string{"CONFIG SET tcp-keepalive 60"},
		})
	}

	words := strings.Fields(f.Config["client-output-buffer-limit"]) // class, hard limit, soft limit, seconds, ...
	for i := 0; i+3 < len(words); i += 4 {
		hard, _ := strconv.ParseInt(words[i+1], 10, 64)
		if words[i] == "pubsub" && hard > 0 && hard < minPubSubBuffer {
			findings = append(findings, Finding{
				Level: Warning,
				Code:  codePubSubBuffer,
				What: fmt.Sprintf("Redis disconnects a subscriber once %s of messages are buffered "+
					"(client-output-buffer-limit)", plural(hard, "byte", "bytes")),
				Why:      "waiters then miss notifications and fall back to polling",
				Commands: []string{`CONFIG SET client-output-buffer-limit "pubsub 33554432 8388608 60"`},
			})
		}
	}

	if findings == nil && known {
		return pass("Redis detects dead clients after about %d s", alive)
	}

	return findings
}

// checkScripts reports a server on which SCRIPT KILL can never run.
func checkScripts(f *Facts) []Finding {
	limit, known := f.setting("lua-time-limit")
	switch {
	case !known:
		return nil
	case limit <= 0:
		return []Finding{{
			Level:    Warning,
			Code:     codeScriptLimit,
			What:     "a runaway script can't be killed (lua-time-limit 0)",
			Why:      "it would block all clients until you kill Redis, which loses all unsaved writes",
			Fix:      "with a limit, other clients get BUSY errors instead of waiting while a script runs for longer",
			Commands: []string{"CONFIG SET lua-time-limit 5000"},
		}}
	}

	return pass("a runaway script can be killed after %s", time.Duration(limit)*time.Millisecond)
}
