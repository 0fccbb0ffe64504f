package bench

import (
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// A Result holds a run's measurements. Its JSON form is a public interface, in which unmeasured values are null.
type Result struct {
	Redis          string   `json:"redis"`
	RedisVersion   *string  `json:"redis_version"`
	Complete       bool     `json:"complete"` // false if an error or a signal ended the run early
	Error          string   `json:"error"`    // why the run ended early
	Seconds        float64  `json:"seconds"`
	KeyPattern     string   `json:"key_pattern"`
	Goroutines     int      `json:"goroutines"`
	CommandsBefore *float64 `json:"commands_per_second_before"` // by other clients, when the run began

	RoundTrip        *Timing   `json:"round_trip"`
	FreeLock         *Timing   `json:"free_lock"`
	FreeLockParallel *Timing   `json:"free_lock_parallel"`
	HandOff          *Timing   `json:"hand_off"`
	HandOffInProcess *Timing   `json:"hand_off_in_process"`
	Renewals         *Renewals `json:"renewals"`

	Notes []string `json:"notes"`
}

// A Timing summarizes the latency and throughput of one kind of operation. P50 and P99 are accurate to 2 percent.
type Timing struct {
	Complete    bool    `json:"complete"`
	Goroutines  int     `json:"goroutines"`
	Clients     int     `json:"clients"`
	Connections int     `json:"connections"` // total for all clients, excluding subscriptions
	Count       int     `json:"count"`
	Seconds     float64 `json:"seconds"`
	P50         float64 `json:"p50_us"`
	P99         float64 `json:"p99_us"`
	Max         float64 `json:"max_us"`
	PerSecond   float64 `json:"per_second"`
	Cost
}

// A Cost is the average resource use per operation. Server costs include other clients' load. Unknown costs are
// null.
type Cost struct {
	Requests      float64  `json:"requests_per_op"`
	ProcessCPU    *float64 `json:"process_cpu_us_per_op"`
	ServerCPU     *float64 `json:"server_cpu_us_per_op"`
	ServerScripts *float64 `json:"server_scripts_us_per_op"` // a part of ServerCPU
}

// Renewals summarizes the renewal step. Its Cost is per renewed lease.
type Renewals struct {
	Complete   bool    `json:"complete"`
	Leases     int     `json:"leases"`
	Lost       int     `json:"leases_lost"`
	TTL        float64 `json:"ttl_seconds"`
	Seconds    float64 `json:"seconds"`
	Count      int     `json:"count"`
	Batches    int     `json:"batches"`
	Failed     int     `json:"batches_failed"`
	PerBatch   float64 `json:"leases_per_batch"`
	BatchP50   float64 `json:"batch_p50_us"`
	BatchP99   float64 `json:"batch_p99_us"`
	Connection float64 `json:"per_connection_per_second"` // renewals over one connection
	Cost

	Core   *float64 `json:"per_core_per_second"`        // renewals with one core of this process
	Server *float64 `json:"per_server_core_per_second"` // renewals with one core of Redis

	LeasesConnection float64  `json:"leases_per_connection_at_ttl_10s"`
	LeasesCore       *float64 `json:"leases_per_core_at_ttl_10s"`
	LeasesServer     *float64 `json:"leases_per_server_core_at_ttl_10s"`
}

// renewEvery is the number of seconds between two renewals of a lease with the default TTL.
var renewEvery = core.RenewInterval(lockkeeper.DefaultTTL).Seconds()

// newTiming returns the Timing of a tally, or nil if no operation was counted.
func newTiming(t *tally, clients []*client, workers int, cost Cost) *Timing {
	if t.took.n == 0 || t.elapsed <= 0 {
		return nil
	}

	connections := 0
	for _, c := range clients {
		connections += int(c.Redis.PoolStats().TotalConns)
	}

	return &Timing{
		Complete: !t.early, Goroutines: workers, Clients: len(clients), Connections: connections,
		Count: int(t.took.n), Seconds: *rounded(t.elapsed.Seconds()),
		P50: micros(t.took.percentile(0.50)), P99: micros(t.took.percentile(0.99)), Max: micros(t.took.max),
		PerSecond: *rounded(float64(t.took.n) / t.elapsed.Seconds()),
		Cost:      cost,
	}
}

// project extrapolates the renewals and leases that one connection, one client core and one Redis core can sustain.
func (r *Renewals) project(busy time.Duration) {
	r.Connection = *rounded(float64(r.Count) / max(busy, time.Microsecond).Seconds()) // a coarse clock can report 0
	r.LeasesConnection = math.Floor(r.Connection * renewEvery)
	of := func(cpu *float64) (perSecond, leases *float64) {
		if cpu == nil || *cpu <= 0 {
			return nil, nil
		}

		n := math.Floor(1e6 / *cpu * renewEvery)
		return rounded(1e6 / *cpu), &n
	}
	r.Core, r.LeasesCore = of(r.ProcessCPU)
	r.Server, r.LeasesServer = of(r.ServerCPU)
}

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// rounded returns a number with at most three decimals.
func rounded(n float64) *float64 {
	return new(math.Round(n*1000) / 1000)
}
