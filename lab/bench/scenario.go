package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A system is a lock library in one setting, or the raw loop, which sends Lockkeeper's scripts without the library. A
// scenario measures each system several times, and each such measurement is a cell.

// A scenario is one table of the report.
type scenario struct {
	name     string
	title    string
	reps     int
	systems  []string          // by default; nil stands for defaultSystems
	capable  func(system) bool // whether a system can take part; nil if all can
	main     string            // the column whose spread the report shows
	ratio    bool              // compares that column with the raw loop of the same repetition
	columns  []column
	byClient bool // only libraries on the same Redis client count as peers

	// A scenario has one of these. cell measures one system, and inTurns all of them together.
	cell    func(ctx context.Context, b *bench, sys system) (sample, error)
	inTurns func(ctx context.Context, b *bench, all []system) ([]sample, error)
}

// A column is one figure of a table.
type column struct {
	Key    string `json:"key"`
	Title  string `json:"title"`
	digits int    // after the decimal point
}

// A sample is the result of one cell: one system in one scenario, once. Values has no entry for
// a figure that could not be measured.
type sample struct {
	Values     map[string]float64 `json:"values"`
	Violations int64              `json:"violations"`
	Others     float64            `json:"others"` // per cent of the cores that other programs used
	Notes      []string           `json:"notes,omitempty"`
	Error      string             `json:"error,omitempty"` // why the cell has failed
}

func newSample() sample { return sample{Values: map[string]float64{}} }

func (s *sample) set(key string, value float64) {
	if !math.IsNaN(value) && !math.IsInf(value, 0) {
		s.Values[key] = value
	}
}

func (s *sample) note(text string) {
	if text != "" && !slices.Contains(s.Notes, text) {
		s.Notes = append(s.Notes, text)
	}
}

// A table is a scenario with its results.
type table struct {
	Name    string   `json:"name"`
	Title   string   `json:"title"`
	Main    string   `json:"main"`
	Columns []column `json:"columns"`
	Rows    []*row   `json:"rows"`

	byClient bool // as in the scenario
}

// A row is one system, with the medians of its samples.
type row struct {
	System     string             `json:"system"`
	Medians    map[string]float64 `json:"medians"`
	Min        float64            `json:"min"` // of the main column
	Max        float64            `json:"max"`
	Violations int64              `json:"violations"`
	Samples    []sample           `json:"samples"` // one per repetition
}

// Keys of figures that most tables have.
const (
	ratioKey  = "ratio"
	failedKey = "failed"
)

// scenarios returns all of them, in the order of the report.
func scenarios(s settings) []scenario {
	return slices.Concat(freeScenarios(s), contendedScenarios(s), holdScenarios(s), pairScenarios(s), stallScenarios(s),
		semaphoreScenarios(s), multiScenarios(s), outageScenarios(s), replicaScenarios(s))
}

// selected returns the scenarios with the given names, or all if there are none. S2 stands for
// all names that begin with "S2-".
func selected(all []scenario, names []string) ([]scenario, error) {
	if len(names) == 0 {
		return all, nil
	}

	var chosen []scenario
	for _, name := range names {
		n := len(chosen)
		for _, s := range all {
			if s.name == name || strings.HasPrefix(s.name, name+"-") {
				chosen = append(chosen, s)
			}
		}

		if len(chosen) == n {
			return nil, fmt.Errorf("no scenario %q", name)
		}
	}

	return chosen, nil
}

// contestants returns the systems that take part: the named ones, or those of the scenario.
func (s scenario) contestants(names []string) ([]system, error) {
	explicit := len(names) > 0
	if !explicit {
		names = s.systems
	}

	if names == nil {
		names = defaultSystems()
	}

	var chosen []system
	for _, name := range names {
		sys, err := systemNamed(name)
		if err != nil {
			return nil, err
		}

		isRepeated := slices.ContainsFunc(chosen, func(c system) bool { return c.name == name })
		lacksReplicas := sys.needsReplicas && !slices.Contains(s.systems, name)
		if !isRepeated && !lacksReplicas && (s.capable == nil || s.capable(sys)) {
			chosen = append(chosen, sys)
		}
	}

	return chosen, nil
}

// run measures all systems in turns, in a different order in each repetition, so that a
// disturbance of the machine hits all of them.
func (b *bench) run(ctx context.Context, s scenario, names []string) (*table, error) {
	contestants, err := s.contestants(names)
	if err != nil {
		return nil, err
	}

	t := &table{Name: s.name, Title: s.title, Main: s.main, Columns: s.columns, byClient: s.byClient}
	for _, sys := range contestants {
		t.Rows = append(t.Rows, &row{System: sys.name})
	}

	for rep := range s.reps {
		for _, group := range s.groups(contestants, rep) {
			start := time.Now()
			samples := b.measure(ctx, s, group)
			if err := ctx.Err(); err != nil {
				return nil, err
			}

			took := time.Since(start) / time.Duration(len(group))
			for i, sys := range group {
				r := t.row(sys.name)
				r.Samples = append(r.Samples, samples[i])
				fmt.Fprintf(b.progress, "%-8s %d/%d %-25s %s  %s\n", s.name, rep+1, s.reps, sys.name,
					took.Round(10*time.Millisecond), b.summary(s, samples[i]))
			}
		}
	}

	if s.ratio {
		t.addRatios(contestants)
	}

	t.sum()
	return t, nil
}

// groups returns the systems that are measured together, in the order of a repetition.
func (s scenario) groups(all []system, rep int) (groups [][]system) {
	if s.inTurns != nil {
		return [][]system{all}
	}

	for i := range all {
		next := (i + rep*(len(all)/2+1)) % len(all)
		groups = append(groups, []system{all[next]})
	}

	return groups
}

// summary describes the result of a cell for the progress output.
func (b *bench) summary(s scenario, got sample) string {
	if got.Error != "" {
		return "failed: " + got.Error
	}

	i := slices.IndexFunc(s.columns, func(c column) bool { return c.Key == s.main })
	text := figure(got.Values, s.columns[i]) + " " + s.columns[i].Title
	if got.Violations > 0 {
		text += fmt.Sprintf(", %d violations", got.Violations)
	}

	return text
}

// measure returns a sample for each system of a group, with the load of other programs meanwhile.
func (b *bench) measure(ctx context.Context, s scenario, group []system) []sample {
	load := newLoad()
	samples := make([]sample, len(group))
	var err error
	if s.inTurns != nil {
		var measured []sample
		measured, err = s.inTurns(ctx, b, group)
		copy(samples, measured)
	} else {
		samples[0], err = s.cell(ctx, b, group[0])
	}

	others := load.others()
	for i := range samples {
		if samples[i].Values == nil {
			samples[i] = newSample()
		}

		if err != nil {
			samples[i].Error = err.Error()
		}

		samples[i].Others = others
	}

	return samples
}

// addRatios compares each sample with that of the raw loop in the same repetition.
func (t *table) addRatios(contestants []system) {
	for i, r := range t.Rows {
		raw := t.row(contestants[i].raw)
		if raw == nil {
			continue
		}

		for rep, s := range r.Samples {
			value, ok := s.Values[t.Main]
			if bound, known := raw.Samples[rep].Values[t.Main]; ok && known {
				s.set(ratioKey, value/bound)
			}
		}
	}
}

// sum fills in the fields of the rows that summarize their samples.
func (t *table) sum() {
	for _, r := range t.Rows {
		values := map[string][]float64{}
		for _, s := range r.Samples {
			r.Violations += s.Violations
			for key, value := range s.Values {
				values[key] = append(values[key], value)
			}
		}

		r.Medians = map[string]float64{}
		for key, all := range values {
			r.Medians[key] = rig.Median(all)
		}

		if all := values[t.Main]; len(all) > 0 {
			r.Min, r.Max = slices.Min(all), slices.Max(all)
		}
	}
}

// row returns the row of a system, or nil.
func (t *table) row(name string) *row {
	if t == nil {
		return nil
	}

	for _, r := range t.Rows {
		if r.System == name {
			return r
		}
	}

	return nil
}
