package schedule

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Schedulers of different releases compare this hash, and must agree on the jitter of each tick.
func TestStoredHashAndJitterAreStable(t *testing.T) {
	job := Job{Name: "report", When: Every(time.Hour), Leader: true, Timeout: time.Minute, Jitter: time.Second, Retries: 2}

	assert.Equal(t, hashOf([]Job{job}), "1753e9b13df5")
	assert.Equal(t, job.jitterOf(time.Unix(3600, 0)), 672142176*time.Nanosecond)
}
