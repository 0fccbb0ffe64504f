package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
)

// job is the name of the measured job.
const job = "bench"

// table is the table for the rows.
const table = "player"

// players returns the mapping of the job: hashes with 7 fields and about 150 bytes of values.
func players() flush.Mapping {
	return flush.Mapping{
		Keys: "p:{id}", Table: table, Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "name", Type: flush.Text}, {Name: "email", Type: flush.Text}, {Name: "points", Type: flush.Int64},
			{Name: "balance", Type: flush.Decimal(12, 2)}, {Name: "active", Type: flush.Bool},
			{Name: "seen", Type: flush.Timestamp}, {Name: "note", Type: flush.Text},
		},
	}
}

// fields are the names of the hashes' fields, and of the columns after the key.
var fields = [...]string{"name", "email", "points", "balance", "active", "seen", "note"}

// first is the ID of the first row. It is so large that all keys have 11 bytes.
const first = 100_000_000

func key(i int) string { return "p:" + strconv.Itoa(first+i) }

func seedOf(i, edition int) uint32 { return uint32(i)*2654435761 + uint32(edition)*40503 }

func pointsOf(i, edition int) int64 { return int64(1_000_000 + seedOf(i, edition)%8_000_000) }

// values returns the values of a row. Each edition has different values of the same length.
func values(i, edition int) [len(fields)]string {
	h := seedOf(i, edition)
	return [...]string{
		fmt.Sprintf("Player %08d", h%1e8),
		fmt.Sprintf("player.%08d@example.com", i),
		fmt.Sprint(pointsOf(i, edition)),
		fmt.Sprintf("%d.%02d", 10_000+h%80_000, h%100),
		strconv.Itoa(int(h >> 7 & 1)),
		fmt.Sprintf("2026-11-%02dT12:34:56.%06dZ", 1+h%28, h%1e6),
		fmt.Sprintf("joined on a %08x day, and has not complained ever since then", h),
	}
}

// hash returns the arguments of an HSET after the key.
func hash(i, edition int) []any {
	args := make([]any, 0, 2*len(fields))
	for j, v := range values(i, edition) {
		args = append(args, fields[j], v)
	}

	return args
}

// markInPipelines writes n hashes and marks each, as producers do.
func markInPipelines(ctx context.Context, rdb redis.Cmdable, each, n, edition int) error {
	sha, err := rdb.ScriptLoad(ctx, flush.MarkScript()).Result()
	if err != nil {
		return err
	}

	keys := flush.KeysOf("", job)
	return inPipelines(ctx, rdb, each, n, func(p redis.Pipeliner, i int) {
		p.EvalSha(ctx, sha, keys.Mark(key(i)), append([]any{"U", "HSET"}, hash(i, edition)...)...)
	})
}

// inPipelines sends the commands for n keys, with each keys per pipeline.
func inPipelines(ctx context.Context, rdb redis.Cmdable, each, n int, add func(p redis.Pipeliner, i int)) error {
	for start := 0; start < n; start += each {
		p := rdb.Pipeline()
		for i := start; i < min(n, start+each); i++ {
			add(p, i)
		}

		if _, err := p.Exec(ctx); err != nil {
			return fmt.Errorf("write to Redis: %w", err)
		}
	}

	return nil
}
