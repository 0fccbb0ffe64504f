package keyspace

import (
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// auxiliaryKeys are the names of all keys that are not locks, without their prefix, and the type of
// each; see docs/internals/protocol.md.
var auxiliaryKeys = []struct {
	name *regexp.Regexp
	kind string
}{
	{regexp.MustCompile(core.FenceSuffix + "$"), "string"},
	{regexp.MustCompile(core.LineSuffix + "$"), "zset"},
	{regexp.MustCompile(core.PlacesSuffix + "$"), "hash"},
	{regexp.MustCompile(`:anchor:lk-witness$|flush\}?:lk-registry$`), "hash"},
	{regexp.MustCompile(`:lk-(server|witness)$`), "string"},
	{regexp.MustCompile(`actions\}?:lk-actions$`), "zset"},
	{regexp.MustCompile(`^flush:\{[^{}]+\}:(dirty|waiting|held:.*)$`), "zset"},
	{regexp.MustCompile(`^flush:\{[^{}]+\}:(versions|parked|cursors|digests:.*|control|members|parcels|requests|listed)$`), "hash"},
	{regexp.MustCompile(`:lk-(parcels|listed)$`), "hash"},
	{regexp.MustCompile(`^flush:\{[^{}]+\}:(changed|deleted)$`), "set"},
	{regexp.MustCompile(`^flush:\{[^{}]+\}:(clock|epoch)$`), "string"},
	{regexp.MustCompile(`^schedule:\{[^{}]+\}:(state|members)$`), "hash"}, // the state of a whole schedule is its output
	{regexp.MustCompile(`^schedule:\{[^{}]+\}:runs$`), "list"},
	{regexp.MustCompile(`(?s)^gocron:\{.+\}:last$`), "hash"}, // gocron allows any name for a job
}

// Type returns the type of a key that Lockkeeper keeps beside its locks, as the command TYPE
// reports it. It returns "" for any other key: a lock, or a foreign key. The name is without the
// prefix.
func Type(name string) string {
	for _, key := range auxiliaryKeys {
		if key.name.MatchString(name) {
			return key.kind
		}
	}

	return ""
}

// Actions returns the key with the actions of the web page's users. It begins with a brace, like
// the keys that derive from a lock's key, so no list of locks contains it.
func Actions(prefix string) string {
	if strings.Contains(prefix, "{") {
		return prefix + "actions:lk-actions"
	}

	return "{" + prefix + "actions}:lk-actions"
}
