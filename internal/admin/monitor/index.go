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

// An index lists the schedules, flush jobs and locks discovered by one scan of the key names.
type index struct {
	schedules map[string][]string // the jobs of each schedule
	flushes   map[string][]string // for each flush job, the tables with changes set aside

	held    int      // the number of locks; unknown without a prefix
	locks   []string // up to maxIndexedLocks lock names
	waiting []string // names of locks with waiters

	cooldown time.Duration // delay before the next scan
}

// maxIndexedLocks limits each list of lock names in an index.
const maxIndexedLocks = 1000

// cooldownPerKey is the delay between scans, per key on the server. Scanning a key takes Redis up to a microsecond, so
// scans use at most 5% of its time.
const cooldownPerKey = 20 * time.Microsecond

// If the ACL denies DBSIZE, the delay is a multiple of the scan's duration. It is capped because that duration includes
// network latency and stalls.
const (
	fallbackCooldownFactor = 20
	maxFallbackCooldown    = time.Minute
)

// readIndex builds an index with an incremental scan, which doesn't block the server.
func (c *Collector) readIndex(ctx context.Context) (*index, error) {
	scanner, ok := c.locks.Conn().(lockkeeper.Scanner)
	if !ok {
		return nil, errors.New("this Redis client can't list keys")
	}

	x := &index{schedules: make(map[string][]string), flushes: make(map[string][]string)}
	prefix := c.locks.Prefix()
	began := time.Now()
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

	x.cooldown = min(fallbackCooldownFactor*time.Since(began), maxFallbackCooldown)
	if n, err := c.locks.Conn().Eval(ctx, "return redis.call('DBSIZE')", nil, nil); err == nil {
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
		// Without a prefix, any key could be a lock. Use fence keys instead: every lock held in the last hour has one.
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

// lockOf returns the lock name for an auxiliary key whose suffix has been removed. What remains is the lock's key,
// wrapped in braces unless it has its own hash tag.
func lockOf(prefix, key string) (name string, ok bool) {
	if key != "" && key[0] == '{' && strings.IndexByte(key, '}') == len(key)-1 {
		key = key[1 : len(key)-1]
	}

	return strings.CutPrefix(key, prefix)
}

// addPart indexes a data key of a schedule or flush job, such as schedule:{nightly/report}:state.
func (x *index) addPart(name string) {
	group, rest, _ := strings.Cut(name, ":{")
	id, part, _ := strings.Cut(rest, "}:")
	switch group {
	case "schedule":
		schedule, job, isJob := strings.Cut(id, "/")
		jobs := x.schedules[schedule] // an entry without jobs still records that the schedule exists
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
