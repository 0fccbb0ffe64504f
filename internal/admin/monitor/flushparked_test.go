package monitor

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOneCommandForEntriesInDoubt(t *testing.T) {
	t.Parallel()
	unknown := flush.Parked{MayBeWritten: true}
	written := flush.Parked{MayBeWritten: true, Code: "probably_written"}

	for want, parked := range map[string][]flush.Parked{
		"parked drop --in-doubt":  {written, written, {Reason: "no number"}},
		"parked retry --in-doubt": {written, unknown}, // dropping could destroy the only copy of an unwritten entry
	} {
		f := flushWithStatus(flush.Status{Parked: len(parked)})
		for i := range parked {
			f.parkedCauses.add(&parked[i])
		}

		got := strings.Join(f.checkParked().Lines(true), "\n")

		assert.Contains(t, got, want)
		assert.Equal(t, strings.Count(got, "lockkeeper flush"), 1, got)
	}
}
