package flush

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// LockName returns the name of the lock that elects a job's active worker. Its Redis key is in the same hash slot
// as the job's other keys.
func LockName(job string) string {
	return core.FlushLockPrefix + job + "}" // closes the hash tag that the prefix opens
}

// Keys holds the names of the Redis keys that store a job's state. They have no TTL, because a change would be lost
// if its mark expired.
type Keys struct {
	Dirty    string // sorted set: dirty keys, scored by the time they became dirty
	Versions string // hash: dirty key to its latest version, and U (update) or D (delete)
	Clock    string // the most recently assigned version
	Changed  string // set: keys that the application marked as changed in its own transaction
	Deleted  string // set: keys that the application marked as deleted in its own transaction
	Epoch    string // the epoch of the worker that is allowed to acknowledge writes
	Parked   string // hash: parked key to the reason it was parked
	Waiting  string // sorted set: dirty keys awaiting a retry, for example because a parent row is missing
	Cursors  string // hash: stream key to the ID of its last flushed entry
	Control  string // hash: operator requests and paused mappings
	Members  string // hash: worker to its state

	prefix   string // tells Lockkeeper's keys from the application's: the key prefix, or base if there is none
	base     string // the beginning of all keys above
	registry string // the hash in which all jobs with the prefix list their mappings
}

// Held returns the name of the sorted set that holds a paused mapping's dirty keys.
func (k Keys) Held(table string) string { return k.base + "held:" + table }

// Digests returns the name of the hash that holds a mapping's scan digests. See Mapping.Scan.
func (k Keys) Digests(table string) string { return k.base + "digests:" + table }

// KeysOf returns the Redis key names for a job. An empty prefix means [lockkeeper.DefaultPrefix]. To use no prefix,
// pass [lockkeeper.NoPrefix].
func KeysOf(prefix, job string) Keys {
	prefix = literalPrefix(prefix)

	base := prefix + LockName(job) + ":"
	return Keys{
		Dirty:    base + "dirty",
		Versions: base + "versions",
		Clock:    base + "clock",
		Changed:  base + "changed",
		Deleted:  base + "deleted",
		Epoch:    base + "epoch",
		Parked:   base + "parked",
		Waiting:  base + "waiting",
		Cursors:  base + "cursors",
		Control:  base + "control",
		Members:  base + "members",
		prefix:   cmp.Or(prefix, base),
		base:     base,
		registry: flushstate.RegistryKey(prefix),
	}
}

// Mark returns the KEYS arguments that [MarkScript] needs to modify and mark key.
func (k Keys) Mark(key string) []string {
	return []string{key, k.Dirty, k.Versions, k.Clock}
}

// CheckCluster checks that the job can flush m on Redis Cluster: the mapping's keys must either share the job's
// hash tag or need no marking. Otherwise, it returns an error that matches [ErrCluster] and suggests a fix.
func (k Keys) CheckCluster(m *Mapping) error {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return err
	}

	// The application marks nothing if the worker finds the changes itself. That includes a fixed pattern, which
	// has no placeholders and so names a single key for the worker to poll.
	needsNoMarks := m.Scan > 0 || m.Follow || m.Take || m.Changed != "" || p.IsFixed()

	// KeyOutsideSlot returns "" if all keys that match the pattern are in the job's hash slot.
	if needsNoMarks || source.KeyOutsideSlot(p, k.Dirty) == "" {
		return nil
	}

	tag := core.HashTag(k.Dirty)
	suggestedPattern := "{{" + tag + "}}:" + m.Keys
	return fmt.Errorf("%w: mapping of %q: a change can only be marked if the key has the hash tag {%s}. "+
		"Rename the keys to match %q, or give the mapping a scan or follow: true",
		ErrCluster, m.Keys, tag, suggestedPattern)
}

func (k Keys) forLedger() ledger.Keys {
	return ledger.Keys{
		Dirty:      k.Dirty,
		Versions:   k.Versions,
		Clock:      k.Clock,
		Changed:    k.Changed,
		Deleted:    k.Deleted,
		Epoch:      k.Epoch,
		Parked:     k.Parked,
		Waiting:    k.Waiting,
		Cursors:    k.Cursors,
		Control:    k.Control,
		Members:    k.Members,
		Digests:    k.Digests,
		Held:       k.Held,
		StagingLog: k.base + "parcels", // the stored name
		Requests:   k.base + "requests",
		Listed:     k.base + "listed",
		Registry:   k.registry,
	}
}

// checkJob rejects job names that can't be used in Redis keys or in the fence table.
func checkJob(job string) error {
	if job == "" || len(job) > 200 || strings.ContainsAny(job, "{} \n\r\t\x00") {
		return fmt.Errorf("flush: job name %q: must be 1 to 200 bytes, without braces or whitespace", job)
	}
	return nil
}
