package breaker_test

import (
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPipelineFailsOnlyIfReplyIsLostOrAllCallsFail(t *testing.T) {
	notRun := redisError("TRYAGAIN Multiple keys request during rehashing of slot")
	aborted := redisError("ERR Error running script")
	unsent := &breaker.UnsentError{Err: io.EOF}
	for name, tt := range map[string]struct {
		errs    []error
		want    []any
		wantErr error
	}{
		"all succeed":          {errs: []error{nil, nil}, want: []any{0, 1}},
		"some fail":            {errs: []error{notRun, nil, aborted, unsent}, want: []any{nil, 1, nil, nil}},
		"none has run":         {errs: []error{notRun, unsent}, wantErr: notRun},
		"one may have written": {errs: []error{notRun, aborted, unsent}, wantErr: aborted},
		"a reply is lost":      {errs: []error{nil, unsent, io.EOF}, wantErr: io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			replies, err := breaker.CollectReplies(len(tt.errs), func(i int) (any, error) { return i, tt.errs[i] })

			assert.SliceEqual(t, replies, tt.want)
			assert.Equal(t, err, tt.wantErr)
		})
	}
}
