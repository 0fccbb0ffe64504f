package lockproto

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Exec runs a single-key command, provided that every hold still owns its lock. It runs lua/exec.lua.
type Exec struct {
	Holds    []Hold
	Command  string
	Key      string
	Args     []string
	MaxWords int // the server's limit on arguments per request
}

// Encode returns the request. ReadExec reads its reply.
func (e Exec) Encode() Request {
	keys := make([]string, 0, 3*len(e.Holds)+1)
	args := make([]string, 0, len(e.Holds)+1+len(e.Args))
	for _, h := range e.Holds {
		keys = h.Keys.appendHoldKeys(keys)
		args = append(args, h.encode())
	}

	keys = append(keys, e.Key)
	room := e.MaxWords - len([]string{"EVALSHA", "hash", "number of keys"}) - len(keys) - len(args)
	return Request{execScript, keys, append(args, packCommand(e.Command, e.Args, room)...)}
}

// packCommand encodes a command for exec.lua. If it has more than room arguments, the leading ones are packed into a single
// argument as length-prefixed strings.
func packCommand(command string, args []string, room int) []string {
	words := slices.Concat([]string{command}, args)
	if len(words) <= room {
		return words
	}

	unpacked := max(0, room-2)
	first := len(words) - unpacked
	var packed []byte
	for _, status := range words[:first] {
		packed = fmt.Appendf(packed, "%d:%s", len(status), status)
	}

	return slices.Concat([]string{"", string(packed)}, words[first:])
}

// An ExecReply contains the command's result, unless IsRefused or IsLost is set.
type ExecReply struct {
	Result any

	IsRefused bool
	Refusal   string // the server's error for the command

	IsLost    bool // the command has not run
	LostIndex int  // the index of the hold that lost its lock
}

// ReadExec parses the reply to an Exec with count holds. If the index of a lost hold is out of range, it sets IsLost and
// also returns an error.
func ReadExec(reply any, count int) (ExecReply, error) {
	v, _ := reply.([]any)
	if len(v) != 2 {
		return ExecReply{}, unexpected(reply)
	}

	switch v[0] {
	case "done":
		return ExecReply{Result: v[1]}, nil
	case "failed":
		return ExecReply{IsRefused: true, Refusal: fmt.Sprint(v[1])}, nil
	case "lost":
		if n := script.Number(v[1]); n >= 1 && n <= int64(count) {
			return ExecReply{IsLost: true, LostIndex: int(n - 1)}, nil
		}

		return ExecReply{IsLost: true}, unexpected(reply)
	}

	return ExecReply{}, unexpected(reply)
}
