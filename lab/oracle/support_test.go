package oracle

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// ms is a time of a hand-made history.
func ms(n float64) Time { return Time(n * float64(time.Millisecond)) }

// A violation that a self-test expects.
type broken struct {
	lock string
	at   Time
	text string // a part that readers need
}

// expect compares what an oracle has found with what it should have.
func expect(t *testing.T, oracle string, found []Violation, want ...broken) {
	t.Helper()
	for i, v := range found {
		if i >= len(want) {
			t.Errorf("found what is right to be wrong: %+v", v)
			continue
		}
		w := want[i]
		assert.Equal(t, v.Oracle, oracle, v.Text)
		assert.Equal(t, v.Lock, w.lock, v.Text)
		assert.Equal(t, v.At, w.at, v.Text)
		assert.Contains(t, v.Text, w.text)
		t.Log(v.Text)
	}
	assert.GreaterOrEqual(t, len(found), len(want))
}
