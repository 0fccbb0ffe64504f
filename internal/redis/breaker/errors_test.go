package breaker_test

import (
	"context"
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestUnsentErrorNamesTheAdapterOnce(t *testing.T) {
	err := &breaker.UnsentError{
		Err:     script.ContextError(t.Context(), "goredisconn", context.DeadlineExceeded),
		Failure: script.ContextError(t.Context(), "goredisconn", io.EOF),
	}

	assert.Equal(t, err.Error(), "goredisconn: context deadline exceeded, before this attempt was sent: EOF")
}
