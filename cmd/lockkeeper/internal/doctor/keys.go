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

// A walk examines the keys of a server.
type walk struct {
	prefix  string
	now     time.Time // by the server's clock
	found   *Keys
	jobs    []string // flushes with changes
	cluster bool     // a script can't use keys of several locks
}

// portions splits keys or jobs among scripts: one each on a cluster, and otherwise all in one.
func (w *walk) portions(all []string) iter.Seq[[]string] {
	if w.cluster {
		return slices.Chunk(all, 1)
	}

	return slices.Chunk(all, max(1, len(all)))
}

// keys scans the server for up to scanMost, and examines the keys of Lockkeeper. It asks for a few keys
// at a time, so that the server can serve others in between.
func (p *Patient) keys(ctx context.Context, f *Facts) error {
	w := &walk{prefix: p.Prefix, now: time.Now().Add(f.Clock.Ahead), found: &f.Keys, cluster: f.Info["cluster_enabled"] == "1"}
	f.Keys.Total = f.Info.keys()
	begun := time.Now()
	for cursor := uint64(0); ; {
		const page = 500 // keys that one SCAN passes
		keys, next, err := p.Redis.Scan(ctx, cursor, "*"+script.EscapeGlob(p.Prefix)+"*", page).Result()
		if err != nil {
			return err
		}

		f.Keys.Seen += page
		if err := w.look(ctx, p.Node, keys); err != nil {
			return err
		}

		if cursor = next; cursor == 0 || time.Since(begun) > scanMost {
			break
		}
	}

	f.Keys.Known = true
	f.Keys.Seen = min(f.Keys.Seen, f.Keys.Total)
	return w.orphans(ctx, p.Node)
}

// look reads the type, value and TTL of Lockkeeper's keys among these. It leaves out the witnesses of a flush:
// each slot has one, and reading them one by one would use up the time for the other keys. It also leaves out
// the keys that a load builds, which can have any type.
func (w *walk) look(ctx context.Context, conn lockkeeper.Conn, keys []string) error {
	own := slices.DeleteFunc(keys, func(key string) bool {
		return !w.owns(key) || strings.HasSuffix(key, ":lk-witness") || strings.Contains(key, ":lk-load:")
	})
	for some := range w.portions(own) {
		reply, err := conn.Eval(ctx, inspectKeysScript, some, nil)
		if err != nil {
			return err
		}

		v, _ := reply.([]any)
		for i := 0; i+2 < len(v) && i/3 < len(some); i += 3 {
			kind, _ := v[i].(string)
			value, _ := v[i+1].(string)
			ttl, _ := v[i+2].(int64)
			if kind != "none" {
				w.judge(some[i/3], kind, value, ttl)
			}
		}
	}

	return nil
}

// owns reports whether the name of a key is one of Lockkeeper's. Without a prefix, any key may be a lock,
// or a large string of another program. So owns then accepts only the keys that accompany locks and jobs.
func (w *walk) owns(key string) bool {
	if w.prefix != "" {
		return strings.HasPrefix(key, w.prefix) || strings.HasPrefix(key, "{"+w.prefix)
	}

	return keyspace.Type(key) != ""
}

// judge counts a key, and records its faults.
func (w *walk) judge(key, kind, value string, ttl int64) {
	if want := keyspace.Type(strings.TrimPrefix(key, w.prefix)); want != "" {
		if kind != want && (kind != "other" || want == "string") {
			w.found.WrongType.add(key)
		}

		if strings.HasSuffix(key, core.FenceSuffix) {
			w.found.Counters.add(key)
			w.fence(value)
		}

		if rest, ok := strings.CutSuffix(key, "}:dirty"); ok && kind == want {
			if job := rest[strings.LastIndexByte(rest, '{')+1:]; !slices.Contains(w.jobs, job) {
				w.jobs = append(w.jobs, job)
			}
		}

		return
	}

	if kind != "string" {
		w.found.WrongType.add(key)
		return
	}

	w.found.Locks++
	if ttl == -1 {
		w.found.NoTTL.add(key)
	}
}

// fence compares a fence with the server's clock, which should be ahead of it.
func (w *walk) fence(value string) {
	if us, err := strconv.ParseInt(value, 10, 64); err == nil {
		w.found.FenceAhead = max(w.found.FenceAhead, time.UnixMicro(us).Sub(w.now))
	}
}

// orphans looks for jobs without a worker.
func (w *walk) orphans(ctx context.Context, conn lockkeeper.Conn) error {
	for jobs := range w.portions(w.jobs[:min(len(w.jobs), 100)]) {
		if err := w.findUnattendedJobs(ctx, conn, jobs); err != nil {
			return err
		}
	}

	return nil
}

func (w *walk) findUnattendedJobs(ctx context.Context, conn lockkeeper.Conn, jobs []string) error {
	var keys []string
	for _, job := range jobs {
		keys = append(keys, w.prefix+flush.LockName(job)+":dirty", w.prefix+flush.LockName(job))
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
			w.found.UnattendedJobs = append(w.found.UnattendedJobs, UnattendedJob{job, changes, time.Duration((now - since/1e6) * 1e9).Truncate(time.Second)})
		}
	}

	return nil
}
