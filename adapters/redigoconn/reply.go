package redigoconn

import (
	"context"
	"errors"
	"fmt"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// reply converts the bytes in a reply to strings. Redigo speaks RESP2, so there is nothing else to convert.
func reply(raw any) (any, error) {
	switch v := raw.(type) {
	case nil, int64, string:
		return raw, nil
	case []byte:
		return string(v), nil
	case redis.Error: // inside an array
		return nil, lockkeeper.NewReplyError(string(v))
	case []any:
		for i := range v {
			var err error
			if v[i], err = reply(v[i]); err != nil {
				return nil, err
			}
		}

		return raw, nil // returning v would allocate
	}

	return nil, fmt.Errorf("redigoconn: reply of the unknown type %T", raw)
}

// failure converts a redigo error to a lockkeeper.Conn error.
func failure(ctx context.Context, err error) error {
	if sent, ok := errors.AsType[redis.Error](err); ok {
		return lockkeeper.NewReplyError(string(sent))
	}

	return script.ContextError(ctx, "redigoconn", err)
}
