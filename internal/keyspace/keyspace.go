package keyspace

import (
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// auxiliaryKeys lists the name pattern, without the prefix, and the Redis type of every key that isn't a lock. See
// docs/internals/protocol.md.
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
	{regexp.MustCompile(`^schedule:\{[^{}]+\}:(state|members)$`), "hash"}, // a schedule's own state key holds run output
	{regexp.MustCompile(`^schedule:\{[^{}]+\}:runs$`), "list"},
	{regexp.MustCompile(`(?s)^gocron:\{.+\}:last$`), "hash"}, // gocron allows any name for a job
}

// Type returns the Redis type of an auxiliary key, as TYPE reports it, or "" for a lock or a foreign key. The name must
// not include the prefix.
func Type(name string) string {
	for _, key := range auxiliaryKeys {
		if key.name.MatchString(name) {
			return key.kind
		}
	}

	return ""
}

// Actions returns the Redis key that records the actions of dashboard users. Like a lock's derived keys, it starts with
// a brace, which keeps it out of lock listings.
func Actions(prefix string) string {
	if strings.Contains(prefix, "{") {
		return prefix + "actions:lk-actions"
	}

	return "{" + prefix + "actions}:lk-actions"
}
