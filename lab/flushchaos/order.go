package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
)

// Each ticket is opened in one list, and then changed once through another list, and once through a hash. An UPDATE
// that overtakes the INSERT changes no row, so each row shows whether Mapping.After has kept the order.
//
// The same IDs also go to a list that inserts parcels, and twice to a list of their steps. Those updates have no After,
// so they must wait because they name their row by a unique key. A row's steps record their order as digits.
//
// Each ticket also adds a visit to a list with two statements, which count it in its parcel and append it to a log.
// Every hundredth visit is for a parcel that never arrives. The log must still have all visits in order.

const (
	createTickets = "CREATE TABLE tickets (id bigint, closed bigint DEFAULT 0, rated bigint DEFAULT 0)"
	indexTickets  = "CREATE INDEX tickets_id ON tickets (id)" // not unique, which would hide a doubled entry
	createParcels = "CREATE TABLE parcels (id bigint PRIMARY KEY, steps bigint DEFAULT 0, visits bigint DEFAULT 0)"
	createVisits  = "CREATE TABLE visits (id %s PRIMARY KEY, n bigint)" // %s is a type that numbers the rows
)

// strayEvery is the distance between two visits without a parcel.
const strayEvery = 100

// ticketMappings lists the changes first, which makes them most likely to overtake.
func ticketMappings() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	after := []string{"tickets"}
	return []flush.Mapping{
		{
			Name: "closed", Keys: "{{tickets}}:closed", Source: flush.Lists, Each: &flush.Each{Value: "{id}", Oldest: flush.Left},
			Take: true, After: after, Values: id, NoRow: flush.NoRowDrop, SQL: []string{"UPDATE tickets SET closed = closed + 1 WHERE id = :id"},
		},
		{
			Name: "rated", Keys: "{{tickets}}:rated", Each: &flush.Each{Name: "{id}"},
			Take: true, After: after, Values: id, NoRow: flush.NoRowDrop, SQL: []string{"UPDATE tickets SET rated = rated + 1 WHERE id = :id"},
		},
		{
			Table: "tickets", Keys: "{{tickets}}:opened", Source: flush.Lists, Each: &flush.Each{Value: "{id}"},
			Take: true, Columns: id,
		},
		{
			Name: "steps", Keys: "{{tickets}}:steps", Source: flush.Lists, Each: &flush.Each{Value: "{id}:{step}", Oldest: flush.Left},
			Take: true, Values: []flush.Column{id[0], {Name: "step", Type: flush.Int64}},
			NoRow: flush.NoRowDrop,
			SQL:   []string{"UPDATE parcels SET steps = 10 * steps + :step WHERE id = :id"},
		},
		{
			Name: "visits", Keys: "{{tickets}}:visits", Source: flush.Lists, Each: &flush.Each{Value: "{id}:{n}", Oldest: flush.Left},
			Take: true, Values: []flush.Column{id[0], {Name: "n", Type: flush.Int64}},
			NoRow: flush.NoRowDrop,
			SQL:   []string{"UPDATE parcels SET visits = visits + 1 WHERE id = :id", "INSERT INTO visits (n) VALUES (:n)"},
		},
		{
			Table: "parcels", Keys: "{{tickets}}:parcels", Source: flush.Lists, Each: &flush.Each{Value: "{id}"},
			Take: true, Write: flush.Insert, Key: id,
		},
	}
}

// ticketKeys share a hash slot, so that a failover loses all writes of a ticket or none. The first counts the tickets.
var ticketKeys = []string{
	"{tickets}:count", "{tickets}:opened", "{tickets}:closed", "{tickets}:rated", "{tickets}:parcels", "{tickets}:steps",
	"{tickets}:visits",
}

var ticketScript = redis.NewScript(`
for _ = 1, 4 do
  local id = redis.call('INCR', KEYS[1])
  redis.call('RPUSH', KEYS[2], id)
  redis.call('RPUSH', KEYS[3], id)
  redis.call('HSET', KEYS[4], id, 1)
  redis.call('RPUSH', KEYS[5], id)
  redis.call('RPUSH', KEYS[6], id .. ':1')
  if id > 100 then
    redis.call('RPUSH', KEYS[6], id - 100 .. ':2')
  end
  local parcel = id % ARGV[1] == 0 and -id or id
  redis.call('RPUSH', KEYS[7], parcel .. ':' .. id)
end
return 0`)

// writeTickets writes about 200 tickets a second.
func (r *takeRun) writeTickets(ctx context.Context) {
	for pause(ctx, 20*time.Millisecond) == nil {
		_ = ticketScript.Run(context.WithoutCancel(ctx), r.client, ticketKeys, strayEvery).Err() // the count says what Redis has kept
	}
}

// judgeTickets checks that each ticket has one row, which both changes have reached exactly once.
func (r *takeRun) judgeTickets(ctx context.Context) error {
	count, err := r.client.Get(ctx, ticketKeys[0]).Int()
	if err != nil {
		return err
	}

	for _, total := range []string{"count(*)", "sum(closed)", "sum(rated)"} {
		got := make(map[string]int64)
		err := r.eachPair(ctx, "SELECT id, "+total+" FROM tickets GROUP BY id", func(id string, n int64) { got[id] = n })
		if err != nil {
			return err
		}

		if len(got) != count {
			r.verdict.wrong("after: %d tickets have rows, want %d", len(got), count)
		}

		for id := 1; id <= count; id++ {
			if n := got[strconv.Itoa(id)]; n != 1 {
				r.verdict.wrong("after: %s of ticket %d is %d, want 1", total, id, n)
				break
			}
		}
	}

	return errors.Join(r.judgeParcels(ctx, count), r.judgeVisits(ctx, count))
}

// judgeParcels checks that each parcel has got its steps once and in order. The second comes 100 parcels after the first.
func (r *takeRun) judgeParcels(ctx context.Context, count int) error {
	steps := make(map[string]int64)
	if err := r.eachPair(ctx, "SELECT id, steps FROM parcels", func(id string, n int64) { steps[id] = n }); err != nil {
		return err
	}

	for id := 1; id <= count; id++ {
		want := int64(12)
		if id > count-100 {
			want = 1
		}

		if got := steps[strconv.Itoa(id)]; got != want {
			r.verdict.wrong("keyed update: parcel %d has the steps %d, want %d", id, got, want)
			break
		}
	}

	return nil
}

// judgeVisits checks that the log has each visit once and in order, and that each parcel has counted its own.
func (r *takeRun) judgeVisits(ctx context.Context, count int) error {
	var logged []int64
	err := r.eachPair(ctx, "SELECT id, n FROM visits ORDER BY id", func(_ string, n int64) { logged = append(logged, n) })
	if err != nil {
		return err
	}

	if len(logged) != count {
		r.verdict.wrong("several statements: the log has %d visits, want %d", len(logged), count)
	}

	for i, n := range logged {
		if want := int64(i + 1); n != want {
			r.verdict.wrong("several statements: the log has visit %d in place of %d", n, want)
			break
		}
	}

	visits := make(map[string]int64)
	if err := r.eachPair(ctx, "SELECT id, visits FROM parcels", func(id string, n int64) { visits[id] = n }); err != nil {
		return err
	}

	for id := 1; id <= count; id++ {
		want := int64(1)
		if id%strayEvery == 0 {
			want = 0
		}

		if got := visits[strconv.Itoa(id)]; got != want {
			r.verdict.wrong("several statements: parcel %d has %d visits, want %d", id, got, want)
			break
		}
	}

	return nil
}
