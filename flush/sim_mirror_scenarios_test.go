package flush

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// These tests set up situations that the random mirror workload doesn't reach.

// simulateScenario runs a scenario in a new mirror world for each seed.
func simulateScenario(t *testing.T, runs int, scenario func(w *world)) {
	t.Helper()
	if testing.Short() {
		runs /= 5
	}
	for i := range uint64(runs) {
		synctest.Test(t, func(t *testing.T) {
			w := newMirrorWorld(firstSeed()+i, noBug)
			w.profile.scans, w.profile.edits, w.profile.flushes = false, false, false

			scenario(w)
			w.crashAll()

			require.Equal(t, w.violation, "", w)
		})
		if t.Failed() {
			return
		}
	}
}

// Without faults or concurrent writes, one pass clears every mark, however its read-ahead and writes interleave.
func TestPassLeavesNothing(t *testing.T) {
	t.Parallel()
	simulateScenario(t, 200, func(w *world) {
		const firstUnusedID = 10
		for i := range 1 + w.rng.IntN(12) {
			key := w.addKey(&mirrorMappings[scannedStrings], firstUnusedID+i)
			if !w.oneIn(2) {
				key.marking = markByScript
			} else if key.marking != markEitherWay {
				key.marking = markBySets
			}
			w.write(key, "SET", fmt.Sprint(i))
		}

		err := w.runOnePass(w.workers[0])

		if err != nil {
			w.failf("the pass failed: %v", err)
		} else if !w.isIdle() {
			w.failf("the job isn't idle after a pass")
		}
	})
}

// runOnePass begins a term and runs a single pass, interleaving its requests at random.
func (w *world) runOnePass(p *process) error {
	w.lastFence++
	p.fence = w.lastFence
	var passErr error
	w.start(p, func(_, work context.Context) error {
		session, err := p.engine.Begin(work, simHolder{p, p.fence})
		if err == nil {
			_, err = session.Pass(work)
		}
		passErr = err
		return err
	})

	for p.running && !w.failed() {
		runnable := w.runnable()
		if len(runnable) == 0 {
			return errors.New("no request is runnable")
		}
		w.step(oneOf(w.rng, runnable...))
	}
	return passErr
}

// A stream that is too long for one batch is flushed completely, despite faults.
func TestSimulationOfLongStream(t *testing.T) {
	t.Parallel()
	simulateScenario(t, 5, func(w *world) {
		w.mirror = newMirrorModel()
		stream := w.addKey(&mirrorMappings[logStreams], 1)
		stream.marking = markByScript
		w.addKey(&mirrorMappings[parentHashes], 1)

		for range source.MaxEntries + w.rng.IntN(2*source.MaxEntries) {
			w.writeSeq++
			value := fmt.Sprint(w.writeSeq)
			if w.oneIn(500) {
				value = notANumber
			}
			w.command("XADD", stream.name, w.streamID(), "n", value)
			w.recordState(stream, noDeleteMark)
		}
		w.writeSeq++
		w.write(stream, "XADD", w.streamID(), "n", "1") // only this entry marks the stream

		w.run()
	})
}

// If too many of a mapping's keys can't be written, the worker pauses the mapping instead of parking them all. Once
// the values are corrected, it writes everything.
func TestSimulationOfWrongMapping(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	simulateScenario(t, 50, runWrongMapping)
}

func runWrongMapping(w *world) {
	w.mirror = newMirrorModel()
	m := &mirrorMappings[oneOf(w.rng, parentHashes, childHashes, scannedStrings, limitedSets)]
	for id := range 25 + w.rng.IntN(30) {
		w.addKey(m, id+1).marking = markByScript
	}
	for _, p := range w.processes() {
		p.cfg.MaxParked = 0.05
		p.cfg.Batch = 1 + w.rng.IntN(60)
		p.engine = w.newEngine(p, p.cfg)
	}

	defect := oneOf(w.rng, "invalid", "rejected", "orphan")
	for _, key := range w.mirror.keys {
		switch {
		case defect == "rejected":
			w.setValue(key, fmt.Sprint(rejectedValue))
		case defect == "orphan" && hasParent(m.Table):
			w.write(key, "HSET", "n", "1", "parent", missingParent)
		default:
			w.setValue(key, notANumber)
		}
	}

	w.elect(w.workers[0])
	for range 300 {
		w.advance()
	}
	if parked := w.redis.Peek(w.keys.Parked).Len(); parked > worker.ParkAllowance {
		w.failf("got %d of %d keys parked, want at most %d", parked, len(w.mirror.keys), worker.ParkAllowance)
	}

	for _, key := range w.mirror.keys {
		if m.Source == Hashes {
			w.write(key, "DEL") // removes any parent field
		}
		w.setValue(key, "7")
	}
	if !w.failed() {
		w.settleMirrors()
	}
}

// setValue replaces the number in a hash, set or string.
func (w *world) setValue(key *keyModel, value string) {
	switch key.mapping.Source {
	case Hashes:
		w.write(key, "HSET", "n", value)
	case Sets:
		w.write(key, "DEL")
		w.write(key, "SADD", value)
	default:
		w.write(key, "SET", value)
	}
}
