package sample

import (
	"context"
	"embed"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var sampleScript = script.New(script.Text(luaFiles, "sample"))

// A reader reads from Redis.
type reader struct {
	conn    lockkeeper.Conn
	dialect script.Dialect
}

// search calls visit for each key that matches a glob, until visit returns false or the time limit is reached.
func (r *reader) search(ctx context.Context, glob string, limit time.Duration, visit func(name string) bool) (timedOut bool, err error) {
	scanner, ok := r.conn.(lockkeeper.Scanner)
	if !ok {
		return false, fmt.Errorf("%w: the Conn (%T) must implement lockkeeper.Scanner", lockkeeper.ErrInvalid, r.conn)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	deadline, _ := limited.Deadline()
	for name, err := range script.Scan(limited, scanner, glob) {
		if err != nil {
			if ctx.Err() == nil && !time.Now().Before(deadline) { // the connection can time out just before the context does
				return true, nil
			}
			return false, redisError{err}
		}
		if !visit(name) {
			return false, nil
		}
	}
	return false, nil
}

// readKeys returns those of the keys that exist.
func (r *reader) readKeys(ctx context.Context, names []string) (keys []Key, err error) {
	for _, name := range names {
		reply, err := sampleScript.Run(ctx, r.conn, &r.dialect, []string{name}, []string{strconv.Itoa(MaxElements), strconv.Itoa(MaxBytes)})
		if err != nil {
			return nil, redisError{err}
		}
		// The reply is {type, size, pairs, consumer groups, 1 if the key expires}. A missing key has the type "none".
		list, _ := reply.([]any)
		if len(list) != 5 {
			return nil, fmt.Errorf("unexpected reply from Redis: %v", reply)
		}
		if kind, _ := list[0].(string); kind != "none" {
			keys = append(keys, Key{
				Name:    name,
				Type:    kind,
				Size:    script.Number(list[1]),
				Pairs:   script.Texts(list[2]),
				Groups:  script.Texts(list[3]),
				Expires: script.Number(list[4]) == 1,
			})
		}
	}
	return keys, nil
}

// A redisError is an error of Redis, as opposed to one of the database.
type redisError struct{ error }

func (e redisError) Unwrap() error { return e.error }

func (redisError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }
