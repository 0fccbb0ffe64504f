package demo

import (
	"context"
	"embed"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

const (
	viewsTable = "page_views"
	pages      = 10
)

// viewsMapping returns a mapping that consumes the deltas in one hash and adds them to the rows.
func viewsMapping(job string) flush.Mapping {
	return flush.Mapping{
		Keys: dataPrefix + "views:{{" + job + "}}", Each: &flush.Each{Name: "page_{id}"}, Take: true, Table: viewsTable, Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}
}

//go:embed lua/*.lua
var luaFiles embed.FS

var countView = script.Text(luaFiles, "count_view")

// A viewCounter counts page views in Redis without marking keys as dirty.
type viewCounter struct {
	conn    lockkeeper.Conn
	job     string
	counted atomic.Int64
	err     error // why run has ended early
}

// run counts views until writing is canceled. Canceling its parent, ctx, also aborts the in-flight request.
func (v *viewCounter) run(ctx, writing context.Context) {
	for ; v.err == nil && writing.Err() == nil; pause(writing, 20*time.Millisecond) {
		v.err = v.countOne(ctx)
	}
}

func (v *viewCounter) countOne(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	n, key := v.counted.Load()+1, dataPrefix+"views:{"+v.job+"}"
	for {
		_, err := v.conn.Eval(ctx, countView, []string{key, key + ":last"}, []string{fmt.Sprint("page_", n%pages), strconv.FormatInt(n, 10)})
		switch {
		case err == nil:
			v.counted.Store(n)
			return nil
		case ctx.Err() != nil, acl.Refused(err):
			return fmt.Errorf("count a view: %w", err)
		}

		pause(ctx, 100*time.Millisecond)
	}
}

// Views compares the views that the writer has counted with their sum in the database.
type Views struct {
	Counted int64  `json:"counted"`
	Stored  int64  `json:"stored"`
	Skipped string `json:"skipped,omitempty"` // why the counter can't run on this Redis; if set, nothing was compared
}

func (v *Views) String() string {
	switch {
	case v.Skipped != "":
		return "not compared: " + v.Skipped
	case v.Counted != v.Stored:
		return fmt.Sprintf("%d counted in Redis, but %d in the database", v.Counted, v.Stored)
	}

	return fmt.Sprintf("%d counted in Redis, %d in the database: none lost or duplicated", v.Counted, v.Stored)
}

func (e *environment) storedViews(ctx context.Context) (n int64, err error) {
	err = e.db.QueryRowContext(ctx, "SELECT coalesce(sum(views), 0) FROM "+viewsTable).Scan(&n)
	return n, err
}

// compareViews waits for the workers to consume all views, and sums the rows. If the server may evict any key or
// the user lacks permissions, the counter can't start. The comparison is then skipped without failing the demo.
func (s *scenario) compareViews(ctx context.Context) (*Views, error) {
	if err := s.views.err; acl.Refused(err) {
		return &Views{Skipped: err.Error()}, nil
	} else if err != nil {
		return nil, err
	}

	var stored int64
	status, err := s.awaitStatus(ctx, "write a view", func(status flush.Status) bool {
		stored, _ = s.storedViews(ctx) // retried by the next poll
		return stored > 0 || len(status.Pauses) > 0
	})
	if err != nil {
		return nil, err
	}

	if stored == 0 {
		return &Views{Skipped: status.Pauses[0].Reason}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for err := s.engine.AwaitScans(ctx); err != nil; err = s.engine.AwaitScans(ctx) { // Redis or a worker may be briefly unavailable
		if pause(ctx, 100*time.Millisecond); ctx.Err() != nil {
			return nil, fmt.Errorf("the workers did not write the last views: %w", err)
		}
	}

	if stored, err = s.storedViews(ctx); err != nil {
		return nil, err
	}

	return &Views{Counted: s.views.counted.Load(), Stored: stored}, nil
}
