package doctor

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

const turnEvictionOff = "make sure eviction is disabled in the server or service settings"

func checkEviction(f *Facts) []Finding {
	const command = "CONFIG SET maxmemory-policy noeviction"
	if f.Info == nil {
		return nil
	}

	e := f.Info.Eviction()
	evicted, _ := f.Info.number("evicted_keys")
	why := "if a lock is evicted, a second process can acquire it while the first is still working"
	switch {
	case e.Scope == flushstate.EvictsNothing:
		return pass("no key is evicted (%s)", e.Policy)
	case e.Policy == "":
		return problem(Note, "the server does not report its eviction policy", why, turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown && evicted > 0:
		return problem(Serious, "the server has evicted "+plural(evicted, "key", "keys")+" under an unrecognized eviction policy ("+e.Policy+")",
			f.consequences(why, "an evicted change never reaches the database"), turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown:
		return warning(codeUnknownEviction, "the server may evict any key: it uses an unrecognized eviction policy ("+e.Policy+")",
			f.consequences(why, "an evicted change never reaches the database"), turnEvictionOff)
	case !e.Limited:
		return problem(Note, "locks could be evicted if maxmemory were set (maxmemory-policy "+e.Policy+")", why, "", command)
	case e.Scope == flushstate.EvictsAnyKey:
		return problem(Serious, "Redis can evict any key when it runs out of memory (maxmemory-policy "+e.Policy+")",
			f.consequences(why, "an evicted change never reaches the database"), "disable eviction; a cache that relies on it needs its own server", command)
	}

	level, what := Warning, "Redis evicts keys with a TTL when it runs out of memory (maxmemory-policy "+e.Policy+")"
	if evicted > 0 {
		level, what = Serious, what+", and has evicted "+plural(evicted, "key", "keys")
	}

	return withCode(codeEviction, problem(level, what, "every lock has a TTL, and "+why, "disable eviction; a cache that relies on it needs its own server", command))
}

func checkMemory(f *Facts) []Finding {
	used, known := f.Info.number("used_memory")
	limit, hasLimit := f.Info.number("maxmemory")
	hostMemory, _ := f.Info.number("total_system_memory")
	scope := f.Info.Eviction().Scope
	isCache := scope == flushstate.EvictsKeysWithTTL || scope == flushstate.EvictsAnyKey
	switch {
	case !known || !hasLimit:
		return nil
	case limit == 0 && hostMemory > 0 && used > hostMemory/10*8:
		return warning(codeHostMemory, fmt.Sprintf("Redis is using %s of the %s of memory on its host, and maxmemory is not set", formatBytes(used), formatBytes(hostMemory)),
			"if the host runs out of memory, the operating system kills Redis and all locks are lost", "free memory, or set a limit", fmt.Sprint("CONFIG SET maxmemory ", hostMemory/10*9))
	case limit == 0:
		return pass("%s in use, no limit set", formatBytes(used))
	case isCache || used < limit/10*9: // a cache is always full
		return pass("%s of %s in use", formatBytes(used), formatBytes(limit))
	}

	level, why := Warning, "at the limit, Redis rejects new locks (OOM) but keeps those already held"
	if used >= limit {
		level = Serious
	}

	return withCode(codeMemory, problem(level, fmt.Sprintf("Redis is using %s of its %s memory limit", formatBytes(used), formatBytes(limit)), f.consequences(why, "keys can't be marked as dirty either"),
		"free memory, or raise the limit", fmt.Sprint("CONFIG SET maxmemory ", limit*2)))
}

// checkWrites reports a failed disk write, after which Redis may reject all writes.
func checkWrites(f *Facts) []Finding {
	const why = "locks can't be acquired or renewed until this is fixed"
	switch {
	case f.Info["rdb_last_bgsave_status"] == "":
		return nil
	case f.Info["aof_last_write_status"] == "err":
		return problem(Serious, "Redis can't write its append-only file and is rejecting all writes (MISCONF)", why, "check the Redis log; the most likely cause is a full disk")
	case f.Info["rdb_last_bgsave_status"] != "err":
		return pass("Redis reports no disk write errors")
	case f.Config["stop-writes-on-bgsave-error"] == "no" || f.snapshotsDisabled() || f.Trials.Lock.succeeded():
		return warning(codeSnapshotFailed, "the last snapshot failed", "a restart would lose all writes since the last successful snapshot", "check the Redis log; the most likely cause is a full disk")
	}

	return problem(Serious, "the last snapshot failed, and Redis is rejecting all writes (MISCONF)", why, "check the Redis log; the most likely cause is a full disk", "BGSAVE")
}

// snapshotsDisabled reports whether RDB snapshots are known to be disabled.
func (f *Facts) snapshotsDisabled() bool {
	save, isKnown := f.Config["save"]
	return isKnown && save == ""
}

// checkPersistence reports the writes that a restart or a crash loses.
func checkPersistence(f *Facts) []Finding {
	lost := f.consequences("if a lock is lost, a second process can acquire it while the first keeps working for up to a third of the TTL",
		"a lost change never reaches the database")
	switch {
	case f.Info["aof_enabled"] == "", f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "":
		return nil
	case f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "always":
		return pass("Redis syncs each write to disk before it responds")
	case f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "no":
		return warning(codeAppendFsync, "a host crash can lose up to 30 seconds of writes (appendfsync no)", lost, "", "CONFIG SET appendfsync everysec")
	case f.Info["aof_enabled"] == "1":
		return problem(Note, "a host crash can lose the last second or two of writes (appendfsync everysec)", lost,
			"this is acceptable for most workloads; appendfsync always prevents it, but makes every write wait for the disk", "CONFIG SET appendfsync always")
	case f.snapshotsDisabled():
		level := Warning
		if f.Flush {
			level = Serious
		}

		return withCode(codeNoPersistence, problem(level, "persistence is disabled, so a Redis restart loses everything", lost, "", "CONFIG SET appendonly yes"))
	}

	return warning(codePersistence, "if Redis crashes, it loses all writes since its last snapshot, which can be an hour old", lost, "", "CONFIG SET appendonly yes")
}

func checkReplicas(f *Facts) []Finding {
	if !f.Info.mayBePrimary() {
		return nil
	}

	if !f.Info.listsReplicas() {
		return problem(Note, "the server does not list its replicas",
			"a failover to a lagging replica can lose locks while their holders are still working", "monitor replication with your provider's tools")
	}

	var findings []Finding
	online := int64(0)
	for _, r := range f.Replicas {
		late := r.Lag > 10
		if r.State == "online" && !late {
			online++
			continue
		}

		what := fmt.Sprintf("replica %s is not up to date (%s)", r.Address, r.State)
		if late {
			what = fmt.Sprintf("replica %s has not responded for %d s", r.Address, r.Lag)
		}

		findings = append(findings, warning(codeReplicaLag, what, "a failover to this replica can lose locks while their holders are still working", "check the replica's log")...)
	}

	if good, known := f.Info.number("min_slaves_good_slaves"); known {
		online = good // the count that Redis itself uses to reject writes
	}

	minReplicas, known := f.setting("min-replicas-to-write")
	if major := f.Info.major(); major > 0 && major < 7 { // before Redis 7, scripts can write regardless of this setting
		known = false
	}

	switch {
	case known && online < minReplicas:
		findings = append(findings, problem(Serious, fmt.Sprintf("Redis is rejecting all writes: it requires %s but has %d (NOREPLICAS)", plural(minReplicas, "replica", "replicas"), online),
			"locks can't be acquired or renewed", "bring the replicas back online; if you removed them on purpose, lower the setting", fmt.Sprint("CONFIG SET min-replicas-to-write ", online))...)
	case known && minReplicas == 0 && len(f.Replicas) > 0:
		fix := "apply these settings on every server, because any of them can become the primary"
		if len(f.Replicas) == 1 {
			fix = "add a second replica first. With only one, this setting blocks all writes while the replica restarts " +
				"and for about 11 s after each planned Sentinel failover, long enough to lose leases with a 10 s TTL. Then " + fix
		}

		findings = append(findings, warning(codeMinReplicas, "a primary that is cut off from its replicas still grants locks (min-replicas-to-write 0)",
			"once a replica is promoted, both servers can grant the same lock for as long as the old primary has clients",
			fix, "CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-max-lag 10")...)
	}

	switch {
	case len(findings) > 0:
		return findings
	case len(f.Replicas) == 0:
		return pass("no replicas")
	case f.Replicas[0].Lag < 0:
		return problem(Note, "the server does not report replication lag",
			"a failover to a lagging replica can lose locks while their holders are still working", "monitor replication with the server's own tools")
	}

	return pass("%s", plural(int64(len(f.Replicas)), "replica, up to date", "replicas, up to date"))
}

func checkKeys(f *Facts) []Finding {
	k := &f.Keys
	if !k.Known {
		return nil
	}

	var findings []Finding
	if k.WrongType.N > 0 {
		findings = append(findings, warning(codeKeyConflict, "another program uses Lockkeeper's keys: "+k.WrongType.String(),
			"the affected locks can't be acquired, or their wait queues don't work", "use a --prefix that no other program uses", "TYPE "+fmt.Sprintf("%q", k.WrongType.Names[0]))...)
	}

	if k.NoTTL.N > 0 {
		findings = append(findings, warning(codeLockTTL, plural(int64(k.NoTTL.N), "lock has", "locks have")+" no TTL: "+k.NoTTL.String(),
			"a lock without a TTL is never released if its holder dies; Lockkeeper does not create such locks", "look up the holder, and delete the key only if no process is using the lock",
			"GET "+fmt.Sprintf("%q", k.NoTTL.Names[0]), "DEL "+fmt.Sprintf("%q", k.NoTTL.Names[0]))...)
	}

	for _, o := range k.UnattendedJobs {
		if o.Since < time.Minute {
			continue // a worker may be about to start
		}

		findings = append(findings, Finding{
			Level:            Note, // only a deploy can start a worker
			What:             fmt.Sprintf("flush job %s has no worker and %s (oldest: %s)", o.Job, plural(o.Changes, "pending change", "pending changes"), formatDuration(o.Since)),
			Why:              "changes accumulate in Redis memory instead of reaching the database",
			Fix:              "start a worker with the job's config file; if the job is obsolete, delete the Redis keys that start with " + strings.TrimSuffix(f.Required.Keys[0], "*") + "flush:{" + o.Job + "}:",
			Commands:         []string{f.CommandBuilder.Line("flush", "run", "-f", "FILE")},
			failsHealthCheck: true,
		})
	}

	counters := k.counters()
	findings = append(findings, counters.check()...)
	if len(findings) > 0 {
		return findings
	}

	text := "no problems found in " + plural(k.Seen, "key", "keys")
	if k.Seen < k.Total {
		text += fmt.Sprintf(" of %d", k.Total)
	}

	if k.Locks > 0 {
		text += ", including " + plural(int64(k.Locks), "lock", "locks")
	}

	if counters.N > 0 {
		text += ", and " + counters.String()
	}

	return pass("%s", text)
}
