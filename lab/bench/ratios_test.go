package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRatiosCompareWithBestPeer(t *testing.T) {
	type figures map[string][]float64 // per system, one value for each repetition
	for _, tt := range []struct {
		name     string
		main     string
		byClient bool
		figures  figures
		want     string
	}{
		{
			name:    "raw commands are not a peer",
			main:    "handoffs",
			figures: figures{"raw-rueidis": {900}, "redsync": {10}, "redislock": {40}, "lockkeeper-rueidis": {200}},
			want:    "5.00 × redislock; –",
		},
		{
			name:     "same client and repetition",
			main:     "rate",
			byClient: true,
			figures: figures{
				"rueidislock": {90, 90, 90}, "scripts-rueidis": {90, 90, 90}, "redsync": {16, 36, 20},
				"scripts-goredis": {10, 20, 10}, "lockkeeper-goredis": {8, 18, 10},
			},
			want: "0.50 × redsync; 0.90 (0.80–1.00) × scripts-goredis",
		},
		{
			name:    "lowest latency is best",
			main:    "p50",
			figures: figures{"redsync": {200}, "redislock": {100}, "lockkeeper-goredis": {120}},
			want:    "1.20 × redislock; –",
		},
		{
			name:    "semaphore",
			main:    "max wait",
			figures: figures{sortedSetName: {2000}, "lockkeeper-goredis": {400}},
			want:    "0.20 × " + sortedSetName + "; –",
		},
		{name: "no peer", main: "rate", figures: figures{"lockkeeper-goredis": {5}}, want: ""},
		{
			name:    "best peer's figure is zero",
			main:    "recovery",
			figures: figures{"redsync": {0}, "redislock": {9}, "lockkeeper-goredis": {1}},
			want:    "",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tab := &table{Main: tt.main, Columns: []column{{Key: tt.main}}, byClient: tt.byClient}
			for system, values := range tt.figures {
				r := &row{System: system}
				for _, value := range values {
					r.Samples = append(r.Samples, sample{Values: map[string]float64{tt.main: value}})
				}
				tab.Rows = append(tab.Rows, r)
			}

			tab.sum()

			var got strings.Builder
			for _, c := range tab.comparisons() {
				fmt.Fprintf(&got, "%s; %s", c.Peer, c.Limit)
			}
			assert.Equal(t, got.String(), tt.want)
		})
	}
}
