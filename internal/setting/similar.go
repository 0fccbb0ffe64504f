package setting

import "strings"

// Similar returns the known word closest to a misspelled one, or "" if none is close enough.
func Similar(word string, known []string) string {
	best, bestDistance := "", 3
	for _, k := range known {
		if d := editDistance(strings.ToLower(word), strings.ToLower(k)); d < bestDistance && 2*d < len(k) { // less than half may differ
			best, bestDistance = k, d
		}
	}

	return best
}

// editDistance counts the substitutions, insertions, deletions and adjacent transpositions that turn a into b.
func editDistance(a, b string) int {
	// The last three rows of the matrix of distances between prefixes.
	older, previous, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range len(a) {
		older, previous, row = previous, row, older
		row[0] = i + 1
		for j := range len(b) {
			replaced := previous[j]
			if a[i] != b[j] {
				replaced++
			}

			row[j+1] = min(replaced, row[j]+1, previous[j+1]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}

	return row[len(b)]
}
