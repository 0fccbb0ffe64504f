package main

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTurnsAddUp(t *testing.T) {
	const requestsPerTurn = 200
	// Cycles and Violations are cumulative. The other fields cover one turn.
	fast := cyclesResult{Cycles: 100, Violations: 1, Elapsed: time.Second, CPU: time.Millisecond, Mallocs: 300}
	slow := cyclesResult{Cycles: 200, Violations: 1, Elapsed: 10 * time.Second, CPU: time.Millisecond, Mallocs: 500}

	var total turnTotals
	total.add(fast, requestsPerTurn, 2*time.Millisecond)
	total.add(slow, requestsPerTurn, 4*time.Millisecond)
	got := total.sample()

	assert.Equal(t, got.Values["rate"], (100+10)/2, "each turn has the same weight")
	for key, wantPerCycle := range map[string]float64{"allocs": 4, "requests": 2, "client": 10, "redis": 30} {
		assert.Equal(t, got.Values[key], wantPerCycle, key)
	}
	assert.Equal(t, got.Violations, 1)
}
