package bench

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The names of the measurements.
const (
	rowRoundTrip = "round trip"
	rowFreeLock  = "uncontended"
	rowHandOff   = "handoff"
	rowRenewals  = "renewals"
)

// Print writes the result as text: a table, and an explanation of each row.
func (r *Result) Print(w io.Writer) error {
	var b strings.Builder
	version := ""
	if r.RedisVersion != nil {
		version = " " + *r.RedisVersion
	}

	fmt.Fprintf(&b, "Redis%s at %s, measured for %.0f s\n\n", version, r.Redis, r.Seconds)
	r.printTable(&b)
	b.WriteString("\n")
	for _, row := range r.rows() {
		if row.timing != nil {
			fmt.Fprintf(&b, "%-14s  %s\n", row.label, row.explain(row.timing))
		}
	}

	r.printRenewals(&b)
	r.printServer(&b)
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "%-14s  %s\n", "note", note)
	}

	if !r.Complete {
		fmt.Fprintf(&b, "%-14s  the run ended early, so these results are partial: %s\n", "INCOMPLETE", r.Error)
	}

	return cli.Fprintf(w, "%s", b.String())
}

func (r *Result) printTable(b *strings.Builder) {
	names := len("batch of 128 renewals")
	for _, row := range r.rows() {
		names = max(names, len(row.name))
	}

	line := func(columns ...any) {
		padded := fmt.Sprintf("%-*s  %8s  %8s  %8s  %9s  %s", append([]any{names}, columns...)...)
		b.WriteString(strings.TrimRight(padded, " ") + "\n")
	}
	line("", "p50", "p99", "max", "ops/s", "")
	for _, row := range r.rows() {
		if t := row.timing; t != nil {
			line(row.name, duration(t.P50), duration(t.P99), duration(t.Max), grouped(t.PerSecond), incompleteNote(t.Complete))
		}
	}

	if n := r.Renewals; n != nil {
		batch := "batch of " + count(int(math.Round(n.PerBatch)), "renewal", "renewals")
		line(batch, duration(n.BatchP50), duration(n.BatchP99), "", "", incompleteNote(n.Complete))
	}
}

// A row is a line of the table, with its explanation.
type row struct {
	name, label string
	timing      *Timing
	explain     func(*Timing) string
}

func (r *Result) rows() []row {
	rows := []row{
		{name: rowRoundTrip, label: rowRoundTrip, timing: r.RoundTrip, explain: explainRoundTrip},
		{name: rowFreeLock + ", 1 goroutine", label: rowFreeLock, timing: r.FreeLock, explain: explainFreeLock},
		{name: rowFreeLock + ", " + count(r.Goroutines, "goroutine", "goroutines"), label: "concurrent", timing: r.FreeLockParallel, explain: explainFreeLockParallel},
		{name: rowHandOff + ", " + strconv.Itoa(handOffClients) + " clients", label: rowHandOff, timing: r.HandOff, explain: explainHandOff},
		{name: rowHandOff + " in one process", label: "in one process", timing: r.HandOffInProcess, explain: explainHandOffInProcess},
	}

	if r.Goroutines == 1 { // then the row would repeat the one before
		rows = slices.Delete(rows, 2, 3)
	}

	return rows
}

func explainRoundTrip(t *Timing) string {
	return fmt.Sprintf("about %s to run a minimal script; every other operation needs at least one round trip", about(t.P50))
}

func explainFreeLock(t *Timing) string {
	return fmt.Sprintf("about %s to acquire and release a free lock (%s requests); %s per second from one goroutine",
		about(t.P50), number(t.Requests), roughly(t.PerSecond))
}

func explainFreeLockParallel(t *Timing) string {
	return fmt.Sprintf("about %s per second from %s over %s, with one lock per goroutine; about %s per operation",
		roughly(t.PerSecond), count(t.Goroutines, "goroutine", "goroutines"), count(t.Connections, "connection", "connections"), about(t.P50))
}

func explainHandOff(t *Timing) string {
	return fmt.Sprintf("about %s from one client's release to the next client's acquisition; "+
		"%s handoffs per second on one lock, among %d separately connected clients",
		about(t.P50), roughly(t.PerSecond), t.Clients)
}

func explainHandOffInProcess(t *Timing) string {
	return fmt.Sprintf("about %s from one goroutine's release to the next goroutine's acquisition; %s per second on one lock, with %s sharing a client",
		about(t.P50), roughly(t.PerSecond), grouped(float64(t.Goroutines)))
}

func (r *Result) printRenewals(b *strings.Builder) {
	n := r.Renewals
	if n == nil {
		return
	}

	fmt.Fprintf(b, "%-14s  about %s renewals per second over one connection", rowRenewals, roughly(n.Connection))
	if n.ProcessCPU != nil && n.Core != nil {
		fmt.Fprintf(b, ", and %s per client core (%s us each)", roughly(*n.Core), number(*n.ProcessCPU))
	}

	fmt.Fprintf(b, "; %s held, %s lost\n", count(n.Leases, "lease was", "leases were"), grouped(float64(n.Lost)))
	if n.LeasesCore != nil {
		fmt.Fprintf(b, "%-14s  about %s leases per core at TTL 10 s (renewed every 3.3 s); about %s per connection\n",
			"leases", roughly(*n.LeasesCore), roughly(n.LeasesConnection))
	}
}

func (r *Result) printServer(b *strings.Builder) {
	var parts []string
	if t := r.FreeLockParallel; t != nil && t.ServerCPU != nil {
		parts = append(parts, fmt.Sprintf("%s us per acquire and release", number(*t.ServerCPU)))
	}

	if t := r.HandOff; t != nil && t.ServerCPU != nil {
		parts = append(parts, fmt.Sprintf("%s us per handoff", number(*t.ServerCPU)))
	}

	if n := r.Renewals; n != nil && n.LeasesServer != nil {
		part := fmt.Sprintf("%s us per renewal, enough for about %s leases per core at TTL 10 s", number(*n.ServerCPU), roughly(*n.LeasesServer))
		if n.ServerScripts != nil {
			part += fmt.Sprintf(" (each renewal spends %s us in the script)", number(*n.ServerScripts))
		}

		parts = append(parts, part)
	}

	if len(parts) > 0 {
		fmt.Fprintf(b, "%-14s  CPU time: %s\n", "Redis", strings.Join(parts, ", "))
	}
}

// incompleteNote marks an incomplete row.
func incompleteNote(complete bool) string {
	if complete {
		return ""
	}

	return "ended early"
}

// duration formats microseconds.
func duration(us float64) string {
	switch {
	case us < 9.95:
		return fmt.Sprintf("%.1f us", us)
	case us < 999.5:
		return fmt.Sprintf("%.0f us", us)
	case us < 9950:
		return fmt.Sprintf("%.1f ms", us/1000)
	case us < 999500:
		return fmt.Sprintf("%.0f ms", us/1000)
	}

	return fmt.Sprintf("%.1f s", us/1e6)
}

// about formats microseconds with two significant digits.
func about(us float64) string { return duration(significant(us, 2)) }

// number formats a small number with two significant digits.
func number(n float64) string { return strconv.FormatFloat(significant(n, 2), 'f', -1, 64) }

// roughly formats a large number with two significant digits and commas, as in 120,000.
func roughly(n float64) string { return grouped(significant(n, 2)) }

// significant rounds n to the given number of significant digits.
func significant(n float64, digits int) float64 {
	if n == 0 {
		return 0
	}

	scale := math.Pow(10, float64(digits-1)-math.Floor(math.Log10(math.Abs(n))))
	return math.Round(n*scale) / scale
}

// grouped formats a number without decimals and with commas, as in 1,000.
func grouped(n float64) string { return text.Thousands(int(math.Round(n))) }
