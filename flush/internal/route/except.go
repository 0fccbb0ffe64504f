package route

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// Excepts reports whether a Redis key matches one of the mapping's exceptions, or would change the rows of such a key.
func (r *Route) Excepts(key string) bool {
	for _, exception := range r.Except {
		if _, matches := exception.Match(key); matches {
			return true
		}
	}

	alsoExcepts := r.AlsoExcepts.Load()
	return alsoExcepts != nil && (*alsoExcepts)(key)
}

// ExceptsRow reports whether the stored rows with this PK prefix are those of an excepted Redis key.
func (r *Route) ExceptsRow(pkPrefix []any) bool {
	if len(r.Except) == 0 {
		return false
	}

	// An exception often doesn't fit the mapped type, such as "total" in a text column that is mapped as a date.
	cells := slices.Clone(pkPrefix)
	for i, cell := range cells {
		if unreadable, ok := cell.(dialect.Unreadable); ok {
			cells[i] = unreadable.Stored()
		}
	}
	return r.Excepts(r.Mapper.KeyName(cells))
}

// IsExcepted reports whether a mapping excepts a Redis key, and no other mapping matches it.
func (all Routes) IsExcepted(key string) bool {
	if !slices.ContainsFunc(all, func(r *Route) bool { return r.Excepts(key) }) {
		return false
	}
	owner, _ := all.Match(key)
	return owner == nil
}
