package dialect

import (
	"context"
	"strings"
	"syscall"
	"testing"

	mysqldriver "github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPacketLimitBlamesOnlyOversizedRows(t *testing.T) {
	deadlock := &mysqldriver.MySQLError{Number: 1213}
	tests := map[string]struct {
		limit     packetLimit
		canceled  bool
		err, want error
	}{
		"values exceed the limit together": {limit: 1500, err: syscall.EPIPE, want: errOversizedRow},
		"only the framing exceeds it":      {limit: 2020, err: syscall.EPIPE, want: errOversizedRow},
		"row fits":                         {limit: 2100, err: syscall.EPIPE, want: syscall.EPIPE},
		"no limit":                         {err: syscall.EPIPE, want: syscall.EPIPE},
		"server responded":                 {limit: 1500, err: deadlock, want: deadlock},
		"canceled":                         {limit: 1500, canceled: true, err: context.Canceled, want: context.Canceled},
		"written in separate packets":      {limit: 1500},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if tt.canceled {
				cancel()
			}
			args := []any{strings.Repeat("x", 1000), make([]byte, 1000)}

			assert.ErrorIs(t, tt.limit.explain(ctx, tt.err, args), tt.want)
		})
	}
}
