package flush

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// LockName returns the name of a job's election. Its key shares the cluster slot of
// the job's other keys.
func LockName(job string) string { return core.FlushLockPrefix + job + "}" }

// Keys are the keys of one job on Redis. They have no TTL, because an expired mark would
// be a lost change.
type Keys struct {
	Dirty    string // sorted set: changed key, by the time when it became dirty
	Versions string // hash: changed key, version of its latest change and U or D
	Clock    string // the last version
	Changed  string // set: keys that an application has changed, in its own transaction
	Deleted  string // set: keys that an application has deleted, in its own transaction
	Epoch    string // epoch of the worker that may acknowledge
	Parked   string // hash: key that can't be flushed, and the reason
	Waiting  string // sorted set: marks whose rows are tried again later, such as those that refer to missing rows
	Cursors  string // hash: key of a stream, ID of the last entry that is in the database
	Control  string // hash: requests of operators, and paused mappings
	Members  string // hash: process, and its state

	prefix   string // Lockkeeper's key prefix, or base if there is none
	base     string // the beginning of all keys above
	registry string // the hash in which all jobs with the prefix list their mappings
}

// Held returns the sorted set for the marks of a paused mapping.
func (k Keys) Held(table string) string { return k.base + "held:" + table }

// Digests returns the hash with the digests of a mapping's keys, see Mapping.Scan.
func (k Keys) Digests(table string) string { return k.base + "digests:" + table }

// KeysOf returns the keys of a job under a prefix. "" means lockkeeper.DefaultPrefix, and
// lockkeeper.NoPrefix means no prefix.
func KeysOf(prefix, job string) Keys {
	switch prefix {
	case "":
		prefix = lockkeeper.DefaultPrefix
	case lockkeeper.NoPrefix:
		prefix = ""
	}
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

// Mark returns the keys that the mark script needs to change a data key.
func (k Keys) Mark(key string) []string {
	return []string{key, k.Dirty, k.Versions, k.Clock}
}

// CheckCluster returns nil if the job can flush the mapping on a Redis Cluster: its keys have the
// hash tag of the job's own keys, or need no marks. Otherwise the error matches ErrCluster
// and says what to do.
func (k Keys) CheckCluster(m *Mapping) error {
	p, err := rows.ParsePattern(m.Keys)
	needsNoMarks := m.Scan > 0 || m.Follow || m.Take || m.Changed != ""
	if err != nil || needsNoMarks || p.IsFixed() || source.KeyOutsideSlot(p, k.Dirty) == "" {
		return err
	}
	tag := core.HashTag(k.Dirty)
	return fmt.Errorf("%w: mapping of %q: a change can only be marked if the key has the hash tag {%s}. "+
		"Rename the keys to fit %q, or give the mapping a scan or follow: true", ErrCluster, m.Keys, tag, "{{"+tag+"}}:"+m.Keys)
}

func (k Keys) forLedger() ledger.Keys {
	return ledger.Keys{
		Dirty: k.Dirty, Versions: k.Versions, Clock: k.Clock, Changed: k.Changed, Deleted: k.Deleted, Epoch: k.Epoch, Parked: k.Parked,
		Waiting: k.Waiting, Cursors: k.Cursors, Control: k.Control, Members: k.Members, Digests: k.Digests, Held: k.Held,
		StagingLog: k.base + "parcels", Requests: k.base + "requests", Listed: k.base + "listed", Registry: k.registry,
	}
}

// checkJob refuses names that do not fit into Redis keys and the database's table of claims.
func checkJob(job string) error {
	if job == "" || len(job) > 200 || strings.ContainsAny(job, "{} \n\r\t\x00") {
		return fmt.Errorf("flush: job name %q: 1 to 200 bytes without braces and white space", job)
	}
	return nil
}
