package main

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// finalState is the state at the end of a small run.
type finalState struct {
	picture *picture
	stored  rows
	deleted map[string]bool
	planted map[string]bool
	parked  []string
	writer  *writer
}

func validState() *finalState {
	p := &picture{
		rows: rows{
			"chaos_hash|1": "7|5|Ulm|1.00|1|<NULL>|", "chaos_list|w1|1|0": "a", "chaos_list|w1|1|1": "b",
			"chaos_stream|1|1-1": "1|x", "chaos_set|w1|1|": "",
		},
		good:  map[string]bool{"h:1": true, "l:w1:1": true, "x:1": true, "e:w1:1": true},
		bad:   map[string]string{"h:900000": "points are negative"},
		value: map[string]int64{"h:1": 7},
	}
	return &finalState{
		picture: p,
		stored: rows{
			"chaos_hash|1": "7|5|Ulm|1.00|1|<NULL>|", "chaos_list|w1|1|0": "a", "chaos_list|w1|1|1": "b",
			"chaos_set|w1|1|": "", "chaos_stream|1|1-1": "1|x", "chaos_stream|2|1-1": "1|of a stream that was deleted",
			"chaos_hash|900000": "1|1|good|1.00|<NULL>|<NULL>|<NULL>",
		},
		deleted: map[string]bool{"x:2": true},
		planted: map[string]bool{"h:900000": true},
		parked:  []string{"h:900000"},
		writer:  &writer{accounts: map[string]*account{"h:1": {certain: 6, maybe: []int64{7}}, "h:2": {}}},
	}
}

func (s *finalState) judge() []string {
	v := &verdict{}
	v.ledger(s.writer, s.picture)
	v.compare(s.picture, s.stored, s.deleted)
	v.parked(s.parked, s.planted, s.picture)
	return v.violations
}

func TestJudgeDetectsEachDiscrepancy(t *testing.T) {
	require.Len(t, validState().judge(), 0, "the unmodified state must be valid")

	for _, tt := range []struct {
		name    string
		corrupt func(s *finalState)
		want    string
	}{
		{name: "row lost", corrupt: func(s *finalState) { delete(s.stored, "chaos_hash|1") }, want: "lost:"},
		{name: "element lost", corrupt: func(s *finalState) { delete(s.stored, "chaos_list|w1|1|1") }, want: "lost:"},
		{name: "entry lost", corrupt: func(s *finalState) { delete(s.stored, "chaos_stream|1|1-1") }, want: "lost:"},
		{
			name:    "stale row",
			corrupt: func(s *finalState) { s.stored["chaos_hash|1"] = "6|5|Ulm|1.00|1|<NULL>|" },
			want:    "different:",
		},
		{
			name:    "NULL instead of empty text",
			corrupt: func(s *finalState) { s.stored["chaos_hash|1"] = "7|5|Ulm|1.00|1|<NULL>|<NULL>" },
			want:    "different:",
		},
		{name: "delete lost", corrupt: func(s *finalState) { s.stored["chaos_hash|2"] = "1" }, want: "left over:"},
		{
			name:    "removed element stays",
			corrupt: func(s *finalState) { s.stored["chaos_list|w1|1|2"] = "c" },
			want:    "left over:",
		},
		{
			name:    "row from an unknown stream",
			corrupt: func(s *finalState) { s.stored["chaos_stream|3|1-1"] = "1" },
			want:    "left over:",
		},
		{name: "valid key parked", corrupt: func(s *finalState) { s.parked = append(s.parked, "h:1") }, want: "parked:"},
		{name: "invalid key not parked", corrupt: func(s *finalState) { s.parked = nil }, want: "not parked:"},
		{
			name:    "invalid key that nobody wrote",
			corrupt: func(s *finalState) { s.picture.bad["h:5"] = "points" },
			want:    "planted:",
		},
		{name: "confirmed write lost", corrupt: func(s *finalState) { s.picture.value["h:1"] = 5 }, want: "ledger:"},
		{name: "confirmed delete undone", corrupt: func(s *finalState) { s.picture.value["h:2"] = 3 }, want: "ledger:"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := validState()
			tt.corrupt(s)

			found := s.judge()

			require.Len(t, found, 1)
			if !strings.HasPrefix(found[0], tt.want) {
				t.Errorf("got %q, want the prefix %q", found[0], tt.want)
			}
		})
	}
}

// The judge relies on the picture to know which hashes are invalid and must be parked.
func TestPictureConvertsOrRejectsHashes(t *testing.T) {
	for _, tt := range []struct {
		name        string
		fields      map[string]string
		wantRow     string
		wantInvalid bool
	}{
		{
			name: "all fields",
			fields: map[string]string{
				"n": "1", "points": "2", "name": "", "price": "-0.50", "active": "1", "seen": "1700000000123",
				"note": "x",
			},
			wantRow: "1|2||-0.50|1|2023-11-14T22:13:20.123000Z|x",
		},
		{
			name:    "missing fields",
			fields:  map[string]string{"n": "1", "points": "2"},
			wantRow: "1|2|<NULL>|<NULL>|<NULL>|<NULL>|<NULL>",
		},
		{name: "not a number", fields: map[string]string{"points": "many"}, wantInvalid: true},
		{name: "negative", fields: map[string]string{"points": "-1"}, wantInvalid: true},
		{name: "too many decimal places", fields: map[string]string{"price": "1.005"}, wantInvalid: true},
		{name: "NUL byte", fields: map[string]string{"name": "a\x00"}, wantInvalid: true},
		{
			name:    "no decimal places",
			fields:  map[string]string{"price": "3"},
			wantRow: "<NULL>|<NULL>|<NULL>|3.00|<NULL>|<NULL>|<NULL>",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &picture{rows: make(rows), value: make(map[string]int64)}

			reason := p.hash("h:1", "row", tt.fields)

			assert.Equal(t, reason != "", tt.wantInvalid, reason)
			assert.Equal(t, p.rows["row"], tt.wantRow, reason)
		})
	}
}

func TestOperationsAreDeterministicAndVaried(t *testing.T) {
	seeded := func() *source { return &source{writer: 1, rng: rand.New(rand.NewPCG(1, 2))} }
	original, replay := seeded(), seeded()

	byPrefix := map[byte]int{}
	var invalid, deletes int
	for range 20_000 {
		op, replayed := original.operation(), replay.operation()
		require.Equal(t, replayed.key, op.key)
		require.Equal(t, replayed.command, op.command)
		require.SliceEqual(t, replayed.args, op.args)

		byPrefix[op.key[0]]++
		if op.bad {
			invalid++
		}
		if op.deletes {
			deletes++
		}
	}

	assert.Equal(t, len(byPrefix), len(prefixes), byPrefix)
	assert.NotEqual(t, invalid, 0, "invalid writes")
	assert.NotEqual(t, deletes, 0, "deletes")
}
