package lists

import "slices"

// Map converts each element of a list, in order. nil stays nil.
func Map[From, To any](list []From, convert func(From) To) []To {
	if list == nil {
		return nil
	}
	converted := make([]To, len(list))
	for i := range list {
		converted[i] = convert(list[i])
	}
	return converted
}

// SortByRank puts the items with the highest rank first, and keeps the order of equal ones.
func SortByRank[T any](items []T, rankOf func(T) []int) []T {
	type ranked struct {
		item T
		rank []int
	}
	all := Map(items, func(item T) ranked { return ranked{item, rankOf(item)} })
	slices.SortStableFunc(all, func(a, b ranked) int { return slices.Compare(b.rank, a.rank) })
	return Map(all, func(r ranked) T { return r.item })
}

// Rank converts conditions, the most important first, for SortByRank.
func Rank(conditions ...bool) []int {
	return Map(conditions, func(holds bool) int {
		if holds {
			return 1
		}
		return 0
	})
}

// Filter returns a new list with the items that are kept.
func Filter[List ~[]T, T any](list List, isKept func(T) bool) List {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return !isKept(item) })
}

// Without returns a new list with the texts that aren't in others.
func Without(texts, others []string) []string {
	return Filter(texts, func(text string) bool { return !slices.Contains(others, text) })
}

// Every reports whether a condition holds for all items.
func Every[T any](list []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(list, func(item T) bool { return !holds(item) })
}

// Head returns the first n items, or all if there are fewer.
func Head[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// Distinct returns each of the texts once, in sorted order.
func Distinct(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }
