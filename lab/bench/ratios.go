package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// This file compares Lockkeeper with the best peer, which is another lock library, and with the limit: a raw loop that
// sends Lockkeeper's scripts without the library. A system is one of these, on one Redis client.

// A comparison sets the main figure of a table, for one setting of Lockkeeper, against two other systems.
type comparison struct {
	Scenario string `json:"scenario"`
	Figure   string `json:"figure"`
	System   string `json:"system"`
	Peer     *ratio `json:"peer,omitempty"`  // the best of the other libraries
	Limit    *ratio `json:"limit,omitempty"` // Lockkeeper's bare scripts on the same Redis client
}

// A ratio is Lockkeeper's figure divided by that of another system, repetition by repetition.
type ratio struct {
	To     string  `json:"to"`
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// comparisons has an entry for each setting of Lockkeeper that has a peer or a limit in the table.
func (t *table) comparisons() (all []comparison) {
	figure := t.mainColumn().Title + ", less is better"
	if t.moreIsBetter() {
		figure = t.mainColumn().Title + ", more is better"
	}

	for _, own := range lockkeeperSystems() {
		var peers, limits []string
		for _, sys := range systems() {
			sameClient := sys.raw == own.raw
			switch {
			case sys.name == sortedSetName: // no other library has a semaphore
				peers = append(peers, sys.name)
			case sys.kind == peer && (sameClient || !t.byClient):
				peers = append(peers, sys.name)
			case sys.kind == rawLoop && sameClient:
				limits = append(limits, sys.name)
			}
		}

		c := comparison{Scenario: t.Name, Figure: figure, System: own.name}
		c.Peer = t.ratioToBest(own.name, peers)
		c.Limit = t.ratioToBest(own.name, limits)
		if c.Peer != nil || c.Limit != nil {
			all = append(all, c)
		}
	}

	return all
}

// moreIsBetter reports whether the main figure is a rate. All others are times or costs.
func (t *table) moreIsBetter() bool { return t.Main == "rate" || t.Main == "handoffs" }

// ratioToBest compares a system with the best of its rivals. It returns nil if the figures give no ratio.
func (t *table) ratioToBest(name string, rivals []string) *ratio {
	own := t.row(name)
	if own == nil {
		return nil
	}

	key := t.Main
	if _, tookTurnsWithRaw := own.Medians["raw"]; tookTurnsWithRaw {
		key = ratioKey // unlike the time of a cycle, this does not drift with the machine's speed
	}

	var best *row
	for _, r := range t.Rows {
		value, measured := r.Medians[key]
		if !measured || !slices.Contains(rivals, r.System) {
			continue
		}

		if best == nil || (value > best.Medians[key]) == t.moreIsBetter() {
			best = r
		}
	}

	if best == nil {
		return nil
	}

	var ratios []float64
	for rep, s := range own.Samples {
		value, measured := s.Values[key]
		if divisor := best.Samples[rep].Values[key]; measured && divisor > 0 {
			ratios = append(ratios, value/divisor)
		}
	}

	if len(ratios) == 0 {
		return nil
	}

	return &ratio{To: best.System, Median: rig.Median(ratios), Min: slices.Min(ratios), Max: slices.Max(ratios)}
}

func (r *ratio) String() string {
	switch {
	case r == nil:
		return "–"
	case r.Min == r.Max:
		return fmt.Sprintf("%.2f × %s", r.Median, r.To)
	}

	return fmt.Sprintf("%.2f (%.2f–%.2f) × %s", r.Median, r.Min, r.Max, r.To)
}

const aboutRatios = `A ratio divides Lockkeeper's figure by that of another system. It is the median of the repetitions, with their range.
A peer is another library in any setting, in S1, S1try and S2 on the same Redis client, and for semaphores the sorted set.
The limit is Lockkeeper's bare scripts with one request for each call, so only batches can exceed it.
`

func comparisonsMarkdown(b *strings.Builder, all []comparison) {
	if len(all) == 0 {
		return
	}

	b.WriteString("## Ratios\n\n" + aboutRatios + "\n")
	b.WriteString(rig.TableHead("lllll", "Scenario", "Figure", "System", "To the best peer", "To the limit"))
	for _, c := range all {
		b.WriteString(rig.TableRow(c.Scenario, c.Figure, c.System, c.Peer.String(), c.Limit.String()))
	}
}
