package flushstate

import (
	"slices"
	"strings"
)

// EvictionWarning is the warning about a server that may evict keys with a TTL.
const EvictionWarning = "Redis may evict keys that have a TTL, including held locks; " +
	"use a separate server with maxmemory-policy noeviction"

// An EvictionScope says which keys a policy evicts when the memory is full.
type EvictionScope int

// The scopes. An unknown policy is not safe: Upstash reports optimistic-volatile, and Dragonfly eviction, and both
// evict keys without a TTL.
const (
	EvictsUnknown EvictionScope = iota // also if the server names no policy
	EvictsNothing
	EvictsKeysWithTTL
	EvictsAnyKey
)

// An Eviction is what a server says about evicting keys.
type Eviction struct {
	Policy  string
	Scope   EvictionScope
	Limited bool // the server may have a maxmemory; without one, a known policy evicts nothing

	IsNearlyFull bool // it uses more than three quarters of its maxmemory
	HasEvicted   bool // since it began to count

	// FlushAllStats has the counts and durations of FLUSHALL and FLUSHDB, or is "" if there were none. Each FLUSHALL or
	// FLUSHDB changes it.
	FlushAllStats string
}

var volatilePolicies = []string{"volatile-lru", "volatile-lfu", "volatile-lrm", "volatile-random", "volatile-ttl"}

// NewEviction judges the fields maxmemory_policy and maxmemory of INFO. A missing field is "".
func NewEviction(policy, maxmemory string) Eviction {
	e := Eviction{Policy: policy, Limited: maxmemory != "0"}
	switch {
	case policy == "noeviction":
		e.Scope = EvictsNothing
	case slices.Contains(volatilePolicies, policy):
		e.Scope = EvictsKeysWithTTL
	case strings.HasPrefix(policy, "allkeys-"):
		e.Scope = EvictsAnyKey
	}

	return e
}

// ParseEviction reads the reply of INFO memory, and those of INFO stats and commandstats if they follow.
func ParseEviction(info string) Eviction {
	fields := ParseInfo(info)
	e := NewEviction(fields["maxmemory_policy"], fields["maxmemory"])
	limit := parseInt(fields["maxmemory"])
	e.IsNearlyFull = limit > 0 && parseInt(fields["used_memory"]) > limit/4*3
	e.HasEvicted = parseInt(fields["evicted_keys"]) > 0
	for _, counts := range []string{fields["cmdstat_flushall"], fields["cmdstat_flushdb"]} {
		if !strings.HasPrefix(counts, "calls=0,") { // a refused command has a line too
			calls, _, _ := strings.Cut(counts, ",usec_per_call")
			e.FlushAllStats += calls
		}
	}

	return e
}

// LosesAnyKey reports whether the server is known to evict keys without a TTL.
func (e Eviction) LosesAnyKey() bool { return e.Scope == EvictsAnyKey && e.Limited }

// MayLoseAnyKey is LosesAnyKey, and also true for a policy that is not known.
func (e Eviction) MayLoseAnyKey() bool {
	return e.LosesAnyKey() || (e.Scope == EvictsUnknown && e.Policy != "")
}

// MayLoseKeysWithTTL reports whether the server may evict keys that have a TTL, as every lock does.
func (e Eviction) MayLoseKeysWithTTL() bool {
	return e.MayLoseAnyKey() || (e.Scope == EvictsKeysWithTTL && e.Limited)
}

// HasOnlyEvicted reports whether the server has evicted keys, and was not emptied since it began to count them.
// harmless has the values of FlushAllStats from a time when nothing was missing.
func (e Eviction) HasOnlyEvicted(harmless ...string) bool {
	return e.HasEvicted && (e.FlushAllStats == "" || slices.Contains(harmless, e.FlushAllStats))
}
