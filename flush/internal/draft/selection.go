package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A selection holds the sampled Redis keys for one mapping.
type selection struct {
	keys           pattern      // matches the names of the Redis keys
	each           pattern      // matches field or member names; set only by --each or listSplits
	chosen         []sample.Key // the sampled Redis keys, which all have the same type
	source         string       // the mapping's "source" setting
	isQuoted       bool         // the application JSON-encodes its strings
	isOneOfSeveral bool         // other mappings have other keys or names of the sample
	column         string       // the column that distinguishes this selection from the others, or ""
	notes          []string
}

func (s selection) isSequence() bool { return s.chosen[0].IsSequence() }

func (s selection) hasMembers() bool { return s.source == rows.Set || s.source == rows.SortedSet }

func (s selection) expires() bool {
	return slices.ContainsFunc(s.chosen, func(k sample.Key) bool { return k.Expires })
}

// selectKeys keeps the Redis keys of the most common type, and checks that the flags apply to them.
func selectKeys(r *Request, sampled *sample.Sample, t *table) (selection, error) {
	s := selection{keys: r.keyPattern, each: r.eachPattern}
	byType := make(map[string][]sample.Key)
	for _, k := range sampled.Keys {
		byType[k.Type] = append(byType[k.Type], k)
		if len(byType[k.Type]) > len(s.chosen) {
			s.chosen = byType[k.Type]
			s.source = k.Type
		}
	}
	if sampled.Stray != "" {
		s.notes = append(s.notes, fmt.Sprintf("Keys such as %s are skipped, because a placeholder doesn't match a colon.", quote(sampled.Stray)))
	}
	s.chosen, s.isQuoted = sample.RemoveQuotes(s.chosen)
	example := quote(s.chosen[0].Name)
	_, isKnown := rows.ShapeOf(s.source)
	switch library := sample.FindLibrary(s.chosen); {
	case !isKnown:
		return s, refuse("%s has the unsupported type %s: only strings, hashes, sets, sorted sets, lists and streams can be flushed", example, quote(s.source))
	case library != "" && r.As.takes():
		return s, refuse("keys such as %s belong to %s, which would lose data if a flush job consumed them", example, library)
	case s.chosen[0].IsHyperLogLog():
		limitation := example + " is a HyperLogLog, which a flush job can't count: store the result of PFCOUNT in a separate Redis key"
		canStoreBytes := t == nil || slices.ContainsFunc(t.columns, func(c tableColumn) bool { return c.Type.Kind == value.Bytes })
		if !r.As.copies() || !canStoreBytes {
			return s, refuse("%s", limitation)
		}
		s.notes = append(s.notes, limitation+". This mapping copies the raw bytes.")
		return s, nil
	}
	if err := checkFlags(r, s); err != nil {
		return s, err
	}
	return s, nil
}

// checkFlags rejects flags that don't apply to the selected Redis keys.
func checkFlags(r *Request, s selection) error {
	example := quote(s.chosen[0].Name)
	switch {
	case s.each.isSet() && (s.isSequence() || s.source == rows.String):
		return refuse("--each applies only to hashes, sets and sorted sets, but %s is a %s", example, s.source).
			suggest(r.Options, "", func(o *Options) { o.Each = "" })
	case s.isSequence() && r.As == Totals:
		return refuse("--as totals doesn't apply to %s, which is a %s: use --as queue if your old job removes the entries that it writes, or --as copy if it leaves them", example, s.source)
	case s.source == rows.Set && r.As.counts():
		return refuse("--as %s doesn't apply to %s, which is a set: use --as queue if your old job removes the members that it writes, or --as copy if it leaves them\n"+
			"A mapping can't write the size of a set. For that, store the result of SCARD in a separate Redis key.", r.As, example)
	case r.Group != "" && (s.source != rows.Stream || !r.As.takes()):
		return refuse("--group applies only to a stream with --as queue or --as increments").suggest(r.Options, "", func(o *Options) { o.Group = "" })
	case r.Group != "" && r.Group != noGroup && !slices.Contains(listGroups(s.chosen), r.Group):
		return refuse("%s has no consumer group %s", example, quote(r.Group)).suggest(r.Options, "", func(o *Options) { o.Group = "" })
	}
	return nil
}
