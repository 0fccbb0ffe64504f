package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A producing is one way to write a hash to Redis.
type producing struct {
	name string
	run  func(ctx context.Context, b *bench, n, edition int) error
}

// pipelineSize is the number of writes per pipeline.
const pipelineSize = 100

var producings = []producing{
	{"HSET, no mark", func(ctx context.Context, b *bench, n, edition int) error {
		return each(n, func(i int) error { return b.one.rdb.HSet(ctx, key(i), hash(i, edition)...).Err() })
	}},
	{"HSET and SADD in MULTI", func(ctx context.Context, b *bench, n, edition int) error {
		changed := flush.KeysOf("", job).Changed
		return each(n, func(i int) error {
			_, err := b.one.rdb.TxPipelined(ctx, func(p redis.Pipeliner) error {
				p.HSet(ctx, key(i), hash(i, edition)...)
				p.SAdd(ctx, changed, key(i))
				return nil
			})
			return err
		})
	}},
	{"Producer.Set", func(ctx context.Context, b *bench, n, edition int) error {
		producer, err := flush.NewProducer(goredisconn.New(b.one.rdb), "", job)
		if err != nil {
			return err
		}

		pairs := make([]string, 2*len(fields))
		return each(n, func(i int) error {
			for j, v := range values(i, edition) {
				pairs[2*j], pairs[2*j+1] = fields[j], v
			}

			return producer.Set(ctx, key(i), pairs...)
		})
	}},
	{"HSET, no mark, pipelined", func(ctx context.Context, b *bench, n, edition int) error {
		return inPipelines(ctx, b.one.rdb, pipelineSize, n, func(p redis.Pipeliner, i int) { p.HSet(ctx, key(i), hash(i, edition)...) })
	}},
	{"HSET and SADD in MULTI, pipelined", func(ctx context.Context, b *bench, n, edition int) error {
		changed := flush.KeysOf("", job).Changed
		return inPipelines(ctx, b.one.rdb, pipelineSize, n, func(p redis.Pipeliner, i int) {
			// Do accepts the reply QUEUED.
			p.Do(ctx, "MULTI")
			p.Do(ctx, append([]any{"HSET", key(i)}, hash(i, edition)...)...)
			p.Do(ctx, "SADD", changed, key(i))
			p.Do(ctx, "EXEC")
		})
	}},
	{"mark script, pipelined", func(ctx context.Context, b *bench, n, edition int) error {
		return markInPipelines(ctx, b.one.rdb, pipelineSize, n, edition)
	}},
}

func each(n int, f func(i int) error) error {
	for i := range n {
		if err := f(i); err != nil {
			return err
		}
	}

	return nil
}

// measureProducers measures the cost of a write. In each round, all ways take turns.
func (b *bench) measureProducers(ctx context.Context) error {
	u := buffer{Layout: followed, Entries: b.rows / 4}
	b.section("The cost of marking", "One client gives existing hashes new values: %s in pipelines of %d, or a fifth of them one at a time. The figures are medians.",
		rig.Thousands(u.Entries), pipelineSize)
	all := make([]cells, len(producings))
	for i := range b.rounds * len(producings) {
		p := producings[i%len(producings)]
		c, err := b.produce(ctx, p, u)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}

		all[i%len(producings)] = append(all[i%len(producings)], c)
	}

	b.head("lrrr", "way", "writes/s", "client's CPU, µs", "Redis's CPU, µs")
	for i, p := range producings {
		b.row(p.name, all[i].rate(), rig.FormatNumber(all[i].median(func(c cell) float64 { return c.perRow(c.CPU) }), 1),
			rig.FormatNumber(all[i].median(func(c cell) float64 { return c.perRow(c.redis) }), 1))
	}

	return b.measureMarks(ctx, u)
}

func (b *bench) produce(ctx context.Context, p producing, u buffer) (c cell, err error) {
	if !strings.HasSuffix(p.name, "pipelined") {
		u.Entries = max(1, u.Entries/5)
	}

	if err := errors.Join(b.one.do(ctx, "FLUSHALL"), u.fill(ctx, b.one)); err != nil {
		return c, err
	}

	before, err := b.one.cpu(ctx)
	if err != nil {
		return c, err
	}

	own, began := rig.OwnCPU(), time.Now()
	if err := p.run(ctx, b, u.Entries, 1); err != nil {
		return c, err
	}

	c.result = result{Rows: u.Entries, Took: time.Since(began), CPU: rig.OwnCPU() - own}
	after, err := b.one.cpu(ctx)
	c.redis = after - before
	return c, err
}

// measureMarks measures Redis's memory for a mark, without the key's data.
func (b *bench) measureMarks(ctx context.Context, u buffer) error {
	if err := b.one.do(ctx, "FLUSHALL"); err != nil {
		return err
	}

	var used []float64
	for _, u.Layout = range []layout{followed, mirror} {
		if err := u.fill(ctx, b.one); err != nil {
			return err
		}

		bytes, err := b.one.readInfo(ctx, "Memory", "used_memory")
		if err != nil {
			return err
		}

		used = append(used, bytes[0])
	}

	b.paragraph("With %s dirty keys of %d bytes, a mark takes %.0f bytes of Redis's memory.", rig.Thousands(u.Entries), len(key(0)), (used[1]-used[0])/float64(u.Entries))
	return nil
}
