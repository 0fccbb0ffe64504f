package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRatios(t *testing.T) {
	type figures map[string][]float64 // of each system, by repetition
	for name, test := range map[string]struct {
		main     string
		byClient bool
		figures  figures
		want     string
	}{
		"a raw loop is no peer": {"handoffs", false,
			figures{"raw-rueidis": {900}, "redsync": {10}, "redislock": {40}, "lockkeeper-rueidis": {200}},
			"5.00 × redislock; –"},
		"the same client and repetition": {"rate", true,
			figures{"rueidislock": {90, 90, 90}, "scripts-rueidis": {90, 90, 90}, "redsync": {16, 36, 20}, "scripts-goredis": {10, 20, 10}, "lockkeeper-goredis": {8, 18, 10}},
			"0.50 × redsync; 0.90 (0.80–1.00) × scripts-goredis"},
		"the shortest time is best": {"p50", false,
			figures{"redsync": {200}, "redislock": {100}, "lockkeeper-goredis": {120}}, "1.20 × redislock; –"},
		"a semaphore": {"max wait", false,
			figures{sortedSetName: {2000}, "lockkeeper-goredis": {400}}, "0.20 × " + sortedSetName + "; –"},
		"no peer":                {"rate", false, figures{"lockkeeper-goredis": {5}}, ""},
		"the best peer has zero": {"recovery", false, figures{"redsync": {0}, "redislock": {9}, "lockkeeper-goredis": {1}}, ""},
	} {
		tab := &table{Main: test.main, Columns: []column{{Key: test.main}}, byClient: test.byClient}
		for system, values := range test.figures {
			r := &row{System: system}
			for _, value := range values {
				r.Samples = append(r.Samples, sample{Values: map[string]float64{test.main: value}})
			}
			tab.Rows = append(tab.Rows, r)
		}
		tab.sum()
		var got strings.Builder
		for _, c := range tab.comparisons() {
			fmt.Fprintf(&got, "%s; %s", c.Peer, c.Limit)
		}
		assert.Equal(t, got.String(), test.want, name)
	}
}
