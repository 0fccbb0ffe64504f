package flush

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A worker that was stopped for longer than its lock lives finds its requests cancelled, and stands by.
func TestLostTermIsNoTrouble(t *testing.T) {
	t.Parallel()
	var r reporter
	cancelled := fmt.Errorf("read lockkeeper_parked: %w", context.Canceled)
	if r.recordPass(cancelled); r.me.Trouble != "" {
		t.Errorf("the trouble is %q", r.me.Trouble)
	}
	if r.recordPass(errors.Join(sqlfence.ErrFenced, cancelled)); r.me.Refused != 1 {
		t.Errorf("%d refused writes are counted, want 1", r.me.Refused)
	}
}
