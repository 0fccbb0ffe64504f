package flushstate

import "strings"

// A Finding is a likely or possible mistake in a flush job. It has the fields of the public flush.Finding.
type Finding struct {
	Mapping     string // "" for the whole job
	Kind        string
	Code        string // names the mistake; every warning has one
	Column      string // "" unless the finding is about one column
	IsWarning   bool   // there is evidence of a mistake; whatever a correct setup can also show is only a note
	Problem     string
	Consequence string // "" if Problem implies it
	Remedy      string
}

// The values of Finding.Kind.
const (
	KindSettings    = "settings"     // a setting is valid, but may be unintended
	KindSchema      = "schema"       // a table is writable, but doesn't suit its mapping
	KindPause       = "pause"        // a worker would pause the mapping
	KindNoKeys      = "no_keys"      // no Redis key matches
	KindUnmarked    = "unmarked"     // Redis keys match, but nothing detects their changes
	KindData        = "data"         // the values or fields in Redis aren't what the mapping expects
	KindExpiry      = "expiry"       // the Redis keys have a TTL that affects their rows
	KindUnwritten   = "unwritten"    // most entries would be parked, dropped or ignored
	KindOtherPrefix = "other_prefix" // a job under another prefix competes for the same data
	KindIncomplete  = "incomplete"   // a search gave up, or a check was skipped
)

// String returns the finding as one sentence, without the mapping's name.
func (f Finding) String() string {
	sentence := f.Problem
	if f.Consequence != "" {
		sentence += ", so " + f.Consequence
	}

	switch {
	case f.Remedy == "":
		return sentence
	case strings.Contains(sentence, ": "):
		return sentence + "; " + f.Remedy
	default:
		return sentence + ": " + f.Remedy
	}
}
