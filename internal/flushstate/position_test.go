package flushstate

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPositionRoundTrip(t *testing.T) {
	for name, position := range map[string]RedisPosition{
		"zero":     {},
		"partial":  {Epoch: 3, At: 7},
		"complete": {Epoch: 3, At: 1_800_000_000_000_000, Floor: 5, NextFloor: 6, Stream: "0123456789ab"},
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, ParsePosition(position.String()), position) })
	}
}

// A loss of less than FailoverLoss counts as a failover, and one of more than three times as much doesn't. This holds
// at any write rate, and also after a long idle period.
func TestFloorBoundsLossThatCountsAsFailover(t *testing.T) {
	const writes, idleEvery, maxLostWrites = 2000, 700, 1200
	intervals := []time.Duration{100 * time.Millisecond, 7 * time.Second, 29 * time.Second, 31 * time.Second, time.Hour}
	for _, interval := range intervals {
		t.Run(fmt.Sprint("writes every ", interval), func(t *testing.T) {
			latest := RedisPosition{Epoch: 1, At: 1e15}
			history := []RedisPosition{latest}
			for n := range writes {
				pause := interval
				if n%idleEvery == 0 {
					pause = 24 * time.Hour
				}
				latest = latest.Then(RedisPosition{Epoch: 1, At: latest.At + pause.Microseconds()})
				history = append(history, latest)

				for i := max(0, len(history)-maxLostWrites); i < len(history)-1; i++ {
					lost := time.Duration(latest.At-history[i+1].At) * time.Microsecond
					isFailover := Server{}.HasLostOnlyLastWrites(history[i], latest)
					if isFailover && lost > 3*FailoverLoss || !isFailover && lost < FailoverLoss {
						t.Fatalf("loss of %s: got failover=%t, want %t", lost, isFailover, !isFailover)
					}
				}
			}
		})
	}
}

func TestSmallLossCountsAsFailoverUnlessINFOContradictsIt(t *testing.T) {
	const (
		second      = 1e6
		now         = 2000 * second
		sameStream  = "master_replid2:aaaaaaaaaaaaffff\r\n"
		otherStream = "master_replid2:0000000000000000\r\n"
		wasReplica  = "total_net_repl_input_bytes:7\r\n"
	)
	found := RedisPosition{At: now - 110*second}
	expected := RedisPosition{At: now - 100*second, Stream: "aaaaaaaaaaaa"}
	for name, tt := range map[string]struct {
		info string
		want bool
	}{
		"promoted replica":           {info: "uptime_in_seconds:500\r\n" + sameStream, want: true},
		"recently started replica":   {info: "uptime_in_seconds:99\r\n" + wasReplica + sameStream, want: true},
		"restart in the same second": {info: "uptime_in_seconds:100\r\n" + sameStream},
		"another replication stream": {info: "uptime_in_seconds:500\r\n" + otherStream},
		"recent restart":             {info: "uptime_in_seconds:5\r\n"},
		"no INFO":                    {info: "", want: true}, // only the size of the loss can decide
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, ParseServer(tt.info, now).HasLostOnlyLastWrites(found, expected), tt.want)
		})
	}
}
