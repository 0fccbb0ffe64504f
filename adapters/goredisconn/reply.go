package goredisconn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// reply converts a reply to RESP2 types: nil, int64, string or a []any of these. A script's reply already uses them,
// even over RESP3, unless the script calls redis.setresp(3).
func reply(raw any) (any, error) {
	switch v := raw.(type) {
	case nil, int64, string:
		return raw, nil
	case []any:
		for i := range v {
			var err error
			if v[i], err = reply(v[i]); err != nil {
				return nil, err
			}
		}

		return raw, nil // returning v would allocate
	case error: // inside an array: the script has failed
		return nil, replyError(v)
	case bool:
		if v {
			return int64(1), nil
		}

		return int64(0), nil
	case float64:
		return strconv.FormatFloat(v, 'g', 17, 64), nil
	case *big.Int:
		return v.String(), nil
	case map[any]any:
		flat := make([]any, 0, 2*len(v))
		for key, value := range v {
			flat = append(flat, key, value)
		}

		return reply(flat)
	}

	return nil, fmt.Errorf("goredisconn: reply of the unknown type %T", raw)
}

// failure converts a go-redis error to a lockkeeper.Conn error. redis.Nil, which is only a nil reply, becomes nil.
func failure(ctx context.Context, err error) error {
	if err == redis.Nil {
		return nil
	}

	if errors.Is(err, redis.Nil) { // the client found no primary
		return lockkeeper.NewReplyError("ERR no Sentinel knows a primary of this name (MasterName)")
	}

	if reply := replyError(err); reply != nil {
		return reply
	}

	if errors.Is(err, redis.ErrPoolTimeout) || errors.Is(err, redis.ErrPoolExhausted) {
		return &breaker.UnsentError{Err: script.ContextError(ctx, "goredisconn", err)}
	}

	return script.ContextError(ctx, "goredisconn", err)
}

// replyError returns the Redis error reply in err's chain, or nil.
func replyError(err error) error {
	var sent redis.Error
	if !errors.As(err, &sent) {
		return nil
	}

	line := sent.Error()
	if strings.Contains(err.Error(), "all sentinels specified") { // the error came from a Sentinel
		code, _, _ := strings.Cut(line, " ")
		line = cmp.Or(sentinelRefusals[code], line)
	}

	return lockkeeper.NewReplyError(line)
}

// sentinelRefusals maps a Sentinel's authentication error codes to messages that name the option to set.
var sentinelRefusals = map[string]string{
	"NOAUTH":    "ERR a Sentinel requires a password: set SentinelPassword",
	"WRONGPASS": "ERR a Sentinel refuses the user or the password: see SentinelUsername and SentinelPassword",
}
