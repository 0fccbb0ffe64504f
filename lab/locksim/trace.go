package locksim

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A note is one event of a history.
type note struct {
	at              oracle.Time
	who, what, lock string
	text            string
}

// note records an event. Tell makes a line of it if there is a violation. sim.mu must be held.
func (sim *simulation) note(who, what, lock, text string) {
	sim.log = append(sim.log, note{sim.now(), who, what, lock, text})
}

func clock(at oracle.Time) string {
	if at == oracle.Never {
		return "never"
	}

	return fmt.Sprintf("%.6f", time.Duration(at).Seconds()-1)
}

// mostNotes is the number of events that Tell prints.
const mostNotes = 60

// Tell prints the violations, the faults, and the events before the first violation.
func (r Result) Tell(out io.Writer) {
	sim := r.sim
	fmt.Fprintf(out, "seed %d: %d clients with %d goroutines, %d locks, TTLs %v, latency %s, RESP%d, on rueidis: %v, server clock +%d/1000, lossy: %t\n",
		r.Seed, sim.clients, sim.workers, len(sim.ttls), slices.Compact(slices.Clone(sim.ttls)), sim.latency, sim.proto, sim.rueidis, sim.drift, r.Lossy)
	fmt.Fprintf(out, "options: %+v\nviolations:\n", sim.settings)
	for i, v := range r.Violations {
		if i == 10 {
			fmt.Fprintf(out, "  and %d more\n", len(r.Violations)-10)
			break
		}

		fmt.Fprintf(out, "  %s  %s %s: %s\n", clock(v.At), v.Oracle, v.Lock, v.Text)
	}

	fmt.Fprintln(out, "planned faults:")
	for _, f := range sim.plan {
		fmt.Fprintf(out, "  %10.6f  %s\n", f.At.Seconds(), f)
	}

	fmt.Fprintln(out, "events before the first violation:")
	first := slices.MinFunc(r.Violations, func(a, b oracle.Violation) int { return int(a.At - b.At) })
	var lines []note
	for _, n := range sim.log {
		if n.at <= first.At+oracle.Time(time.Millisecond) && (first.Lock == "" || n.lock == "" || strings.HasSuffix(n.lock, first.Lock)) {
			lines = append(lines, n)
		}
	}

	for _, n := range lines[max(0, len(lines)-mostNotes):] {
		fmt.Fprintf(out, "  %10s  %-7s %s %s %s\n", clock(n.at), n.who, n.what, n.lock, n.text)
	}
}
