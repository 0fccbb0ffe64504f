package configguard

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An indexedRecord finds a mapping's meaning without comparing it with all the others. Its meanings may be edited in
// place, except for their patterns.
type indexedRecord struct {
	record
	byKeys map[string][]int // indexes of the meanings, in ascending order, by keyLiterals
	names  map[int]string   // caches the result of mappingNamesByIndex
}

// indexed returns an index that shares its meanings with rec.
func (rec record) indexed() *indexedRecord {
	byKeys := make(map[string][]int)
	for i := range rec {
		literals := rec[i].keyLiterals()
		byKeys[literals] = append(byKeys[literals], i)
	}
	return &indexedRecord{record: rec, byKeys: byKeys}
}

// keyLiterals returns the key pattern without the names of its placeholders. Equivalent patterns have the same result.
func (m *Meaning) keyLiterals() string { return strings.Join(m.parseKeys().Literals, "{}") }

// index returns the index of the meaning that has the same patterns as current and reads some of the same data.
// The patterns alone aren't enough, because two mappings can read different fields of one hash.
func (rec *indexedRecord) index(current *Meaning) (i int, found bool) {
	for _, i := range rec.byKeys[current.keyLiterals()] {
		if rec.record[i].hasSamePatterns(current) && rec.record[i].sharesKeysWith(*current) {
			return i, true
		}
	}
	return 0, false
}

// lookup is like index, but returns the recorded meaning itself.
func (rec *indexedRecord) lookup(current *Meaning) (recorded *Meaning, found bool) {
	i, found := rec.index(current)
	if !found {
		return nil, false
	}
	return &rec.record[i], true
}

// put adds or updates a meaning in place.
func (rec *indexedRecord) put(current Meaning) {
	rec.names = nil
	if recorded, found := rec.lookup(&current); found {
		*recorded = current
		return
	}

	if kept := slices.DeleteFunc(rec.record, current.supersedes); len(kept) < len(rec.record) {
		*rec = *kept.indexed()
	}
	literals := current.keyLiterals()
	rec.byKeys[literals] = append(rec.byKeys[literals], len(rec.record))
	rec.record = append(rec.record, current)
}

// mappingNamesByIndex returns the current name of each recorded mapping, by the index of its meaning. All calls must
// pass the same routes.
func (rec *indexedRecord) mappingNamesByIndex(routes route.Routes) map[int]string {
	if rec.names != nil {
		return rec.names
	}
	rec.names = make(map[int]string)
	for _, r := range routes {
		current := Of(r)
		if i, found := rec.index(&current); found {
			rec.names[i] = r.Name
		}
	}
	return rec.names
}
