package flush

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

const (
	// minPausedDelay is the time until a mapping that was paused because of its table is tried
	// again. It doubles each time, up to maxPausedDelay.
	minPausedDelay = 5 * time.Second
	maxPausedDelay = time.Minute
)

// A breaker pauses a mapping whose table can't be written to, or too many of whose keys fail: then the mapping is
// wrong, and not single rows. Once a mapping has proved right, bad keys cost only themselves. The breaker belongs to one session. Its maps have tables as their keys.
type breaker struct {
	engine  *Engine
	paused  map[string]bool          // by anyone, as far as the session knows
	tallies map[string]*tally        // of this pass
	retryAt map[string]time.Time     // when a paused mapping is tried again
	delays  map[string]time.Duration // the length of the last such pause

	isProved map[string]bool
	balances map[string]int // written rows less parked ones, until the mapping has proved right
}

// A tally counts the keys of one mapping in a pass.
type tally struct {
	keys, parked int

	names []string  // of parked keys that may have been parked before the pass
	since time.Time // when the pass met the first key of the mapping, by the clock of Redis
}

func newBreaker(e *Engine) *breaker {
	return &breaker{
		engine: e, paused: make(map[string]bool), tallies: make(map[string]*tally),
		retryAt: make(map[string]time.Time), delays: make(map[string]time.Duration),
		isProved: make(map[string]bool), balances: make(map[string]int),
	}
}

// beginPass finds the paused mappings, and resumes those that are due. They stay paused during this pass.
func (br *breaker) beginPass(ctx context.Context, c ledger.Control) (resumed bool, err error) {
	clear(br.paused)
	br.notePauses(c)
	for _, pause := range exportPauses(c.Pauses()) {
		switch at, known := br.retryAt[pause.Table]; {
		case !pause.Retries:
		case !known: // an earlier term has paused the mapping
			br.planRetry(pause.Table)
		case time.Now().After(at):
			delete(br.retryAt, pause.Table)
			br.engine.job.Log.Info("trying a paused mapping again", "table", pause.Table)
			if err := br.engine.job.Ledger.EndAutoPause(ctx, c, pause.Table); err != nil {
				return false, err
			}
			resumed = true
		}
	}
	return resumed, nil
}

func (br *breaker) notePauses(c ledger.Control) {
	for table := range c.Pauses() {
		if table != "" {
			br.paused[table] = true
		}
	}
}

// countBatch counts the keys of a batch before it is written, and those that are parked because of their values.
// faults say why mappings have to be paused, by their names.
func (br *breaker) countBatch(ctx context.Context, b *batch.Batch, faults map[string]error) error {
	br.notePauses(b.Control)
	for _, r := range br.engine.job.Routes {
		br.isProved[r.Name] = b.Control.IsProved(r.Name, r.Hash) || br.isProved[r.Name]
	}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		if err := br.pauseMapping(ctx, name, faults[name].Error(), true); err != nil {
			return err
		}
	}
	count := func(table string, keys int) {
		if br.tallies[table] == nil {
			br.tallies[table] = &tally{since: b.Control.ReadAt()}
		}
		br.tallies[table].keys += keys
	}
	for r, rows := range batch.ByRoute(b.Rows) {
		count(r.Name, len(rows))
	}
	for i := range b.Parks {
		count(b.Parks[i].Table, 1)
	}
	for i := range b.Parks {
		if p := &b.Parks[i]; p.Table != "" {
			if err := br.countParked(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// countParked counts a parked key, and pauses its mapping if there are too many.
func (br *breaker) countParked(ctx context.Context, p *batch.Parking) error {
	if br.isProved[p.Table] || strings.HasPrefix(p.Reason, reasonParkedParent) {
		return nil
	}
	br.balances[p.Table]--
	t := br.tallies[p.Table]
	t.parked, t.names = t.parked+1, append(t.names, p.Name())
	if br.paused[p.Table] || !br.isTooMany(t.parked, t.keys) {
		return nil
	}
	known, err := br.engine.job.Ledger.GetParked(ctx, t.names)
	t.names = nil
	for i := range known {
		if known[i].First.Before(t.since) { // a key that was parked before the pass says nothing about the mapping
			t.parked--
		}
	}
	if err != nil || !br.isTooMany(t.parked, t.keys) {
		return err
	}
	return br.pauseMapping(ctx, p.Table, fmt.Sprintf("%d of %d keys can't be written, such as %s; is the mapping right?", t.parked, t.keys, p.Describe()), false)
}

func (br *breaker) countWritten(table string) {
	if !br.isProved[table] {
		br.balances[table]++
	}
}

// recordProofs finds the mappings that have proved right, and records that for later workers.
func (br *breaker) recordProofs(ctx context.Context) {
	for _, r := range br.engine.job.Routes {
		if !br.isProved[r.Name] && br.balances[r.Name] > fewParked && !br.paused[r.Name] {
			br.isProved[r.Name] = br.engine.job.Ledger.RecordProof(ctx, r.Name, r.Hash) == nil // the next batch tries again
		}
	}
}

// fewParked is how many keys of a mapping a pass may always park, whatever their share. A mapping has proved
// right once its written rows exceed its parked ones by more than that.
const fewParked = 20

// isTooMany reports whether n of a mapping's keys are more than may be parked.
func (br *breaker) isTooMany(n, of int) bool {
	return n > fewParked && float64(n) > br.engine.cfg.MaxParked*float64(of)
}

func (br *breaker) pauseMapping(ctx context.Context, table, why string, retries bool) error {
	e := br.engine
	br.paused[table] = true
	if retries {
		br.planRetry(table)
	}
	e.job.Log.Error("mapping paused; its changes are kept", "table", table, "reason", why, "retries", retries)
	return e.Pause(ctx, Pause{Table: table, Reason: why, By: e.cfg.Label, Auto: true, Retries: retries})
}

// planRetry sets when a paused mapping is tried again. Each pause is longer than the last.
func (br *breaker) planRetry(table string) {
	br.delays[table] = min(max(minPausedDelay, 2*br.delays[table]), maxPausedDelay)
	br.retryAt[table] = time.Now().Add(br.delays[table])
}
