package main

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTurnsAddUp(t *testing.T) {
	var total turnTotals
	total.add(cyclesResult{Cycles: 100, Violations: 1, Elapsed: time.Second, CPU: time.Millisecond, Mallocs: 300}, 200, 2*time.Millisecond)
	total.add(cyclesResult{Cycles: 200, Violations: 1, Elapsed: 10 * time.Second, CPU: time.Millisecond, Mallocs: 500}, 200, 4*time.Millisecond)
	got := total.sample()
	for key, want := range map[string]float64{"rate": 55, "allocs": 4, "requests": 2, "client": 10, "redis": 30} {
		assert.Equal(t, got.Values[key], want, key)
	}
	assert.Equal(t, got.Violations, 1)
}
