package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A round is a part of a run, with a server, a database and workers of its own. Times with faults
// and times without them alternate, and at the end all workers close their clients. The history
// is in a folder, which can be judged later.
type round struct {
	Seed    uint64        `json:"seed"`
	Lossy   bool          `json:"lossy"` // the server loses its memory now and then
	Lasts   time.Duration `json:"lasts"`
	Workers int           `json:"workers"`
	Loops   int           `json:"loops"` // of each worker
	Locks   []lockSpec    `json:"locks"`
	// Linger is the longest TTL that a key may have that outlives the last worker.
	Linger time.Duration `json:"linger"`
	// Overtakes is how many later calls may get a lock before a waiter does, in a time without
	// faults; 0 is any number. A waiter at the end of the line is only overtaken by the turns
	// that the processes before it take in a row.
	Overtakes int `json:"overtakes"`

	Topology string        `json:"topology,omitempty"` // "" is one server without a replica
	Pause    time.Duration `json:"pause,omitempty"`    // the Config.FailoverPause of all clients
	Pace     time.Duration `json:"pace"`               // how many times longer workers wait between calls

	// Scenes says that the round has scenes instead of random faults. Only selects some by their titles.
	Scenes bool   `json:"scenes,omitempty"`
	Only   string `json:"only,omitempty"`

	dir     string
	journal *journal
	redis   redisServers
	server  *server // nil in other topologies
	group   *group  // nil with one server
	fleet   *fleet
}

// redisServers are a server or a group.
type redisServers interface {
	do(ctx context.Context, args ...string) (any, error)
	keys(ctx context.Context) ([]string, error)
	routes() (first []string, all []route)
	close()
}

// The files of a round.
const (
	roundFile  = "round.json"
	parentName = "parent"
	parentFile = parentName + journalSuffix
)

// fewLocks are few, so that there are always waiters, and have short TTLs, so that faults outlast
// them.
var fewLocks = []lockSpec{
	{Name: "soak-300", TTL: 300 * time.Millisecond},
	{Name: "soak-450", TTL: 450 * time.Millisecond, Slow: true},
	{Name: "soak-700", TTL: 700 * time.Millisecond},
	{Name: "soak-1000", TTL: time.Second, Slow: true},
	{Name: "soak-slots", TTL: 400 * time.Millisecond, Slots: 3},
	{Name: "soak-readers", TTL: 600 * time.Millisecond, Slots: lockkeeper.MaxSlots},
}

// longerLocks are for runs with a Config.FailoverPause, which has to be longer than each TTL.
var longerLocks = []lockSpec{
	{Name: "soak-1000", TTL: time.Second},
	{Name: "soak-1200", TTL: 1200 * time.Millisecond, Slow: true},
	{Name: "soak-1500", TTL: 1500 * time.Millisecond},
	{Name: "soak-2000", TTL: 2 * time.Second, Slow: true},
	{Name: "soak-slots", TTL: 1100 * time.Millisecond, Slots: 3},
	{Name: "soak-readers", TTL: 1300 * time.Millisecond, Slots: lockkeeper.MaxSlots},
}

// spellLeast and spellMost are the shortest and the longest time with faults in a row. The time
// without faults after it is longer than any waiter may be stranded.
const (
	spellLeast = 9 * time.Second
	spellMost  = 16 * time.Second
)

// spell returns the shortest and the longest time of the next faults. Failovers take longer.
func (r *round) spell() (least, most time.Duration) {
	if r.group != nil {
		return 3 * spellLeast, 3 * spellMost
	}

	return spellLeast, spellMost
}

func (r *round) peace() time.Duration {
	longest := time.Duration(0)
	for _, lock := range r.Locks {
		longest = max(longest, r.strandedAfter(lock.TTL))
	}

	return longest + time.Second
}

// run runs the round. It returns errors of the soak itself, or of ctx. The violations are for the
// oracles to find in the files.
func (r *round) run(ctx context.Context) (err error) {
	if err := r.prepare(ctx); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, r.journal.close()) }()

	if err := r.startRedis(ctx); err != nil {
		return err
	}

	defer r.redis.close()

	if r.group != nil && !r.Scenes {
		watching, stop := context.WithCancel(ctx)
		var watch sync.WaitGroup
		watch.Go(func() { r.watchRoles(watching, 100*time.Millisecond) })
		defer watch.Wait()
		defer stop()
	}

	first, all := r.redis.routes()
	r.fleet = &fleet{Dir: r.dir, Variable: asWorker, journal: r.journal, common: assignment{
		Topology: r.Topology, Redis: first, Pause: r.Pause, Pace: r.Pace, Locks: r.Locks, Loops: r.Loops, Seed: r.Seed, Scenes: r.Scenes,
	}}
	if r.server != nil {
		r.fleet.common.User, r.fleet.common.Password = workerUser, password
	}

	defer r.fleet.Destroy()

	if err := r.fleet.start(r.Workers, all); err != nil {
		return err
	}

	if r.Scenes {
		return r.runScenes(ctx)
	}

	if err := r.fleet.startGenerators(all); err != nil {
		return err
	}

	pause(ctx, time.Second) // so that the load generators have their connections
	if err := r.injectFaults(ctx); err != nil {
		return err
	}

	pause(ctx, time.Second) // so that the round ends while the workers are busy
	r.stop(ctx)
	if err := errors.Join(r.checkKeys(ctx), r.readLogs(ctx)); err != nil || r.group == nil {
		return err
	}

	return newNemesis(r).healGroup() // there may have been a failover since the last fault, on a busy machine
}

func (r *round) startRedis(ctx context.Context) (err error) {
	if r.Topology == "" {
		r.server, err = startServer(ctx, r.dir)
		r.redis = r.server
		return err
	}

	r.group, err = startGroup(r.dir, r.Topology, r.Pause)
	r.redis = r.group
	return err
}

// prepare makes the files.
func (r *round) prepare(ctx context.Context) error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}

	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}

	if err := os.WriteFile(filepath.Join(r.dir, roundFile), text, 0o600); err != nil {
		return err
	}

	if r.journal, err = openJournal(filepath.Join(r.dir, parentFile)); err != nil {
		return err
	}

	return createLedger(ctx, filepath.Join(r.dir, databaseFile), r.Locks)
}

// injectFaults alternates between times with faults and times without, and ends without.
func (r *round) injectFaults(ctx context.Context) error {
	n := newNemesis(r)
	end := time.Now().Add(r.Lasts)
	least, most := r.spell()
	for i := 0; ; i++ {
		left := time.Until(end) - r.peace()
		spell := least + time.Duration(n.rng.Int64N(int64(most-least)))
		if left < spell+r.peace()+least {
			spell = max(left, spellLeast) // the last one
		}

		spellCtx, cancel := context.WithTimeout(ctx, spell)
		err := n.strike(spellCtx)
		cancel()
		if err != nil {
			return err
		}

		if i%2 == 1 || r.Lossy {
			// In a lull the workers make no new calls. Later calls that get and release the lock
			// would hide a stranded waiter.
			r.fleet.tell(lullLine)
			if err := n.lastBlow(ctx); err != nil {
				return err
			}
		}

		if err := r.rest(ctx); err != nil {
			return err
		}

		if err := r.checkTTLs(ctx); err != nil {
			return err
		}

		r.fleet.tell(goOnLine)
		if time.Until(end) < least {
			return nil
		}
	}
}

// rest makes no faults for a while. It notes when the server, or the machine, is slow to answer a
// plain write.
func (r *round) rest(ctx context.Context) error {
	from := monotonic()
	for now := from; time.Duration(now-from) < r.peace(); {
		pause(ctx, pulseEvery)
		asked := monotonic()
		_, err := r.redis.do(ctx, "SET", "soak-pulse", "", "PX", "100")
		if ctx.Err() != nil {
			return ctx.Err()
		}

		if now = monotonic(); err != nil || now-asked > int64(pulseLate) {
			r.journal.write(event{At: asked, What: stall, Text: "answer from the server", N: now - asked})
		}
	}

	r.journal.write(event{What: quiet, At: from, Until: monotonic()})
	return nil
}

// stop ends all workers at the same time. Each has had some seconds without faults, and closes
// its client: then it must have no lock on the server any more.
func (r *round) stop(ctx context.Context) {
	var wg sync.WaitGroup
	for _, s := range slices.Concat(r.fleet.slots, r.fleet.generators) {
		wg.Go(func() {
			name := s.Worker.Name
			r.fleet.end(s)
			if held := r.heldBy(ctx, name); held != "" {
				r.journal.write(event{What: keys, Text: held})
			}
		})
	}

	wg.Wait()
}
