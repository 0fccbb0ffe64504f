package doctor

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

const turnEvictionOff = "make sure that eviction is off in the settings of the server or the service"

func checkEviction(f *Facts) []Finding {
	const command = "CONFIG SET maxmemory-policy noeviction"
	if f.Info == nil {
		return nil
	}
	e := f.Info.Eviction()
	evicted, _ := f.Info.number("evicted_keys")
	why := "an evicted lock is free while its holder still works: two processes have it"
	switch {
	case e.Scope == flushstate.EvictsNothing:
		return fine("no key is evicted (%s)", e.Policy)
	case e.Policy == "":
		return bad(Note, "the server does not say whether it evicts keys", why, turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown && evicted > 0:
		return bad(Serious, "the server has evicted "+plural(evicted, "key", "keys")+", by a policy that Lockkeeper does not know ("+e.Policy+")",
			f.harm(why, "an evicted change never reaches the database"), turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown:
		return bad(Warning, "the server may evict any key, by a policy that Lockkeeper does not know ("+e.Policy+")",
			f.harm(why, "an evicted change never reaches the database"), turnEvictionOff)
	case !e.Limited:
		return bad(Note, "locks would be evicted if there were a maxmemory (maxmemory-policy "+e.Policy+")", why, "", command)
	case e.Scope == flushstate.EvictsAnyKey:
		return bad(Serious, "when its memory is full, Redis evicts any key (maxmemory-policy "+e.Policy+")",
			f.harm(why, "an evicted change never reaches the database"), "keep locks on a server that is no cache", command)
	}
	level, what := Warning, "when its memory is full, Redis evicts keys that have a TTL (maxmemory-policy "+e.Policy+")"
	if evicted > 0 {
		level, what = Serious, what+", and has evicted "+plural(evicted, "key", "keys")
	}
	return bad(level, what, "every lock has a TTL, and "+why, "keep locks on a server that is no cache", command)
}

func checkMemory(f *Facts) []Finding {
	used, known := f.Info.number("used_memory")
	limit, hasLimit := f.Info.number("maxmemory")
	machine, _ := f.Info.number("total_system_memory")
	scope := f.Info.Eviction().Scope
	isCache := scope == flushstate.EvictsKeysWithTTL || scope == flushstate.EvictsAnyKey
	switch {
	case !known || !hasLimit:
		return nil
	case limit == 0 && machine > 0 && used > machine/10*8:
		return bad(Warning, fmt.Sprintf("Redis uses %s of the %s of its machine, and has no limit", size(used), size(machine)),
			"if the machine runs out of memory, the system kills Redis, and all locks are free", "free memory, or set a limit", fmt.Sprint("CONFIG SET maxmemory ", machine/10*9))
	case limit == 0:
		return fine("%s are used, without a limit", size(used))
	case isCache || used < limit/10*9: // a cache is always full
		return fine("%s of %s are used", size(used), size(limit))
	}
	level, why := Warning, "when the memory is full, Redis refuses new locks (OOM); locks that are held stay"
	if used >= limit {
		level = Serious
	}
	return bad(level, fmt.Sprintf("%s of %s of memory are used", size(used), size(limit)), f.harm(why, "and no change can be marked"),
		"free memory, or raise the limit", fmt.Sprint("CONFIG SET maxmemory ", limit*2))
}

// checkWrites reports a failed write to the disk, after which Redis may refuse all writes.
func checkWrites(f *Facts) []Finding {
	const why = "until this is fixed, no lock can be taken or renewed"
	switch {
	case f.Info["rdb_last_bgsave_status"] == "":
		return nil
	case f.Info["aof_last_write_status"] == "err":
		return bad(Serious, "Redis can't write its append-only file, and refuses all writes (MISCONF)", why, "see the log of Redis; most likely the disk is full")
	case f.Info["rdb_last_bgsave_status"] != "err":
		return fine("Redis can write to its disk")
	case f.Config["stop-writes-on-bgsave-error"] == "no" || f.savesNothing() || f.Trials.Lock.hasWorked():
		return bad(Warning, "the last snapshot has failed", "a restart loses everything that was written since the previous snapshot", "see the log of Redis; most likely the disk is full")
	}
	return bad(Serious, "the last snapshot has failed, and Redis refuses all writes (MISCONF)", why, "see the log of Redis; most likely the disk is full", "BGSAVE")
}

// savesNothing reports whether the server is known to write no snapshots.
func (f *Facts) savesNothing() bool {
	save, isKnown := f.Config["save"]
	return isKnown && save == ""
}

// checkPersistence reports the writes that a restart or a crash loses.
func checkPersistence(f *Facts) []Finding {
	lost := f.harm("a lost lock is free while its holder still works, for up to a third of its TTL",
		"a lost change never reaches the database")
	switch {
	case f.Info["aof_enabled"] == "", f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "":
		return nil
	case f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "always":
		return fine("each write is on the disk before Redis answers")
	case f.Info["aof_enabled"] == "1" && f.Config["appendfsync"] == "no":
		return bad(Warning, "if its machine crashes, Redis loses the writes of up to half a minute (appendfsync no)", lost, "", "CONFIG SET appendfsync everysec")
	case f.Info["aof_enabled"] == "1":
		return bad(Note, "if its machine crashes, Redis loses the writes of up to a second or two (appendfsync everysec)", lost,
			"for most uses that is good enough; with appendfsync always, each write waits for the disk", "CONFIG SET appendfsync always")
	case f.savesNothing():
		level := Warning
		if f.Flush {
			level = Serious
		}
		return bad(level, "Redis keeps nothing on its disk: a restart loses everything", lost, "", "CONFIG SET appendonly yes")
	}
	return bad(Warning, "a crash of Redis loses all writes since its last snapshot, which can be an hour old", lost, "", "CONFIG SET appendonly yes")
}

func checkReplicas(f *Facts) []Finding {
	if !f.Info.mayBePrimary() {
		return nil
	}
	if !f.Info.tellsReplicas() {
		return bad(Note, "the server does not name its replicas",
			"after a failover to a late one, locks that it has not received are free while their holders still work", "watch them with the service's own tools")
	}
	var findings []Finding
	online := int64(0)
	for _, r := range f.Replicas {
		late := r.Lag > 10
		if r.State == "online" && !late {
			online++
			continue
		}
		what := fmt.Sprintf("the replica %s is not up to date (%s)", r.Address, r.State)
		if late {
			what = fmt.Sprintf("the replica %s has said nothing for %d s", r.Address, r.Lag)
		}
		findings = append(findings, bad(Warning, what, "after a failover to it, locks that it has not received are free while their holders still work", "see its log")...)
	}
	if good, known := f.Info.number("min_slaves_good_slaves"); known {
		online = good // by the same rule by which it refuses
	}
	least, known := f.setting("min-replicas-to-write")
	if major := f.Info.major(); major > 0 && major < 7 { // before Redis 7, scripts may write in any case
		known = false
	}
	switch {
	case known && online < least:
		findings = append(findings, bad(Serious, fmt.Sprintf("Redis refuses all writes: it wants %s, and has %d (NOREPLICAS)", plural(least, "replica", "replicas"), online),
			"no lock can be taken or renewed", "bring the replicas back; or, if you want fewer of them, lower the setting", fmt.Sprint("CONFIG SET min-replicas-to-write ", online))...)
	case known && least == 0 && len(f.Replicas) > 0:
		fix := "set this on every server, since each can become the primary"
		if len(f.Replicas) == 1 {
			fix = "add a second replica first: with only one, this setting stops all writes while that restarts, and for about 11 s " +
				"after each planned failover of Sentinel, which ends leases with a TTL of 10 s. Then " + fix
		}
		findings = append(findings, bad(Warning, "a primary that is cut off from its replicas still grants locks (min-replicas-to-write 0)",
			"the replica that replaces it grants the same locks to other processes, as long as the old primary has clients",
			fix, "CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-max-lag 10")...)
	}
	switch {
	case len(findings) > 0:
		return findings
	case len(f.Replicas) == 0:
		return fine("there is none")
	case f.Replicas[0].Lag < 0:
		return bad(Note, "the server does not say how long its replicas have been silent",
			"after a failover to a late one, locks that it has not received are free while their holders still work", "watch them with the server's own tools")
	}
	return fine("%s", plural(int64(len(f.Replicas)), "replica, up to date", "replicas, up to date"))
}

func checkKeys(f *Facts) []Finding {
	k := &f.Keys
	if !k.Known {
		return nil
	}
	var findings []Finding
	if k.WrongType.N > 0 {
		findings = append(findings, bad(Warning, "another program uses Lockkeeper's keys: "+k.WrongType.String(),
			"a lock with such a name can't be taken, or no process can wait for it", "give one of the two another prefix (--prefix)", "TYPE "+fmt.Sprintf("%q", k.WrongType.Names[0]))...)
	}
	if k.NoTTL.N > 0 {
		findings = append(findings, bad(Warning, plural(int64(k.NoTTL.N), "lock has", "locks have")+" no TTL: "+k.NoTTL.String(),
			"if its holder dies, the lock is never free again; Lockkeeper makes no such lock", "see which process has it, and delete it if none does",
			"GET "+fmt.Sprintf("%q", k.NoTTL.Names[0]), "DEL "+fmt.Sprintf("%q", k.NoTTL.Names[0]))...)
	}
	for _, o := range k.Orphans {
		if o.Since < time.Minute {
			continue // a worker may be about to start
		}
		findings = append(findings, bad(Warning, fmt.Sprintf("the flush %s has no worker, and %s, the first for %s", o.Job, plural(o.Changes, "change waits", "changes wait"), short(o.Since)),
			"the changes do not reach the database, and fill the memory of Redis",
			"start lockkeeper flush run; if you no longer need the job, delete its keys, which begin with "+strings.TrimSuffix(f.Use.Keys[0], "*")+"flush:{"+o.Job+"}:")...)
	}
	counters := k.counters()
	findings = append(findings, counters.check()...)
	if len(findings) > 0 {
		return findings
	}
	text := "nothing odd among " + plural(k.Seen, "key", "keys")
	if k.Seen < k.Total {
		text += fmt.Sprintf(" of %d", k.Total)
	}
	if k.Locks > 0 {
		text += ", with " + plural(int64(k.Locks), "lock", "locks")
	}
	if counters.N > 0 {
		text += ", and " + counters.String()
	}
	return fine("%s", text)
}
