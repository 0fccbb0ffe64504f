package sqltest

import (
	"context"
	"sync"
	"testing"
)

// shared are the servers that the tests of this process share. The variable is global because the
// servers must outlive the tests: starting one for each test would take most of the time.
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

// Shared returns the server of this kind that all tests of this process use. The first of them starts
// it. It can't be killed or stopped, and ends with the process.
func Shared(tb testing.TB, kind Kind) *Server {
	tb.Helper()
	skipIfShort(tb, kind)
	start, ok := shared[kind]
	if !ok {
		tb.Fatalf("sqltest: unknown %s", kind)
	}

	s, err := start()
	if err != nil {
		giveUp(tb, kind, err)
	}

	return s
}
