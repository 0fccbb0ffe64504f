package operate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// AllParked returns all parked keys, or those of a table, in the order in which they were parked.
func (f *Flush) AllParked(ctx context.Context, table string) ([]flush.Parked, error) {
	return f.filterParked(ctx, func(p *flush.Parked) bool { return table == "" || f.selects(table, p.Table) })
}

// FindParked returns what is parked under these names. The name of a key that is not parked itself selects its entries.
func (f *Flush) FindParked(ctx context.Context, names ...string) ([]flush.Parked, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	list, err := f.GetParked(ctx, names...)
	if err != nil || len(list) == len(names) {
		return list, f.explain(err)
	}
	isFound := make(map[string]bool)
	for i := range list {
		isFound[list[i].Name()] = true
	}
	entries, err := f.filterParked(ctx, func(p *flush.Parked) bool {
		_, isNamed := slices.BinarySearch(names, p.Key)
		return isNamed && !isFound[p.Key] && !isFound[p.Name()]
	})
	return append(list, entries...), err
}

func (f *Flush) filterParked(ctx context.Context, isWanted func(*flush.Parked) bool) ([]flush.Parked, error) {
	byName := make(map[string]flush.Parked) // a key can come twice
	err := f.EachParked(ctx, func(p flush.Parked) bool {
		if isWanted(&p) {
			byName[p.Name()] = p
		}
		return true
	})
	if err != nil {
		return nil, f.explain(err)
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b flush.Parked) int {
		return cmp.Or(a.First.Compare(b.First), cmp.Compare(a.Name(), b.Name()))
	}), nil
}

// CountTaken returns how many of a list have left Redis.
func CountTaken(list []flush.Parked) (n int) {
	for i := range list {
		if list[i].Taken {
			n += max(1, list[i].Unlisted)
		}
	}
	return n
}

// CountFurther returns how many entries a list has beyond its length, because some elements stand for many.
func CountFurther(list []flush.Parked) (n int) {
	for i := range list {
		n += max(0, list[i].Unlisted-1)
	}
	return n
}

// OverwriteWarning returns a warning if retrying the entries may overwrite newer values, and otherwise "".
func OverwriteWarning(list []flush.Parked) string {
	n := CountTaken(slices.DeleteFunc(slices.Clone(list), func(p flush.Parked) bool { return !p.MayOverwrite }))
	if n == 0 {
		return ""
	}
	return text.Count(n, "parked entry", "parked entries") + " may overwrite newer values in the database when retried"
}

// Retryable returns the entries that Retry tries. An entry in doubt is included only if the user has chosen it.
func Retryable(list []flush.Parked, isChosen bool) []flush.Parked {
	return slices.DeleteFunc(slices.Clone(list), func(p flush.Parked) bool { return p.MayBeWritten && !isChosen })
}

// Retry passes the Retryable entries to retry, which calls RetryParked, and describes the result.
func Retry(list []flush.Parked, isChosen bool, retry func([]flush.Parked) (int, error)) (string, error) {
	safe := Retryable(list, isChosen)
	n, err := retry(safe)
	said := text.Count(n, "key queued for retry; it stays parked until it is flushed", "keys queued for retry; each stays parked until it is flushed")
	if slices.ContainsFunc(list, func(p flush.Parked) bool { return p.Taken || p.Field != "" }) {
		said = fmt.Sprintf("%s queued for retry; each stays parked until it is written", text.Count(len(safe)+CountFurther(safe), "entry", "entries"))
	} else if marked := len(safe) - n; marked > 0 {
		said += fmt.Sprintf("; %d already queued", marked)
	}
	if left := len(list) - len(safe); left > 0 {
		said += fmt.Sprintf("; skipped %s that may have been written before a restore; see the job's status for recovery options",
			text.Count(left, "in-doubt entry", "in-doubt entries"))
	}
	return said, err
}
