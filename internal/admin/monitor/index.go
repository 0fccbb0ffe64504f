package monitor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An index has the schedules, flushes and locks that one scan finds by the names of their keys.
type index struct {
	schedules map[string][]string // the jobs of each schedule
	flushes   map[string][]string // the tables of each flush with changes that were put aside

	held    int      // the number of locks; unknown without a prefix
	locks   []string // the names of the first ones
	waiting []string // names of locks for which processes wait

	cooldown time.Duration // before the next scan
}

// maxIndexedLocks is how many names of locks are kept.
const maxIndexedLocks = 1000

// cooldownPerKey is the rest between two scans, for each key of the server. A key costs the server up
// to a microsecond, so scans take a twentieth of its time at most.
const cooldownPerKey = 20 * time.Microsecond

// readIndex reads the names of all keys, in steps that do not block the server.
func readIndex(ctx context.Context, locks *lockkeeper.Client) (*index, error) {
	scanner, ok := locks.Conn().(lockkeeper.Scanner)
	if !ok {
		return nil, errors.New("this Redis client can't list keys")
	}

	x := &index{schedules: make(map[string][]string), flushes: make(map[string][]string)}
	prefix := locks.Prefix()
	for key, err := range script.Scan(ctx, scanner, "*"+script.EscapeGlob(prefix)+"*") {
		if err != nil {
			return nil, err
		}

		x.add(prefix, key)
	}

	for _, names := range []map[string][]string{x.schedules, x.flushes} {
		for name := range names {
			slices.Sort(names[name])
			names[name] = slices.Compact(names[name])
		}
	}

	x.cooldown = time.Minute // for a user without the right to ask for the number of keys
	if n, err := locks.Conn().Eval(ctx, "return redis.call('DBSIZE')", nil, nil); err == nil {
		x.cooldown = time.Duration(script.Number(n)) * cooldownPerKey
	}

	return x, nil
}

func (x *index) add(prefix, key string) {
	if name, ok := strings.CutSuffix(key, core.LineSuffix); ok {
		if name, ok = lockOf(prefix, name); ok && !strings.HasSuffix(key, core.EndsSuffix) && len(x.waiting) < maxIndexedLocks {
			x.waiting = append(x.waiting, name)
		}

		return
	}

	if name, ok := strings.CutSuffix(key, core.FenceSuffix); ok {
		// Without a prefix, any key could be a lock. A lock that was held in the last hour has a
		// fence key.
		if name, ok = lockOf(prefix, name); ok && prefix == "" && len(x.locks) < maxIndexedLocks {
			x.locks = append(x.locks, name)
		}

		return
	}

	name, ok := strings.CutPrefix(key, prefix)
	if !ok {
		return
	}

	switch kind := keyspace.Type(name); {
	case kind == "" && prefix != "":
		if x.held++; len(x.locks) < maxIndexedLocks {
			x.locks = append(x.locks, name)
		}
	case kind != "":
		x.addPart(name)
	}
}

// lockOf returns the lock to which a key without its suffix belongs. The key is that of the lock,
// in braces if it has no hash tag of its own.
func lockOf(prefix, key string) (name string, ok bool) {
	if key != "" && key[0] == '{' && strings.IndexByte(key, '}') == len(key)-1 {
		key = key[1 : len(key)-1]
	}

	return strings.CutPrefix(key, prefix)
}

// addPart adds a key that a schedule or a flush has beside its locks, such as
// schedule:{nightly/report}:state.
func (x *index) addPart(name string) {
	group, rest, _ := strings.Cut(name, ":{")
	id, part, _ := strings.Cut(rest, "}:")
	switch group {
	case "schedule":
		schedule, job, isJob := strings.Cut(id, "/")
		jobs := x.schedules[schedule] // an entry without jobs also says that the schedule exists
		if isJob {
			jobs = append(jobs, job)
		}

		x.schedules[schedule] = jobs
	case "flush":
		tables := x.flushes[id]
		if table, ok := strings.CutPrefix(part, "held:"); ok {
			tables = append(tables, table)
		}

		x.flushes[id] = tables
	}
}
