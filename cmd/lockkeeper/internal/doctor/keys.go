package doctor

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A keyScan holds the state of a scan of one server's keys.
type keyScan struct {
	prefix  string
	now     time.Time // by the server's clock
	found   *Keys
	jobs    []string // flush jobs with pending changes
	cluster bool     // cluster mode, where a script can't access the keys of several locks
}

// batches splits keys or jobs into script calls: one per item on a cluster, and otherwise a single call.
func (s *keyScan) batches(all []string) iter.Seq[[]string] {
	if s.cluster {
		return slices.Chunk(all, 1)
	}

	return slices.Chunk(all, max(1, len(all)))
}

// keys scans the server for up to maxScanTime and inspects Lockkeeper's keys. It uses small pages to avoid blocking
// other clients.
func (t *Target) keys(ctx context.Context, f *Facts) {
	w := &keyScan{prefix: t.Prefix, now: time.Now().Add(f.Clock.Ahead), found: &f.Keys, cluster: f.Info["cluster_enabled"] == "1"}
	f.Keys.Total = f.Info.keys()
	begun := time.Now()
	for cursor := uint64(0); ; {
		const page = 500 // SCAN's COUNT
		keys, next, err := t.Redis.Scan(ctx, cursor, "*"+script.EscapeGlob(t.Prefix)+"*", page).Result()
		if err != nil {
			return
		}

		f.Keys.Seen += page
		if err := w.inspect(ctx, t.Node, keys); err != nil {
			return
		}

		if cursor = next; cursor == 0 || time.Since(begun) > maxScanTime {
			break
		}
	}

	f.Keys.Known = true
	f.Keys.Seen = min(f.Keys.Seen, f.Keys.Total)

	for jobs := range w.batches(w.jobs[:min(len(w.jobs), 100)]) {
		if err := w.findUnattendedJobs(ctx, t.Node, jobs); err != nil {
			return
		}
	}
}

// inspect reads the type, value and TTL of the keys that belong to Lockkeeper. It skips canary keys, because there is
// one per hash slot and reading them individually would use up the time limit. It also skips a load's temporary keys,
// which can have any type.
func (s *keyScan) inspect(ctx context.Context, conn lockkeeper.Conn, keys []string) error {
	own := slices.DeleteFunc(keys, func(key string) bool {
		return !s.owns(key) || strings.HasSuffix(key, ":lk-witness") || strings.Contains(key, ":lk-load:")
	})
	for batch := range s.batches(own) {
		reply, err := conn.Eval(ctx, inspectKeysScript, batch, nil)
		if err != nil {
			return err
		}

		v, _ := reply.([]any)
		for i := 0; i+2 < len(v) && i/3 < len(batch); i += 3 {
			kind, _ := v[i].(string)
			value, _ := v[i+1].(string)
			ttl, _ := v[i+2].(int64)
			if kind != "none" {
				s.record(batch[i/3], kind, value, ttl)
			}
		}
	}

	return nil
}

// owns reports whether a key belongs to Lockkeeper. Without a prefix, a lock is indistinguishable by name from another
// program's large string, so only the auxiliary keys of locks and jobs match.
func (s *keyScan) owns(key string) bool {
	if s.prefix != "" {
		return strings.HasPrefix(key, s.prefix) || strings.HasPrefix(key, "{"+s.prefix)
	}

	return keyspace.Type(key) != ""
}

// record counts a key and records any problem with it.
func (s *keyScan) record(key, kind, value string, ttl int64) {
	if want := keyspace.Type(strings.TrimPrefix(key, s.prefix)); want != "" {
		if kind != want && (kind != "other" || want == "string") {
			s.found.WrongType.add(key)
		}

		if strings.HasSuffix(key, core.FenceSuffix) {
			s.found.Counters.add(key)
			s.recordFence(value)
		}

		if rest, ok := strings.CutSuffix(key, "}:dirty"); ok && kind == want {
			if job := rest[strings.LastIndexByte(rest, '{')+1:]; !slices.Contains(s.jobs, job) {
				s.jobs = append(s.jobs, job)
			}
		}

		return
	}

	if kind != "string" {
		s.found.WrongType.add(key)
		return
	}

	s.found.Locks++
	if ttl == -1 {
		s.found.NoTTL.add(key)
	}
}

// recordFence records how far a fencing token is ahead of the server's clock. Normally it is behind.
func (s *keyScan) recordFence(value string) {
	if us, err := strconv.ParseInt(value, 10, 64); err == nil {
		s.found.FenceAhead = max(s.found.FenceAhead, time.UnixMicro(us).Sub(s.now))
	}
}

// findUnattendedJobs records those of the flush jobs that have no worker.
func (s *keyScan) findUnattendedJobs(ctx context.Context, conn lockkeeper.Conn, jobs []string) error {
	var keys []string
	for _, job := range jobs {
		keys = append(keys, s.prefix+flush.LockName(job)+":dirty", s.prefix+flush.LockName(job))
	}

	reply, err := conn.Eval(ctx, backlogsScript, keys, nil)
	if err != nil {
		return err
	}

	v, _ := reply.([]any)
	if len(v) != 1+3*len(jobs) {
		return nil
	}

	now, _ := strconv.ParseFloat(v[0].(string), 64)
	for i, job := range jobs {
		changes, _ := v[3*i+1].(int64)
		text, _ := v[3*i+2].(string)
		since, _ := strconv.ParseFloat(text, 64)
		if held, _ := v[3*i+3].(int64); held == 0 && changes > 0 {
			s.found.UnattendedJobs = append(s.found.UnattendedJobs, UnattendedJob{job, changes, time.Duration((now - since/1e6) * 1e9).Truncate(time.Second)})
		}
	}

	return nil
}
