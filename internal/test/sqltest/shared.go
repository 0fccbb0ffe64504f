package sqltest

import (
	"context"
	"sync"
	"testing"
)

// shared lazily starts one server of each kind. The servers outlive individual tests, because starting one per test
// would dominate the run time.
var shared = map[Kind]func() (*Server, error){
	Postgres: sync.OnceValues(func() (*Server, error) { return runShared(Postgres) }),
	MariaDB:  sync.OnceValues(func() (*Server, error) { return runShared(MariaDB) }),
	MySQL:    sync.OnceValues(func() (*Server, error) { return runShared(MySQL) }),
}

func runShared(kind Kind) (*Server, error) {
	s, err := Run(context.Background(), kind)
	if err == nil {
		s.shared = true
	}

	return s, err
}

// Shared returns the process-wide server of this kind, starting it on first use. It can't be killed or paused, and runs
// until the process exits.
func Shared(tb testing.TB, kind Kind) *Server {
	tb.Helper()
	skipIfShort(tb, kind)
	start, ok := shared[kind]
	if !ok {
		tb.Fatalf("sqltest: unknown %s", kind)
	}

	s, err := start()
	if err != nil {
		skipOrFail(tb, err)
	}

	return s
}
