package flush

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTroubleNamesFailedConnectionOnce(t *testing.T) {
	dial := &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
	read := &net.OpError{Op: "read", Net: "tcp", Err: errors.New("connection reset")}

	for name, tt := range map[string]struct {
		cause error
		want  string
	}{
		"one attempt":      {cause: dial, want: "dial tcp: connection refused"},
		"several attempts": {cause: errors.Join(dial, fmt.Errorf("without TLS: %w", dial)), want: "dial tcp: connection refused"},
		"another host has another error": {
			cause: errors.Join(dial, errors.New("wrong password")), want: "claim: dial tcp: connection refused\nwrong password",
		},
		"an open connection fails": {cause: read, want: "claim: read tcp: connection reset"},
	} {
		t.Run(name, func(t *testing.T) {
			trouble, _ := describeTrouble(fmt.Errorf("claim: %w", tt.cause))

			assert.Equal(t, trouble, tt.want)
		})
	}
}
