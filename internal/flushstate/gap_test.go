package flushstate

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// takeBatches returns the IDs of batches that follow one, at these seconds. Each has ten entries.
func takeBatches(generation, previous string, seconds ...int64) (ids []string) {
	for i, at := range seconds {
		id := StampBatch(fmt.Sprint(generation, "-BATCH", i), previous, time.Unix(1e9+at, 0))
		end := strings.LastIndexByte(id, '.') + 1
		before, _ := strconv.Atoi(id[end:])
		previous = id[:end] + strconv.Itoa(before+10)
		ids = append(ids, previous)
	}
	return ids
}

func TestMeasureGap(t *testing.T) {
	const ofRelease = "0-ABCDEFGHIJKLMNOP"
	const s = time.Second
	log := takeBatches("0", "0", 0, 1, 2, 3600, 3601)
	upgraded, accepted := takeBatches("0", ofRelease, 7, 9), takeBatches("5", log[1], 20, 21)
	other := takeBatches("0", "0", 500)
	for name, c := range map[string]struct {
		mismatches []Mismatch
		want       Gap
	}{
		"the database lacks two batches":   {[]Mismatch{{log[0], 0, log[2]}}, Gap{Older: OlderDatabase, Entries: 20, Lasts: 2 * s, Busy: 2 * s}},
		"and a part of another":            {[]Mismatch{{log[0], 3, log[2]}}, Gap{Older: OlderDatabase, Entries: 23, Lasts: 2 * s, Busy: 2 * s}},
		"only that part":                   {[]Mismatch{{log[2], 3, log[2]}}, Gap{Older: OlderDatabase, Entries: 3, Lasts: s}},
		"all batches of a slot":            {[]Mismatch{{"0", 0, log[1]}}, Gap{Older: OlderDatabase, Entries: 20, Busy: s}},
		"the batches after an hour's rest": {[]Mismatch{{log[2], 0, log[4]}}, Gap{Older: OlderDatabase, Entries: 20, Lasts: 3599 * s, Busy: s}},
		"and the one before it":            {[]Mismatch{{log[1], 0, log[4]}}, Gap{Older: OlderDatabase, Entries: 30, Lasts: 3600 * s, Busy: 3600 * s}},
		"the batches since an upgrade":     {[]Mismatch{{ofRelease, 0, upgraded[1]}}, Gap{Older: OlderDatabase, Entries: 20, Busy: 2 * s}},
		"those of a new generation":        {[]Mismatch{{log[1], 0, accepted[1]}}, Gap{Older: OlderDatabase, Entries: 20, Lasts: 20 * s, Busy: s}},
		"one batch in each of two slots":   {[]Mismatch{{"0", 0, log[0]}, {"0", 0, other[0]}}, Gap{Older: OlderDatabase, Entries: 20, Busy: 500 * s}},
		"Redis lacks two batches":          {[]Mismatch{{log[2], 0, log[0]}}, Gap{Older: OlderRedis, Entries: 20, Lasts: 2 * s, Busy: 2 * s}},
		"Redis lacks the whole log":        {[]Mismatch{{log[2], 0, "0"}}, Gap{Older: OlderRedis, Entries: 30, Busy: 2 * s}},
		"both have gone back":              {[]Mismatch{{log[0], 0, log[2]}, {log[2], 0, log[0]}}, Gap{}},
		"a release has taken both":         {[]Mismatch{{ofRelease, 0, "0-OTHER"}}, Gap{}},
		"the histories have parted":        {[]Mismatch{{log[2], 0, accepted[1]}}, Gap{}},
	} {
		got := MeasureGap(c.mismatches, 0)
		got.Until = time.Time{}
		assert.Equal(t, got, c.want, name)
	}
	for at, want := range map[int64]bool{1e9 + 1: false, 1e9 + 3: true} {
		if got := MeasureGap([]Mismatch{{log[0], 0, log[2]}}, at*1e6).HasFailedOver; got != want {
			t.Errorf("a failover at %d explains the loss: %v", at, got)
		}
	}
}

func TestJudgePresence(t *testing.T) {
	const early, late, nextGeneration = "5-a.SERIE.10.0.0.3", "5-b.SERIE.20.0.0.7", "6-c.OTHER.20.0.0.1"
	for _, c := range []struct {
		event, id, written string
		movedAt            int64
		want               Presence
	}{
		{"the database is restored", late, early, 0, Unwritten},
		{"its backup is from before the first batch", late, "0", 0, Unwritten},
		{"its backup is from before an accepted loss", nextGeneration, late, 0, Unwritten},
		{"Redis is restored", early, late, 0, ProbablyWritten},
		{"its snapshot is from before an accepted loss", late, nextGeneration, 0, PerhapsWritten},
		{"the own tables are made again", late, "0", 0x21, PerhapsWritten},
		{"an early release has taken the batch", "5-d", early, 0, PerhapsWritten},
	} {
		assert.Equal(t, JudgePresence(c.id, c.written, time.Unix(c.movedAt, 0)), c.want, c.event)
	}
}
