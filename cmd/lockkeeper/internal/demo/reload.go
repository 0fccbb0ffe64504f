package demo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A Reload is the result of emptying the embedded Redis and reloading it from the database.
type Reload struct {
	Loaded   int        `json:"loaded"` // keys
	Compared Comparison `json:"compared"`
	Views    *Views     `json:"views"` // includes one view counted during the halt
}

// emptyAndLoad empties the embedded Redis while the workers are running, reloads it, and compares again. It fails
// if any row changes in the process. The table must not be empty.
func (s *scenario) emptyAndLoad(ctx context.Context) (*Reload, error) {
	before, err := readRows(ctx, s.db, &s.mapping)
	if err != nil {
		return nil, err
	}

	if err := s.causeHalt(ctx, slices.Min(slices.Collect(maps.Keys(before)))); err != nil {
		return nil, err
	}

	if err := s.views.countOne(ctx); err != nil {
		return nil, err
	}

	result, err := s.engine.Load(ctx, s.sink, flush.LoadOptions{Prefer: flush.PreferDatabase})
	if err != nil {
		return nil, fmt.Errorf("load Redis: %w", err)
	}

	// A load can't distinguish a new view from one restored from an old snapshot, but the demo knows that it is
	// new.
	if len(result.Untaken) == 0 {
		return nil, fmt.Errorf("the load did not report the view that was counted during the halt: %+v", result)
	}

	if err := s.engine.AcceptEmpty(ctx); err != nil {
		return nil, fmt.Errorf("resume the halted job: %w", err)
	}

	loaded := result.Tables[0].Created + result.Tables[0].Replaced
	s.board.log("%d keys are LOADED from the database, and the job resumes", loaded)
	if _, err := s.awaitStatus(ctx, "flush the changes after the load", isDrained); err != nil {
		return nil, err
	}

	after, err := readRows(ctx, s.db, &s.mapping)
	if err != nil {
		return nil, err
	}

	if !maps.EqualFunc(before, after, maps.Equal) {
		return nil, errors.New("rows changed after Redis was emptied")
	}

	c, err := compare(ctx, s.server.Redis, s.db, s.job, &s.mapping)
	if err != nil {
		return nil, err
	}

	views, err := s.compareViews(ctx)
	return &Reload{loaded, *c, views}, err
}

// causeHalt empties the embedded Redis, writes one field of a record, and waits until the job halts. Without the
// halt, the other columns of the record's row would become NULL.
func (s *scenario) causeHalt(ctx context.Context, id string) error {
	s.board.change(func() { s.board.emptied = true })
	s.embedded.server.FlushAll() // a direct method call, so it can't reach a real server
	s.board.log("Redis is EMPTIED, and the writer recreates a key with one field")
	column := s.data.columns[0]
	if err := s.writer.producer.Set(ctx, dataKey(s.job, id), column.Name, change(column.Type, "new", 1)); err != nil {
		return fmt.Errorf("write to the emptied Redis: %w", err)
	}

	_, err := s.awaitStatus(ctx, "detect that Redis was emptied", func(status flush.Status) bool { return status.Emptied != nil })
	if err == nil {
		s.board.log("the job detects the data loss and HALTS without changing any rows")
	}

	return err
}
