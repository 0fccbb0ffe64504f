package oracle

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// ms converts milliseconds, the unit of all test histories, to a Time.
func ms(n float64) Time { return Time(n * float64(time.Millisecond)) }

// A finding describes an expected violation.
type finding struct {
	lock string
	at   Time
	text string // a substring of the message
}

// assertViolations checks that an oracle reported exactly the wanted violations, in order.
func assertViolations(t *testing.T, oracle string, got []Violation, want ...finding) {
	t.Helper()
	require.Len(t, got, len(want))
	for i, v := range got {
		assert.Equal(t, v.Oracle, oracle, v.Text)
		assert.Equal(t, v.Lock, want[i].lock, v.Text)
		assert.Equal(t, v.At, want[i].at, v.Text)
		assert.Contains(t, v.Text, want[i].text)
	}
}
