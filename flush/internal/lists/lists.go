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

// Best returns the items with the highest rank.
func Best[T any](items []T, rankOf func(T) []int) (best []T) {
	var highest []int
	for _, item := range items {
		switch rank := rankOf(item); slices.Compare(rank, highest) {
		case 1:
			best, highest = []T{item}, rank
		case 0:
			best = append(best, item)
		}
	}
	return best
}
