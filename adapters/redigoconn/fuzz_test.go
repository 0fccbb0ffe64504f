package redigoconn

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// errUnknown stands for a value that redigo does not return.
var errUnknown = errors.New("unknown")

// generateReply turns fuzz input into a value as redigo returns it, and the expected result of converting it.
// Each value consumes two bytes: its content or length, and its kind.
func generateReply(data []byte, depth int) (raw, want any, rest []byte, err error) {
	if len(data) < 2 {
		return nil, nil, nil, nil
	}
	n := int(data[0])
	kind := data[1] % 8
	rest = data[2:]
	digits := strconv.Itoa(n)
	switch {
	case kind == 1:
		return int64(n)<<55 - 1, int64(n)<<55 - 1, rest, nil
	case kind == 2:
		return digits, digits, rest, nil
	case kind == 3:
		return []byte(string(rest)), string(rest), rest, nil
	case kind == 4:
		return redis.Error("OOPS " + digits), nil, rest, lockkeeper.NewReplyError("OOPS " + digits)
	case kind == 5:
		return n, nil, rest, errUnknown
	case kind > 5 && depth < 4:
		values, wants := make([]any, n%6), make([]any, n%6)
		for i := range values {
			var failed error
			if values[i], wants[i], rest, failed = generateReply(rest, depth+1); err == nil {
				err = failed
			}
		}
		return values, wants, rest, err
	}
	return nil, nil, rest, nil
}

// Every reply converts losslessly to nil, int64, string or a list of these, or else to its first error.
func FuzzReply(f *testing.F) {
	f.Add([]byte{5, 7, 1, 1, 2, 2, 0, 0, 2, 6, 9, 1, 8, 3, 0xff, 0}) // one of each, in lists
	f.Add([]byte{3, 7, 2, 6, 1, 2, 7, 4, 8, 4})                      // errors inside
	f.Add([]byte{2, 7, 7, 5, 8, 4})                                  // an unknown type
	f.Add([]byte{4, 3, 'a', '\r', '\n', 0xff, 0})                    // bytes

	f.Fuzz(func(t *testing.T, data []byte) {
		raw, want, _, wantErr := generateReply(data, 0)
		input := fmt.Sprintf("input: %#v", raw)

		got, err := reply(raw)

		if wantErr == nil {
			assert.NoError(t, err, input)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %#v, want %#v\n%s", got, want, input)
			}
			return
		}
		assert.Equal(t, got, nil, input)
		require.Error(t, err, input)
		var replyErr, wantReplyErr *lockkeeper.ReplyError
		require.Equal(t, errors.As(err, &replyErr), errors.As(wantErr, &wantReplyErr), input, err)
		if replyErr != nil {
			assert.Equal(t, *replyErr, *wantReplyErr, input)
		}
	})
}
