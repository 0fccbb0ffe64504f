package doctor

import (
	"fmt"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Advice that the take check shares with the eviction and persistence checks.
const (
	avoidEviction = "use a separate server with the noeviction policy. Don't disable eviction on a cache: " +
		"once it is full, it would reject the writes of every application"
	lookUpEviction = "look up the policy in the server or service settings. If it evicts keys, " + avoidEviction

	enableAOF = "an append-only file costs disk space and I/O, and creating it forks the server. " +
		"Editing only the config file makes Redis restart empty, so enable it on the running server first, " +
		"and edit the file once INFO persistence shows that the rewrite has succeeded (see docs/operations/redis.md)"
	acceptEverysec = "this is acceptable for most workloads; " +
		"appendfsync always prevents it, but makes the writes of every application wait for the disk"
)

// checkEviction reports an eviction policy under which Redis can delete locks or pending changes.
func checkEviction(f *Facts) []Finding {
	const (
		lockRisk  = "if a lock is evicted, a second process can acquire it while the first is still working"
		flushRisk = "an evicted change never reaches the database"
	)
	if f.Info == nil {
		return nil
	}

	eviction := f.Info.eviction()
	evicted, _ := f.Info.number("evicted_keys")
	switch {
	case eviction.Scope == flushstate.EvictsNothing:
		return pass("no key is evicted (%s)", eviction.Policy)
	case eviction.Policy == "":
		return []Finding{{
			Level: Note,
			What:  "the server does not report its eviction policy",
			Why:   lockRisk,
			Fix:   lookUpEviction,
		}}
	case eviction.Scope == flushstate.EvictsUnknown && evicted > 0:
		return []Finding{{
			Level: Serious,
			What: fmt.Sprintf("the server has evicted %s under an unrecognized eviction policy (%s)",
				plural(evicted, "key", "keys"), eviction.Policy),
			Why: f.consequences(lockRisk, flushRisk),
			Fix: lookUpEviction,
		}}
	case eviction.Scope == flushstate.EvictsUnknown:
		return []Finding{{
			Level: Warning,
			Code:  codeUnknownEviction,
			What:  "the server may evict any key: it uses an unrecognized eviction policy (" + eviction.Policy + ")",
			Why:   f.consequences(lockRisk, flushRisk),
			Fix:   lookUpEviction,
		}}
	case !eviction.Limited:
		return []Finding{{
			Level: Note,
			What:  "locks could be evicted if maxmemory were set (maxmemory-policy " + eviction.Policy + ")",
			Why:   lockRisk,
			Fix:   "if this server needs a memory limit, " + avoidEviction,
		}}
	case eviction.Scope == flushstate.EvictsAnyKey:
		return []Finding{{
			Level: Serious,
			What:  "Redis can evict any key when it runs out of memory (maxmemory-policy " + eviction.Policy + ")",
			Why:   f.consequences(lockRisk, flushRisk),
			Fix:   avoidEviction,
		}}
	}

	finding := Finding{
		Level: Warning,
		Code:  codeEviction,
		What:  "Redis evicts keys with a TTL when it runs out of memory (maxmemory-policy " + eviction.Policy + ")",
		Why:   "every lock has a TTL, and " + lockRisk,
		Fix:   avoidEviction,
	}
	if evicted > 0 {
		finding.Level = Serious
		finding.What += ", and has evicted " + plural(evicted, "key", "keys")
	}

	return []Finding{finding}
}

// checkMemory reports a server that is close to its memory limit, or to its host's if it has none.
func checkMemory(f *Facts) []Finding {
	used, knowsUsed := f.Info.number("used_memory")
	limit, knowsLimit := f.Info.number("maxmemory")
	if !knowsUsed || !knowsLimit {
		return nil
	}

	if limit == 0 {
		return f.checkHostMemory(used)
	}

	scope := f.Info.eviction().Scope
	isCache := scope == flushstate.EvictsKeysWithTTL || scope == flushstate.EvictsAnyKey // a cache is always full
	hasRoom := used < limit/10*9
	if isCache || hasRoom {
		return pass("%s of %s in use", formatBytes(used), formatBytes(limit))
	}

	finding := Finding{
		Level: Warning,
		Code:  codeMemory,
		What:  fmt.Sprintf("Redis is using %s of its %s memory limit", formatBytes(used), formatBytes(limit)),
		Why: f.consequences(
			"at the limit, Redis rejects new locks (OOM) but keeps those already held",
			"keys can't be marked as dirty either"),
		Fix: "free memory; if the host or container has memory to spare, you can raise maxmemory instead",
	}
	if used >= limit {
		finding.Level = Serious
	}

	return []Finding{finding}
}

// checkHostMemory checks the memory usage of a server without maxmemory.
func (f *Facts) checkHostMemory(used int64) []Finding {
	total, _ := f.Info.number("total_system_memory")
	isNearlyFull := total > 0 && used > total/10*8
	if !isNearlyFull {
		return pass("%s in use, no limit set", formatBytes(used))
	}

	return []Finding{{
		Level: Warning,
		Code:  codeHostMemory,
		What: fmt.Sprintf("Redis is using %s of the %s of memory on its host, and maxmemory is not set",
			formatBytes(used), formatBytes(total)),
		Why: "if the host runs out of memory, the operating system kills Redis and all locks are lost",
		Fix: "free memory, or add more to the host. At maxmemory, Redis rejects writes or evicts keys, " +
			"so set that limit only well above the usage",
	}}
}

// checkWrites reports a failed disk write, after which Redis may reject all writes.
func checkWrites(f *Facts) []Finding {
	const (
		locksFail   = "locks can't be acquired or renewed until this is fixed"
		checkTheLog = "check the Redis log; the most likely cause is a full disk"
	)

	snapshotStatus := f.Info["rdb_last_bgsave_status"]
	acceptsWrites := f.Config["stop-writes-on-bgsave-error"] == "no" || f.snapshotsDisabled() ||
		f.Trials.Lock.succeeded()
	switch {
	case snapshotStatus == "":
		return nil
	case f.Info["aof_last_write_status"] == "err":
		return []Finding{{
			Level: Serious,
			What:  "Redis can't write its append-only file and is rejecting all writes (MISCONF)",
			Why:   locksFail,
			Fix:   checkTheLog,
		}}
	case snapshotStatus != "err":
		return pass("Redis reports no disk write errors")
	case acceptsWrites:
		return []Finding{{
			Level: Warning,
			Code:  codeSnapshotFailed,
			What:  "the last snapshot failed",
			Why:   "a restart would lose all writes since the last successful snapshot",
			Fix:   checkTheLog,
		}}
	}

	return []Finding{{
		Level:    Serious,
		What:     "the last snapshot failed, and Redis is rejecting all writes (MISCONF)",
		Why:      locksFail,
		Fix:      checkTheLog + ". Once that is fixed, a successful snapshot ends the error",
		Commands: []string{"BGSAVE"},
	}}
}

// snapshotsDisabled reports whether RDB snapshots are known to be disabled.
func (f *Facts) snapshotsDisabled() bool {
	save, isKnown := f.Config["save"]
	return isKnown && save == ""
}

// checkPersistence reports the writes that a restart or a crash loses.
func checkPersistence(f *Facts) []Finding {
	risk := f.consequences(
		"if a lock is lost, a second process can acquire it while the first keeps working for up to a third of the TTL",
		"a lost change never reaches the database")
	switch {
	case f.Info["aof_enabled"] == "":
		return nil
	case f.Info["aof_enabled"] == "1":
		return checkAppendFsync(f.Config["appendfsync"], risk)
	}

	finding := Finding{
		Level:    Warning,
		Code:     codePersistence,
		What:     "if Redis crashes, it loses all writes since its last snapshot, which can be an hour old",
		Why:      risk,
		Fix:      enableAOF,
		Commands: []string{"CONFIG SET appendonly yes"},
	}
	if f.snapshotsDisabled() {
		finding.Code = codeNoPersistence
		finding.What = "persistence is disabled, so a Redis restart loses everything"
		if f.Flush {
			finding.Level = Serious
		}
	}

	return []Finding{finding}
}

// checkAppendFsync reports the writes that a host crash loses despite the append-only file.
func checkAppendFsync(appendfsync, risk string) []Finding {
	switch appendfsync {
	case "":
		return nil
	case "always":
		return pass("Redis syncs each write to disk before it responds")
	case "no":
		return []Finding{{
			Level:    Warning,
			Code:     codeAppendFsync,
			What:     "a host crash can lose up to 30 seconds of writes (appendfsync no)",
			Why:      risk,
			Fix:      "syncing once a second can delay writes on a slow disk, but limits the loss to about 2 seconds",
			Commands: []string{"CONFIG SET appendfsync everysec"},
		}}
	}

	return []Finding{{
		Level: Note,
		What:  "a host crash can lose the last second or two of writes (appendfsync everysec)",
		Why:   risk,
		Fix:   acceptEverysec,
		short: "a host crash can lose the last second or two of writes",
	}}
}
