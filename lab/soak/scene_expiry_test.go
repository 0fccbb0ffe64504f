package main

import (
	"testing"
	"time"
)

func TestSceneDetectsMistimedExpiry(t *testing.T) {
	const granted, extendedAt = 2000, 2400
	expired := event{What: ended, Text: string(kindLost), Error: "it was not extended before its expiry (WithExpiry)"}
	extend := func(d int64, result kind) event {
		return event{What: extended, N: ms(extendedAt + 10), Value: ms(d), Text: string(result)}
	}

	tests := []struct {
		name    string
		extend  event
		end     event
		endsAt  int64
		isValid bool
	}{
		{name: "expires on time", end: expired, endsAt: 2600, isValid: true},
		{name: "expires early", end: expired, endsAt: 2100},
		{name: "never expires", end: event{What: free}, endsAt: 2900},
		{name: "moved later", extend: extend(600, ""), end: event{What: free}, endsAt: 2900, isValid: true},
		{name: "not moved later", extend: extend(600, ""), end: expired, endsAt: 2600},
		{name: "moved earlier", extend: extend(50, ""), end: expired, endsAt: 2460, isValid: true},
		{name: "not moved earlier", extend: extend(50, ""), end: event{What: free}, endsAt: 2550},
		{name: "lost during Extend", extend: extend(600, kindLost), end: expired, endsAt: 2600, isValid: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := inScene(queue, workload{Kind: mutexKind, Expiry: 600 * time.Millisecond}, 0).grant("w1", 1, byDo, 1500, granted)
			if tt.extend.What != "" {
				s.emit(extendedAt, "w1", 1, tt.extend)
			}
			s.emit(tt.endsAt, "w1", 1, tt.end)

			if tt.isValid {
				assertValid(t, s)
				return
			}
			assertOnlyViolation(t, s, "WithExpiry follows Extend")
		})
	}
}
