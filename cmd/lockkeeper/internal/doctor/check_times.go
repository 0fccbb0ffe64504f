package doctor

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

func checkClock(f *Facts) []Finding {
	const keep = "have each machine keep its time (chrony, or systemd-timesyncd), and never set a clock by hand"
	c := f.Clock
	if !c.Known {
		return nil
	}
	var findings []Finding
	if c.Stepped > 0 {
		findings = append(findings, bad(Warning, fmt.Sprintf("a clock was set by %s, here or at the server, while they were compared", short(c.Stepped)),
			"if the server's clock goes forward, locks expire while their holders still work; if it goes back, locks of dead processes last longer", keep)...)
	}
	if ahead := f.Keys.FenceAhead; ahead > time.Minute {
		findings = append(findings, bad(Warning, fmt.Sprintf("the server's clock was once %s later than it is now: a fence shows it", short(ahead)),
			"the clock was set back, or the keys are from another server; such a step makes locks of dead processes last longer", keep)...)
	}
	if off := c.sure(); off.Abs() > time.Second && c.Stepped == 0 {
		findings = append(findings, bad(Warning, fmt.Sprintf("the server's clock is %s this machine's, give or take %s", direction(c.Ahead), short(c.Error)),
			"one of them is wrong, and will be corrected some day; if the server's clock jumps forward, locks expire early. Schedules use the clock of their machine",
			keep, "timedatectl set-ntp true")...)
	}
	for _, r := range f.Replicas {
		to := r.Clock.against(c)
		if !to.Known || to.sure().Abs() <= core.DefaultMargin(f.TTL) {
			continue
		}
		why := "after a failover to it, locks expire early, while their holders still work"
		if to.Ahead < 0 {
			why = "after a failover to it, locks of dead processes last longer"
		}
		findings = append(findings, bad(Warning, fmt.Sprintf("the clock of the replica %s is %s the primary's, give or take %s", r.Address, direction(to.Ahead), short(to.Error)), why, keep)...)
	}
	if len(findings) > 0 {
		return findings
	}
	return fine("the server's clock is within %s of this machine's", short(c.Ahead.Abs()+c.Error))
}

func direction(ahead time.Duration) string {
	if ahead < 0 {
		return short(-ahead) + " behind"
	}
	return short(ahead) + " ahead of"
}

// checkLatency compares the latency with the time that a renewal has. The client sends a renewal
// after a third of the TTL, and waits for its answer for a quarter of the TTL.
func checkLatency(f *Facts) []Finding {
	l := f.Latency
	if l.N == 0 {
		return nil
	}
	what := fmt.Sprintf("a request takes %s, and the slowest of %d took %s; locks have a TTL of %s", short(l.Median), l.N, short(l.Most), f.TTL)
	fix, commands := "give locks a longer TTL, or find out what makes Redis slow", []string{"CONFIG SET latency-monitor-threshold 100", "LATENCY DOCTOR"}
	if l.Ping > l.Median/2 {
		fix, commands = "give locks a longer TTL, or move closer to Redis: the network takes most of the time", nil
	}
	switch {
	case l.Median >= core.RenewTimeout(f.TTL):
		return bad(Serious, what, "no renewal is answered in time: every lock is lost", fix, commands...)
	case l.Median >= f.TTL/20 || l.Most >= core.RenewTimeout(f.TTL):
		return bad(Warning, what, "a renewal fails if its answer takes longer than a quarter of the TTL; after a few failures, the lock is lost", fix, commands...)
	}
	return fine("%s", what)
}

// longStall is the shortest stall that is worth a finding.
const longStall = 100 * time.Millisecond

// checkStalls reports commands and forks during which the server answered no other client.
func checkStalls(f *Facts) []Finding {
	const why = "meanwhile, Redis answers no other client, and no lock is renewed"
	level := func(took time.Duration) Level {
		if took >= core.RenewTimeout(f.TTL) {
			return Warning
		}
		return Note
	}
	forked, known := f.Info.number("latest_fork_usec")
	fork := time.Duration(forked) * time.Microsecond
	var findings []Finding
	if s := f.Slowest; s.Took >= longStall {
		findings = append(findings, bad(level(s.Took), fmt.Sprintf("the command %s took %s, %s ago", strings.ToUpper(s.Command), short(s.Took), short(s.Ago)), why,
			"find the program that sends it, and have it ask for less at a time (SCAN for KEYS, UNLINK for DEL)", "SLOWLOG GET 10")...)
	}
	if fork >= longStall {
		findings = append(findings, bad(level(fork), "Redis stood still for "+short(fork)+" when it last started to save", why,
			"keep less data on one server, or save on a replica")...)
	}
	if findings == nil && known {
		return fine("no command or fork has blocked the server for long")
	}
	return findings
}

func checkConnections(f *Facts) []Finding {
	var findings []Finding
	most, known := f.Info.number("maxclients")
	if !known {
		most, known = f.setting("maxclients")
	}
	now, hasNow := f.Info.number("connected_clients")
	if known && hasNow && now >= most*8/10 {
		level := Warning
		if now >= most*95/100 {
			level = Serious
		}
		findings = append(findings, bad(level, fmt.Sprintf("%d of %d connections are taken", now, most),
			"when all are taken, a process that has to reconnect can't renew its locks", "find the program that has so many, or raise the limit",
			"CLIENT LIST", fmt.Sprint("CONFIG SET maxclients ", most*2))...)
	}
	idle, hasTimeout := f.setting("timeout")
	if hasTimeout && idle > 0 && time.Duration(idle)*time.Second <= core.RenewInterval(f.TTL) {
		findings = append(findings, bad(Warning, fmt.Sprintf("Redis closes a connection after %d s without a request (timeout)", idle),
			fmt.Sprintf("a lock is renewed every %s, and needs a new connection each time", short(core.RenewInterval(f.TTL))), "", "CONFIG SET timeout 0")...)
	}
	if f.Advice != "" {
		findings = append(findings, bad(Warning, "the client waits too long for a server that has become silent", "it finds the next server only after its locks have expired", f.Advice)...)
	}
	if findings == nil && (known && hasNow) {
		return fine("%d of %d connections are taken", now, most)
	}
	return findings
}

// leastBuffer is enough for the messages to one client: they are short, and a hand-off sends one.
const leastBuffer = 64 << 10

func checkSubscriptions(f *Facts) []Finding {
	var findings []Finding
	alive, known := f.setting("tcp-keepalive")
	if known && alive == 0 {
		findings = append(findings, bad(Warning, "Redis does not notice a client whose machine is gone (tcp-keepalive 0)",
			"if such a client was waiting for a lock, it can still get the lock, and the next waiter loses up to 4 s", "", "CONFIG SET tcp-keepalive 60")...)
	}
	words := strings.Fields(f.Config["client-output-buffer-limit"]) // class, hard limit, soft limit, seconds, ...
	for i := 0; i+3 < len(words); i += 4 {
		hard, _ := strconv.ParseInt(words[i+1], 10, 64)
		if words[i] == "pubsub" && hard > 0 && hard < leastBuffer {
			findings = append(findings, bad(Warning, fmt.Sprintf("Redis ends a subscription when %s of messages wait (client-output-buffer-limit)", plural(hard, "byte", "bytes")),
				"waiters then get no message, and poll for their lock", "", `CONFIG SET client-output-buffer-limit "pubsub 33554432 8388608 60"`)...)
		}
	}
	if findings == nil && known {
		return fine("Redis notices after about %d s that a client is gone", alive)
	}
	return findings
}

func checkScripts(f *Facts) []Finding {
	limit, known := f.setting("lua-time-limit")
	switch {
	case !known:
		return nil
	case limit <= 0:
		return bad(Warning, "a script that never ends can't be killed (lua-time-limit 0)", "Redis answers no client until you kill Redis itself, which loses all writes that are not saved",
			"", "CONFIG SET lua-time-limit 5000")
	}
	return fine("a script that never ends can be killed after %s", time.Duration(limit)*time.Millisecond)
}
