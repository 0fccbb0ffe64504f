package flushstate

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// atSecond returns a time relative to the start of the tests' staging logs.
func atSecond(second int64) time.Time { return time.Unix(1e9+second, 0) }

// stageBatches returns the IDs of batches that are staged after previous, at these seconds. Each has ten entries.
func stageBatches(generation, previous string, seconds ...int64) (ids []string) {
	for i, second := range seconds {
		id := StampBatch(fmt.Sprint(generation, "-BATCH", i), previous, atSecond(second))

		// Add the entries to the ID's last field, as the staging script does.
		lastField := strings.LastIndexByte(id, '.') + 1
		entries, _ := strconv.Atoi(id[lastField:])
		previous = id[:lastField] + strconv.Itoa(entries+10)
		ids = append(ids, previous)
	}
	return ids
}

// noID is the stored ID of a slot that has no batch yet.
const noID = "0"

func TestMeasureGapFindsOlderServerAndSizeOfLoss(t *testing.T) {
	const unstamped = "0-ABCDEFGHIJKLMNOP" // as staged by earlier releases
	const noFailover = 0
	log := stageBatches("0", noID, 0, 1, 2, 3600, 3601)
	afterUpgrade := stageBatches("0", unstamped, 7, 9)
	newGeneration := stageBatches("5", log[1], 20, 21)
	otherSlot := stageBatches("0", noID, 500)
	for name, tt := range map[string]struct {
		slots []Mismatch
		want  Gap // zero if the older server is unknown
	}{
		"database lacks two batches": {
			slots: []Mismatch{{Written: log[0], Dropped: log[2]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Lasts: 2 * time.Second, Busy: 2 * time.Second},
		},
		"database lacks two batches and part of another": {
			slots: []Mismatch{{Written: log[0], Left: 3, Dropped: log[2]}},
			want:  Gap{Older: OlderDatabase, Entries: 23, Lasts: 2 * time.Second, Busy: 2 * time.Second},
		},
		"database lacks part of a batch": {
			slots: []Mismatch{{Written: log[2], Left: 3, Dropped: log[2]}},
			want:  Gap{Older: OlderDatabase, Entries: 3, Lasts: time.Second},
		},
		"database lacks all batches of a slot": {
			slots: []Mismatch{{Written: noID, Dropped: log[1]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Busy: time.Second},
		},
		"database lacks the batches after an idle hour": {
			slots: []Mismatch{{Written: log[2], Dropped: log[4]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Lasts: time.Hour - time.Second, Busy: time.Second},
		},
		"database lacks batches before and after an idle hour": {
			slots: []Mismatch{{Written: log[1], Dropped: log[4]}},
			want:  Gap{Older: OlderDatabase, Entries: 30, Lasts: time.Hour, Busy: time.Hour},
		},
		"database lacks the batches since an upgrade": {
			slots: []Mismatch{{Written: unstamped, Dropped: afterUpgrade[1]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Busy: 2 * time.Second},
		},
		"database lacks a new generation": {
			slots: []Mismatch{{Written: log[1], Dropped: newGeneration[1]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Lasts: 20 * time.Second, Busy: time.Second},
		},
		"database lacks one batch in each of two slots": {
			slots: []Mismatch{{Written: noID, Dropped: log[0]}, {Written: noID, Dropped: otherSlot[0]}},
			want:  Gap{Older: OlderDatabase, Entries: 20, Busy: 500 * time.Second},
		},
		"Redis lacks two batches": {
			slots: []Mismatch{{Written: log[2], Dropped: log[0]}},
			want:  Gap{Older: OlderRedis, Entries: 20, Lasts: 2 * time.Second, Busy: 2 * time.Second},
		},
		"Redis lacks the whole log": {
			slots: []Mismatch{{Written: log[2], Dropped: noID}},
			want:  Gap{Older: OlderRedis, Entries: 30, Busy: 2 * time.Second},
		},
		"both rolled back": {slots: []Mismatch{{Written: log[0], Dropped: log[2]}, {Written: log[2], Dropped: log[0]}}},
		"both unstamped":   {slots: []Mismatch{{Written: unstamped, Dropped: "0-OTHER"}}},
		"diverged logs":    {slots: []Mismatch{{Written: log[2], Dropped: newGeneration[1]}}},
	} {
		t.Run(name, func(t *testing.T) {
			got := MeasureGap(tt.slots, noFailover)

			got.Until = time.Time{}
			assert.Equal(t, got, tt.want)
		})
	}
}

func TestOnlyLaterFailoverExplainsGap(t *testing.T) {
	log := stageBatches("0", noID, 0, 1, 2)
	slots := []Mismatch{{Written: log[0], Dropped: log[2]}}

	assert.False(t, MeasureGap(slots, atSecond(1).UnixMicro()).HasFailedOver, "before the last lost batch")
	assert.True(t, MeasureGap(slots, atSecond(3).UnixMicro()).HasFailedOver, "after the last lost batch")
}

func TestJudgePresenceComparesBatchWithLastWritten(t *testing.T) {
	// See stamp for the format. Accepting a loss starts a new generation.
	const (
		early     = "5-a.SERIE.10.0.0.3"
		late      = "5-b.SERIE.20.0.0.7" // staged at second 0x20
		afterLoss = "6-c.OTHER.20.0.0.1"
	)
	for name, tt := range map[string]struct {
		batch, written string
		movedAt        int64
		want           Presence
	}{
		"database restored":                  {batch: late, written: early, want: Unwritten},
		"database predates the first batch":  {batch: late, written: noID, want: Unwritten},
		"database predates an accepted loss": {batch: afterLoss, written: late, want: Unwritten},
		"Redis restored":                     {batch: early, written: late, want: ProbablyWritten},
		"Redis predates an accepted loss":    {batch: late, written: afterLoss, want: PerhapsWritten},
		"Lockkeeper's tables recreated":      {batch: late, written: noID, movedAt: 0x21, want: PerhapsWritten},
		"batch staged by an earlier release": {batch: "5-d", written: early, want: PerhapsWritten},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, JudgePresence(tt.batch, tt.written, time.Unix(tt.movedAt, 0)), tt.want)
		})
	}
}
