package monitor

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestCachedHistoriesAreBounded(t *testing.T) {
	h := histories{runs: make(map[subject][]schedule.Run)}

	for i := range maxHistories + 10 {
		h.store(subject{job: strconv.Itoa(i)}, []schedule.Run{{}})
	}

	assert.Equal(t, len(h.runs), maxHistories)
}
