package source

import (
	"context"
	"embed"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Lua has the scripts of the package.
//
//go:embed lua/*.lua
var Lua embed.FS

var (
	othersScript  = script.New(script.Text(Lua, "others"))
	restoreScript = script.New(script.Text(Lua, "restore"))
	slotsScript   = script.New(script.Text(Lua, "slots"))
	stageScript   = script.New(script.Text(Lua, "stage"))
)

// A SparseHash is a hash that lacks a mapped field.
type SparseHash struct {
	Key   string
	Found int // how many different mapped fields it has
}

// OtherFields returns, for each hash, fields that are not among the mapped ones: name, value, name, value.
// Only fields that may wrap the mapped ones have their values. On a cluster, all keys must be in one slot.
func OtherFields(ctx context.Context, eval script.Eval, keys []SparseHash, mapped []string) ([][]string, error) {
	others := make([][]string, 0, len(keys))
	for len(others) < len(keys) {
		rest := keys[len(others):min(len(others)+maxKeys, len(keys))]
		names, args := make([]string, len(rest)), []string{strconv.Itoa(maxBytes)}
		for i, hash := range rest {
			names[i], args = hash.Key, append(args, strconv.Itoa(hash.Found))
		}
		reply, err := eval(ctx, othersScript, names, append(args, mapped...)...)
		if err != nil {
			return nil, err
		}
		hashes, _ := reply.([]any)
		if len(hashes) == 0 || len(hashes) > len(rest) {
			return nil, unexpected(reply)
		}
		for _, hash := range hashes {
			others = append(others, script.Texts(hash))
		}
	}
	return others, nil
}

// Redis answers no other client while a script runs, so these limit one request.
const (
	maxKeys  = 500
	maxArgs  = 2000 // an even number, which keeps scores with their members
	maxBytes = 128 << 10
)

func unexpected(reply any) error {
	return fmt.Errorf("flush: unexpected reply from Redis: %v (%T)", reply, reply)
}
