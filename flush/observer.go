package flush

import (
	"errors"

	"github.com/lockkeeper/lockkeeper"
)

// NewObserver makes an engine for a process that looks at a job, or controls it, and has neither its
// mappings nor its database. Status, Now, Pause, Resume, AcceptEmpty, StepDown and the methods for parked keys work. It
// knows only the given tables: Status tells of changes that were put aside for these, and these can be paused.
func NewObserver(conn lockkeeper.Conn, prefix, job string, tables ...string) (*Engine, error) {
	if conn == nil {
		return nil, errors.New("flush: nil Conn")
	}
	if err := checkJob(job); err != nil {
		return nil, err
	}
	e := newEngine(conn, nil, Config{Job: job, Prefix: prefix}.withDefaults(), nil)
	e.observes = true
	for _, table := range tables {
		e.routes = append(e.routes, &route{Mapping: &Mapping{Table: table}})
	}
	return e, nil
}

var errObserver = errors.New("flush: an observer has no database")
