package monitor

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestCachedHistoriesAreBounded(t *testing.T) {
	h := histories{byJob: make(map[subject]history)}

	for i := range maxHistories + 10 {
		h.store(subject{job: strconv.Itoa(i)}, history{runs: []schedule.Run{{}}})
	}

	assert.Equal(t, len(h.byJob), maxHistories)
}
