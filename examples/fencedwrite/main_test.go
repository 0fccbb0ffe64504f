package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestLateWriteIsRejected(t *testing.T) {
	const want = `Ann has read the balance, and loses her lock before she adds 10
Bob takes the lock, and adds 50
the database refuses Ann's late write
the balance is 150
`
	server := redistest.Start(t)

	for range 2 { // the example must be repeatable
		var out strings.Builder
		if err := run(t.Context(), server.Addr(), &out); err != nil {
			t.Error(err)
		}
		if out.String() != want {
			t.Errorf("got:\n%swant:\n%s", &out, want)
		}
	}
}
