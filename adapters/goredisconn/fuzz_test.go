package goredisconn

import (
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A replyGenerator turns fuzz input into a value as go-redis returns it, and the expected result of converting it.
type replyGenerator struct{ bytes []byte }

func (g *replyGenerator) nextByte() byte {
	if len(g.bytes) == 0 {
		return 0
	}
	b := g.bytes[0]
	g.bytes = g.bytes[1:]
	return b
}

// errUnknown stands for a value that no server sends.
var errUnknown = errors.New("unknown")

// serverError is an error of the server, as go-redis returns it.
type serverError string

func (e serverError) Error() string { return string(e) }
func (serverError) RedisError()     {}

func (g *replyGenerator) generate(depth int) (raw, want any, err error) {
	n := int64(g.nextByte())
	digits := strconv.FormatInt(n, 10)
	switch kind := g.nextByte() % 12; {
	case kind == 1:
		return n<<55 - n, n<<55 - n, nil
	case kind == 2:
		return digits, digits, nil
	case kind == 3:
		return string(g.bytes), string(g.bytes), nil
	case kind == 4:
		return n%2 == 1, n % 2, nil
	case kind == 5:
		return float64(n) / 4, strconv.FormatFloat(float64(n)/4, 'g', 17, 64), nil
	case kind == 6:
		huge := new(big.Int).Lsh(big.NewInt(n), 100)
		return huge, huge.String(), nil
	case kind == 7:
		line := "OOPS " + digits
		return serverError(line), nil, lockkeeper.NewReplyError(line)
	case kind == 8:
		return []string{"no reply has this type"}, nil, errUnknown
	case kind == 9 && depth < 4: // one pair: a map has no order
		value, wantValue, err := g.generate(depth + 1)
		return map[any]any{digits: value}, []any{digits, wantValue}, err
	case kind > 9 && depth < 4:
		return g.array(int(n%6), depth)
	}
	return nil, nil, nil
}

func (g *replyGenerator) array(n, depth int) (raw, want any, first error) {
	values, wants := make([]any, n), make([]any, n)
	for i := range values {
		var err error
		if values[i], wants[i], err = g.generate(depth + 1); first == nil {
			first = err
		}
	}
	return values, wants, first
}

// Every reply converts losslessly to nil, int64, string or a list of these, or else to the error that it contains.
func FuzzReply(f *testing.F) {
	f.Add([]byte{5, 11, 1, 1, 2, 2, 3, 4, 9, 5, 8, 6})          // one of each
	f.Add([]byte{3, 11, 2, 11, 1, 7, 0, 8, 1, 2})               // an error inside
	f.Add([]byte{1, 9, 1, 9, 2, 10, 7, 5, 200, 1})              // maps
	f.Add([]byte{255, 1})                                       // a large number
	f.Add([]byte{4, 3, 'a', '\r', '\n', 0xff, 0})               // bytes
	f.Add([]byte{1, 11, 1, 11, 1, 11, 1, 11, 1, 11, 1, 11, 42}) // deep

	f.Fuzz(func(t *testing.T, data []byte) {
		raw, want, wantErr := (&replyGenerator{data}).generate(0)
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
