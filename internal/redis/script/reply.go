package script

import (
	"os"
	"strconv"
	"strings"
)

// Number reads an integer of a reply, which comes as an integer or in digits. Anything else is 0.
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

// Bools reads a list of n numbers that are 1 or 0. It returns false for a reply of another length.
func Bools(reply any, n int) ([]bool, bool) {
	list, _ := reply.([]any)
	bools := make([]bool, len(list))
	for i := range list {
		bools[i] = Number(list[i]) == 1
	}

	return bools, len(list) == n
}

// Texts reads a list of texts. Any other element is "".
func Texts(reply any) []string {
	list, _ := reply.([]any)
	texts := make([]string, len(list))
	for i := range list {
		texts[i], _ = list[i].(string)
	}

	return texts
}

// ValueMark begins the value of every lock that Lockkeeper holds: its name and version.
const ValueMark = "lk1:"

// NotOurs is the reason for the loss of a lease if the lock's key is gone or has another value.
const NotOurs = "the key on the server is gone or has another owner"

// A Value is the value of a held lock: lk1:OWNER:FENCE:SINCE:LABEL.
type Value struct {
	Owner string
	Fence int64
	Since int64 // in us, by the server's clock
	Label string
}

// DefaultLabel returns the label of a process that has chosen none: host/pid.
func DefaultLabel() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown-host"
	}

	return host + "/" + strconv.Itoa(os.Getpid())
}

// ParseValue reads the value of a lock. It returns false for the value of another program.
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

// decimal reads a positive number, but only in the form that the scripts write.
func decimal(s string) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil && n > 0 && s == strconv.FormatInt(n, 10)
}
