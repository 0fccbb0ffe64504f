package script

import (
	"os"
	"strconv"
	"strings"
)

// Number converts an integer or decimal string reply. It returns 0 for anything else.
func Number(reply any) int64 {
	switch v := reply.(type) {
	case int64:
		return v
	case string:
		if n, err := strconv.ParseInt(v, 10, 64); err == nil {
			return n
		}
	}

	return 0
}

// Bools converts an array reply of ones and zeros, and reports whether it has n elements.
func Bools(reply any, n int) ([]bool, bool) {
	list, _ := reply.([]any)
	bools := make([]bool, len(list))
	for i := range list {
		bools[i] = Number(list[i]) == 1
	}

	return bools, len(list) == n
}

// Texts converts an array reply to strings. Elements of other types become "".
func Texts(reply any) []string {
	list, _ := reply.([]any)
	texts := make([]string, len(list))
	for i := range list {
		texts[i], _ = list[i].(string)
	}

	return texts
}

// ValueMark is the prefix of every Lockkeeper lock value. It identifies the format and its version.
const ValueMark = "lk1:"

// NotOurs is the reason given for a lost lease whose Redis key is missing or has a different value.
const NotOurs = "the key on the server is gone or has another owner"

// A Value is the value of a held lock: lk1:OWNER:FENCE:SINCE:LABEL.
type Value struct {
	Owner string
	Fence int64
	Since int64 // in microseconds, by the server's clock
	Label string
}

// DefaultLabel returns the default process label, host/pid.
func DefaultLabel() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown-host"
	}

	return host + "/" + strconv.Itoa(os.Getpid())
}

// ParseValue parses a lock's value. It returns false if another program wrote it.
func ParseValue(text string) (v Value, ours bool) {
	rest, ours := strings.CutPrefix(text, ValueMark)
	part := strings.SplitN(rest, ":", 4)
	if !ours || len(part) != 4 || part[0] == "" {
		return Value{}, false
	}

	fence, okFence := decimal(part[1])
	since, okSince := decimal(part[2])
	if !okFence || !okSince {
		return Value{}, false
	}

	return Value{Owner: part[0], Fence: fence, Since: since, Label: part[3]}, true
}

// decimal parses a positive integer in the canonical form that the scripts write.
func decimal(s string) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil && n > 0 && s == strconv.FormatInt(n, 10)
}
