package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A takeRun is the chaos on a job that takes counters and queues, or with -follow on one that follows.
type takeRun struct {
	*run
	servers   *servers
	client    redis.UniversalClient
	confirmed atomic.Int64 // increments and entries for which the writers have got an answer

	transactions atomic.Int64 // that the application has committed
	conflicts    []error      // of its other transactions
}

const (
	posts        = 200  // the last one has no row until the faults are over
	pages        = 20   // each has a string
	rarePages    = 1000 // follow after those; on a cluster, their slots make the pipelines of the workers wide
	refusedEvery = 2000 // the table refuses these entries of each queue for good
)

func takeMappings() []flush.Mapping {
	id, sum := []flush.Column{{Name: "id", Type: flush.Int64}}, []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}}
	mappings := []flush.Mapping{
		{Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true, Table: "views", Write: flush.Update, Key: id, Columns: sum},
		{Keys: "hits:{id}", Source: flush.Strings, Take: true, Table: "hits", Key: id, Columns: sum},
		{Keys: "queue:{writer}", Source: flush.Lists, Take: true, Table: "queue",
			Columns: []flush.Column{{Name: "writer", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}}},
	}

	return append(mappings, ticketMappings()...)
}

// runTakes is run for such a job.
func (r *takeRun) runTakes(ctx context.Context, variant database.Variant) (err error) {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}

	mappings, hotKeys := takeMappings(), []string{"views", "queue:0", "queue:1", "hits:0", ticketKeys[0], "{" + job + "}"}
	storm, judge := r.stormTakes, r.judgeTakes
	if r.follow != "" {
		mappings, hotKeys, storm, judge = followMappings(), groups(), r.stormFollows, r.judgeFollows
	}

	r.servers, err = startServers(cmp.Or(r.take, r.follow), r.dir, hotKeys)
	defer r.servers.tb.End()

	if err != nil {
		return err
	}

	if r.db, err = database.Start(ctx, variant, r.dir); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, r.db.Close()) }()

	if r.sql, err = database.Open(r.db.URL); err != nil {
		return err
	}

	r.client = r.servers.access.newClient()
	defer func() { _ = errors.Join(r.client.Close(), r.sql.Close()) }() // all requests have ended

	if err := r.createJob(ctx, mappings); err != nil {
		return err
	}

	r.fleet = &fleet{Dir: r.dir, Variable: asWorker, redis: r.servers.access, db: r.db, plant: r.plant, takes: true, follows: r.follow != ""}
	defer r.fleet.Destroy()

	if err := r.fleet.start(r.workers); err != nil {
		return err
	}

	if err = storm(ctx); err == nil {
		err = judge(ctx)
	}

	for _, text := range r.fleet.end() {
		r.verdict.wrong("worker: %s", text)
	}

	return err
}

// createJob creates the application's tables. Only parcels has an index that would hide a doubled insert.
func (r *takeRun) createJob(ctx context.Context, mappings []flush.Mapping) (err error) {
	serial, rows := "serial", "(1, 0)"
	if r.db.Kind == sqlfence.SQLite {
		serial = "integer"
	}

	for id := 2; id < posts; id++ {
		rows += fmt.Sprintf(", (%d, 0)", id)
	}

	for _, statement := range []string{
		"CREATE TABLE views (id bigint PRIMARY KEY, n bigint NOT NULL, edits bigint DEFAULT 0)", "INSERT INTO views (id, n) VALUES " + rows,
		"CREATE TABLE hits (id bigint PRIMARY KEY, n bigint NOT NULL, edits bigint DEFAULT 0)",
		fmt.Sprintf("CREATE TABLE queue (id %s PRIMARY KEY, writer bigint, n bigint CHECK (n %% %d <> 0))", serial, refusedEvery),
		createTickets, indexTickets, createParcels, fmt.Sprintf(createVisits, serial),
	} {
		if _, err := r.sql.ExecContext(ctx, statement); err != nil {
			return err
		}
	}

	if r.sink, err = flush.NewSQL(r.sql, r.db.Kind, mappings); err != nil {
		return err
	}

	if r.engine, err = flush.New(goredisconn.New(r.client), r.sink, flush.Config{Job: job, Mappings: mappings}); err != nil {
		return err
	}

	return r.sink.Migrate(ctx)
}

// stormTakes runs the writers and the faults until there were enough of both, or the job holds.
func (r *takeRun) stormTakes(ctx context.Context) error {
	ctx, calm := context.WithCancel(ctx)
	defer calm()

	var running sync.WaitGroup
	for i := range r.writers {
		running.Go(func() { r.writeTakes(ctx, i) })
	}

	running.Go(func() { r.writeRarePages(ctx) })
	running.Go(func() { r.writeTickets(ctx) })
	r.fleet.awaitTaken(ctx, drainWithin)
	sorts := r.faultSorts()
	errs := make([]error, len(sorts)+1)
	running.Go(func() { errs[len(sorts)] = r.runApplication(ctx) })
	for i, sort := range sorts {
		n := r.newNemesis(i)
		n.rest = func(ctx context.Context, _ time.Time) {
			r.fleet.awaitTaken(ctx, 30*time.Second) // so the next fault hits a job at work
			_ = pause(ctx, n.upTo(sort.maxRest))
		}
		running.Go(func() {
			errs[i] = n.run(ctx, sort.faults)
			calm()
		})
	}

	for end := time.Now().Add(r.duration); pause(ctx, time.Second) == nil; {
		s, _ := r.engine.Status(ctx) // it fails while Redis is down
		if !s.Restored.IsZero() || s.Emptied != nil {
			r.verdict.wrong("hold: the job holds at %s, and nothing was restored or emptied", time.Now().Format(time.TimeOnly))
			calm()
		}

		hasTransactions := r.db.Server == nil || r.transactions.Load() >= r.minTransactions
		if time.Now().After(end) && r.countFaults() >= r.minFaults && r.confirmed.Load() >= r.minWrites && hasTransactions {
			calm()
		}
	}

	running.Wait()
	r.fleet.heal()
	for _, err := range r.conflicts {
		r.verdict.wrong("application: a transaction has failed: %v", err)
	}

	return errors.Join(errs...)
}

// writeScript writes to a key, and counts that in its tally, a hash that no worker reads. If Redis loses a write, or
// a client repeats one, both change alike. So the tally says exactly what the database must get.
var writeScript = redis.NewScript(`
for _, id in ipairs(ARGV) do
  local n = redis.call('HINCRBY', KEYS[2], id, 1)
  if KEYS[1] == 'views' then
    redis.call('HINCRBY', KEYS[1], id, 1)
  elseif string.find(KEYS[1], '^hits') then
    redis.call('INCR', KEYS[1])
  else
    redis.call('RPUSH', KEYS[1], n)
  end
end
return #ARGV`)

func tallyOf(key string) string { return "tally:{" + key + "}" }

// writeTakes writes about 800 increments and entries a second, and marks nothing.
func (r *takeRun) writeTakes(ctx context.Context, writer int) {
	rng, ids := rand.New(rand.NewPCG(r.seed, uint64(writer))), make([]any, 16)
	for pause(ctx, 20*time.Millisecond) == nil {
		key, id := "views", 0
		switch rng.IntN(3) {
		case 0:
			id = rng.IntN(pages)
			key = fmt.Sprint("hits:", id)
		case 1:
			key, id = fmt.Sprint("queue:", writer), writer
		}

		for i := range ids {
			if ids[i] = id; key == "views" {
				ids[i] = 1 + rng.IntN(posts)
			}
		}

		n, _ := writeScript.Run(context.WithoutCancel(ctx), r.client, []string{key, tallyOf(key)}, ids...).Int64() // 0 after an error
		r.confirmed.Add(n)
	}
}

// writeRarePages writes about 1,000 increments a second, each to another key.
func (r *takeRun) writeRarePages(ctx context.Context) {
	rng := rand.New(rand.NewPCG(r.seed, uint64(r.writers)))
	for pause(ctx, 100*time.Millisecond) == nil {
		pipe, writes := r.client.Pipeline(), make([]*redis.Cmd, 100)
		for i := range writes {
			id := pages + rng.IntN(rarePages)
			key := fmt.Sprint("hits:", id)
			writes[i] = writeScript.Eval(ctx, pipe, []string{key, tallyOf(key)}, id)
		}

		_, _ = pipe.Exec(context.WithoutCancel(ctx)) // each write has its error
		for _, write := range writes {
			n, _ := write.Int64() // 0 after an error
			r.confirmed.Add(n)
		}
	}
}
