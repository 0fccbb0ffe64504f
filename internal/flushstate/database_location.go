package flushstate

import (
	"path"
	"slices"
	"time"
)

// A copy of a database has the same identity as the original, so a job also records where its database runs. While a worker
// is active, a database elsewhere must prove that it receives that worker's writes. Otherwise, the recorded locations decide.

// IdentityResource is the row of lockkeeper_fence whose owner is the identity of the database. It is never claimed.
const IdentityResource = "lockkeeper: identity of this database"

// A Location says where a database is.
type Location struct {
	Name     string `json:"name,omitempty"`    // of the database on its server
	ID       string `json:"id,omitempty"`      // of the database on its server; a new name does not change it
	Schema   string `json:"schema,omitempty"`  // that has Lockkeeper's own tables; "" if there are none
	Server   string `json:"server"`            // stays the same through a restart
	Instance string `json:"instance"`          // differs between any two servers that run at the same time
	Address  string `json:"address,omitempty"` // by which a worker reaches it; "" if that is unknown

	// Lineage is the server's name in replication, and Ancestors are those of the servers whose place it may have taken.
	Lineage   string   `json:"lineage,omitempty"`
	Ancestors []string `json:"ancestors,omitempty"`
}

func (p Location) String() string {
	if p.Address != "" {
		return p.Address
	}

	return p.Name + " on " + p.Server
}

func (p Location) hasNameOf(other Location) bool {
	isSameDatabase := p.Name == other.Name || p.isRenamed(other)
	schemaMatches := p.Schema == other.Schema || p.Schema == "" || other.Schema == ""
	return isSameDatabase && schemaMatches
}

// isRenamed compares the IDs of two databases. A dump or a clone on another server can have the same ID.
func (p Location) isRenamed(other Location) bool {
	// path.Dir leaves out the end of the address, where a new name would differ.
	isSameServer := p.Instance == other.Instance || (p.Server == other.Server && path.Dir(p.Address) == path.Dir(other.Address))
	return p.ID != "" && p.ID == other.ID && isSameServer
}

// IsSameInstance reports whether two locations are one database of one running server.
func (p Location) IsSameInstance(other Location) bool {
	return p.hasNameOf(other) && p.Instance == other.Instance
}

// isSame is IsSameInstance, also after a restart.
func (p Location) isSame(other Location) bool {
	return p.IsSameInstance(other) || (p.hasNameOf(other) && p.Server == other.Server && p.Address == other.Address)
}

// Locations is what a job knows about the locations of its database. The zero value admits any location.
type Locations struct {
	Current Location   `json:"current"`          // of the last active worker
	Others  []Location `json:"others,omitempty"` // that have had the same database: by other addresses, or on other servers
	Copies  []Location `json:"copies,omitempty"` // that have lacked its writes, or that the job has moved away from

	FailedOverAt int64 `json:"failed_over_at,omitempty"` // when a worker found a replica in the place of the database, in microseconds; 0 once its loss is known
}

// maxLocations limits each list of Locations.
const maxLocations = 16

// IsEmpty reports whether no worker has recorded its location.
func (all Locations) IsEmpty() bool { return all.Current.Instance == "" }

// Admits reports whether a database with the job's identity is the job's own, and not a copy.
func (all Locations) Admits(p Location) bool {
	switch {
	case all.IsEmpty() || p.IsSameInstance(all.Current):
		return true
	case slices.ContainsFunc(all.Copies, p.isSame) || !p.hasNameOf(all.Current):
		return false
	case slices.Contains(p.Ancestors, all.Current.Lineage): // a promoted replica
		return true
	case slices.Contains(all.Current.Ancestors, p.Lineage): // a former primary is back, and has not followed the new one
		return p.Address == all.Current.Address
	}

	// The copy of a disk can look like its original after a restart. If one is known, only the address tells them apart.
	hasTwin := slices.ContainsFunc(all.Copies, func(known Location) bool { return known.Server == p.Server && known.hasNameOf(p) })
	return all.hasKnown(func(known Location) bool {
		return (p.Server == known.Server && !hasTwin) || p.Address == known.Address
	})
}

// maxFailoverGap is how far the rows of a server that has taken over can be behind those of its predecessor.
const maxFailoverGap = 5 * time.Minute

// maxIdleCommits is how many missing transactions are inconclusive, because an idle job's position is old anyway.
const maxIdleCommits = 3

// IsOldCopy reports whether a database is too far behind to be a promoted replica. Its ancestors can't show that, because a
// clone, or a dump that includes the replication position, has the same ones. written is the Redis position in its checkpoint.
func IsOldCopy(written, latest RedisPosition, missingCommits int64) bool {
	if missingCommits <= maxIdleCommits || written.At == 0 {
		return false
	}

	return time.Duration(latest.At-written.At)*time.Microsecond > maxFailoverGap
}

// IsHome reports whether the job's database was at this very location, whatever is there now.
func (all Locations) IsHome(p Location) bool {
	return !all.IsEmpty() && all.hasKnown(func(known Location) bool {
		return p.IsSameInstance(known) || (p.Address != "" && p.Address == known.Address)
	})
}

func (all Locations) hasKnown(matches func(Location) bool) bool {
	return matches(all.Current) || slices.ContainsFunc(all.Others, matches)
}

// WithCurrent returns the locations after a worker has become active at p. If isAdopted is set and p is a different
// database, the former one counts as a copy from then on.
func (all Locations) WithCurrent(p Location, isAdopted bool, now time.Time) Locations {
	if !all.IsEmpty() {
		all = all.retireCurrent(p, isAdopted, now)
	}

	all.Current = p
	all.Others = without(all.Others, p.isEqual)
	all.Copies = without(all.Copies, p.isSame)
	return all
}

// retireCurrent adds the current location to Copies or Others, before next replaces it.
func (all Locations) retireCurrent(next Location, isAdopted bool, now time.Time) Locations {
	former := all.Current
	if isAdopted && !next.isSame(former) {
		all = all.WithCopy(former)
		all.Others = nil
		return all
	}

	promoted := next.Server != former.Server && slices.Contains(next.Ancestors, former.Lineage)
	if promoted {
		all.FailedOverAt = now.UnixMicro()
	}

	return all.WithOther(former)
}

// WithOther returns the locations after one has shown that it has the job's database.
func (all Locations) WithOther(p Location) Locations {
	all.Others = addLocation(all.Others, p)
	all.Copies = without(all.Copies, p.isSame)
	return all
}

// WithCopy returns the locations after one has shown that it has only a copy.
func (all Locations) WithCopy(p Location) Locations {
	all.Others = without(all.Others, p.isSame)
	all.Copies = addLocation(all.Copies, p)
	return all
}

// isEqual is IsSameInstance, and by the same address.
func (p Location) isEqual(other Location) bool {
	return p.IsSameInstance(other) && p.Address == other.Address
}

func without(list []Location, matches func(Location) bool) []Location {
	return slices.DeleteFunc(slices.Clone(list), matches)
}

// addLocation adds p to a list. It is idempotent, so that repeated checks write nothing.
func addLocation(list []Location, p Location) []Location {
	if slices.ContainsFunc(list, p.isEqual) {
		return list
	}

	p.Ancestors = nil // only those of the current location count
	list = without(list, func(old Location) bool { return p.isSame(old) && p.Address == old.Address })
	return append(list[max(0, len(list)+1-maxLocations):], p) // a full list loses its oldest location
}
