package flush

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/diagnose"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A Finding is a likely or possible mistake in a job. Its texts are meant for display, and their wording may change.
type Finding struct {
	Mapping string `json:"mapping,omitempty"` // see Names; empty if the finding is about the whole job

	// Kind is settings, schema, pause, no_keys, unmarked, data, expiry, unwritten or other_prefix. It is incomplete
	// for a search that gave up or a check that was skipped. Later releases may add kinds.
	Kind string `json:"kind"`

	// Code names the mistake, such as "expiry", and is stable across releases. With Mapping and Column, it identifies
	// each warning of [Engine.Diagnose]. A note may have none.
	Code   string `json:"code,omitempty"`
	Column string `json:"column,omitempty"` // empty unless the finding is about one column

	// IsWarning means that there is evidence of a mistake. Any other finding is a note, which a correct job can have too.
	IsWarning bool `json:"warning"`

	Problem     string `json:"problem"`
	Consequence string `json:"consequence,omitempty"` // empty if Problem implies it
	Remedy      string `json:"remedy,omitempty"`
}

// String returns the finding as one sentence, without the mapping's name.
func (f Finding) String() string { return flushstate.Finding(f).String() }

// Diagnose looks for mistakes in the job's settings, its tables and a sample of its data, without writing anything. It
// covers the warnings of [Describe], [SQL.SideEffects], [SQL.Losses] and [Engine.Plan], but not the errors of
// [SQL.CheckMappings]. It also warns if a worker that runs the same mapping has paused it, or finds nothing that matches.
//
// Its keyspace searches give up after a few seconds in total. That, like a failed read or a missing permission, yields
// a note instead of an error. If ctx is canceled, Diagnose returns the findings so far along with the error.
func (e *Engine) Diagnose(ctx context.Context) ([]Finding, error) {
	s, err := e.sqlOrOwn(nil)
	if err != nil {
		return nil, err
	}

	var findings []flushstate.Finding
	earlier := make(columnWriters)
	for i, r := range e.job.Routes {
		m := &e.cfg.Mappings[i]
		hasUniqueKey := r.KeyedUpdate != nil && s.db.RowKeyOf(ctx, r) != nil
		findings = append(findings, m.findings(r, earlier, hasUniqueKey)...)
		earlier.add(m)
	}

	d, err := e.startDiagnosis(ctx, s, nil)
	if err != nil {
		findings = append(findings, diagnose.Incomplete("the check of the job's tables and data", err))
		return exportFindings(findings), ctx.Err()
	}
	d.Findings = findings
	d.CheckSchema(ctx)
	d.CheckSamples(ctx)
	d.CheckJob(ctx)
	d.CheckPauses(ctx)

	worker, err := e.readActiveWorker(ctx)
	if err != nil {
		d.Findings = append(d.Findings, diagnose.Incomplete("the check of the active worker", err))
	}
	d.CheckRunning(e.describeConfig(), worker)
	return exportFindings(d.Findings), ctx.Err()
}

// describeConfig tells a diagnosis about the settings that the job's state doesn't record for each mapping. Most of
// them, such as Follow, Scan and Recheck, only affect when a change is found, so they can't fix a failing mapping.
func (e *Engine) describeConfig() diagnose.Config {
	mappingOf := func(r *route.Route) Mapping { return e.cfg.Mappings[r.Rank] }
	mayFixMatching := func(r *route.Route) bool { return len(r.Except) > 0 || mappingOf(r).Quoted }
	return diagnose.Config{
		Hash:           func(routes route.Routes) string { return hashMappings(lists.Map(routes, mappingOf)...) },
		MayFixMatching: mayFixMatching,
		MayFixPause: func(r *route.Route) bool {
			m := mappingOf(r)
			avoidsDeletes := m.Missing != "" && m.Missing != Delete
			return mayFixMatching(r) || r.DropsWithoutRow || r.DropsMissingParents || m.Limit > 0 || avoidsDeletes
		},
	}
}

// readActiveWorker returns what the active worker has reported, or nil if there is none.
func (e *Engine) readActiveWorker(ctx context.Context) (*diagnose.Worker, error) {
	status, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}
	active, found := status.activeWorker()
	if !found {
		return nil, nil
	}

	worker := &diagnose.Worker{NothingFits: make(map[string]string)}
	for _, scan := range active.Scans {
		if scan.NothingFits {
			worker.NothingFits[scan.Table] = scan.WhyIgnored
		}
	}
	return worker, nil
}

// startDiagnosis surveys the keyspace. knownKeys lists Redis keys that the caller has already found.
func (e *Engine) startDiagnosis(ctx context.Context, s *SQL, knownKeys []string) (*diagnose.Diagnosis, error) {
	// Read the job's state last, so that it accounts for the keys that a worker consumes during the survey.
	survey := e.job.Survey(ctx, knownKeys)
	control, err := e.job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}

	surveyed := &reconcile.Reconciler{Job: e.job.WithSurvey(survey), Guard: e.guard, Sink: s.db}
	tables := configguard.Tables{Rows: s.db, Samples: surveyed}
	reviewer := configguard.NewReviewer(surveyed.Job, tables, e.cfg.Label, e.jobNamed)
	reviewer.AcceptEmpty = e.cfg.AcceptEmpty
	return &diagnose.Diagnosis{
		Reconciler: surveyed,
		Reviewer:   reviewer,
		Survey:     survey,
		Control:    control,
		History:    diagnose.NewHistory(e.job.Routes, control),
		OpenJob:    e.jobUnder,
	}, nil
}

func exportFindings(findings []flushstate.Finding) []Finding {
	return lists.Map(findings, func(f flushstate.Finding) Finding { return Finding(f) })
}

// sentencesOf returns the text of each finding, or nil if there are none.
func sentencesOf(findings []flushstate.Finding) (sentences []string) {
	for _, finding := range findings {
		sentences = append(sentences, finding.String())
	}
	return sentences
}
