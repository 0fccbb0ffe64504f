package rueidisconn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// reply converts a reply to nil, int64, string or a []any of these, and an error reply to a *lockkeeper.ReplyError.
func reply(result rueidis.RedisResult) (any, error) {
	m, _ := result.ToMessage() // convert handles error replies
	return convert(&m)
}

// replyOrFailure is like reply, but also handles a request that got no reply.
func replyOrFailure(ctx context.Context, result rueidis.RedisResult) (any, error) {
	if err := result.NonRedisError(); err != nil {
		return nil, failure(ctx, err)
	}

	return reply(result)
}

// convert converts a message to RESP2 types. A script's reply already uses them, even over RESP3, unless the script
// calls redis.setresp(3).
func convert(m *rueidis.RedisMessage) (any, error) {
	switch {
	case m.IsNil():
		return nil, nil
	case m.IsInt64():
		return m.ToInt64()
	case m.IsArray():
		return array(m.ToArray())
	case m.IsBool():
		if yes, err := m.ToBool(); err != nil || !yes {
			return int64(0), err
		}

		return int64(1), nil
	case m.IsMap():
		return pairs(m.AsMap())
	}

	// For an error reply, s is the full text, whereas err omits a leading ERR.
	s, err := m.ToString()
	if err != nil {
		return nil, lockkeeper.NewReplyError(s)
	}

	if !m.IsString() && len(s) > 3 && s[3] == ':' {
		s = s[4:] // a verbatim string starts with its format, such as txt:
	}

	return s, nil
}

// array converts an array reply. It fails if any element is an error.
func array(messages []rueidis.RedisMessage, err error) (any, error) {
	if err != nil {
		return nil, err
	}

	values := make([]any, len(messages))
	for i := range messages {
		if values[i], err = convert(&messages[i]); err != nil {
			return nil, err
		}
	}

	return values, nil
}

// pairs flattens a map into alternating keys and values.
func pairs(messages map[string]rueidis.RedisMessage, err error) (any, error) {
	if err != nil {
		return nil, err
	}

	values := make([]any, 0, 2*len(messages))
	for _, key := range slices.Sorted(maps.Keys(messages)) {
		m := messages[key]
		value, err := convert(&m)
		if err != nil {
			return nil, err
		}

		values = append(values, key, value)
	}

	return values, nil
}

// failure converts the error of a request without a reply to a lockkeeper.Conn error. The cause may be an error reply
// that rueidis received while connecting.
func failure(ctx context.Context, err error) error {
	// Rueidis reports ConnWriteTimeout as os.ErrDeadlineExceeded, and a request's deadline as context.DeadlineExceeded.
	if errors.Is(err, os.ErrDeadlineExceeded) && script.DialError(err) == nil {
		err = fmt.Errorf("%w: %w", script.ErrConnTimedOut, err)
	}

	var sent *rueidis.RedisError
	if !errors.As(err, &sent) {
		return script.ContextError(ctx, "rueidisconn", err)
	}

	line := sent.Error()
	if code, _, _ := strings.Cut(line, " "); code != strings.ToUpper(code) {
		line = "ERR " + line // rueidis removes it
	}

	return lockkeeper.NewReplyError(line)
}
