package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A leaderGauge exports lockkeeper_leader for a set of locks that can change while they are held.
type leaderGauge struct {
	vec *prometheus.GaugeVec

	mu       sync.Mutex
	held     map[string]float64 // the number of leases, for every lock that has any
	exported map[string]prometheus.Gauge
}

func newLeaderGauge(vec *prometheus.GaugeVec) *leaderGauge {
	return &leaderGauge{vec: vec, held: make(map[string]float64)}
}

// setNames replaces the set of exported locks.
func (g *leaderGauge) setNames(names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	exported := make(map[string]prometheus.Gauge, len(names))
	for _, name := range names {
		exported[name] = g.vec.WithLabelValues(text.JSONName(name))
		exported[name].Set(g.held[name])
	}

	for name := range g.exported {
		if exported[name] == nil {
			g.vec.DeleteLabelValues(text.JSONName(name))
		}
	}

	g.exported = exported
}

// add changes the number of leases of a lock.
func (g *leaderGauge) add(name string, delta float64) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.held[name] += delta
	if g.held[name] == 0 {
		delete(g.held, name)
	}

	if gauge := g.exported[name]; gauge != nil {
		gauge.Add(delta)
	}
}
