package oracle

import (
	"cmp"
	"fmt"
	"slices"
)

// Execs is O10: a write on the server runs at most once, and as its caller was told. It never runs
// after a write of a later hold that excludes its own.
func Execs(execs []Exec) (found []Violation) {
	var ran []*Exec
	for i := range execs {
		e := &execs[i]
		wrong := func(text string) { found = append(found, e.violation(text)) }
		switch n := len(e.Ran); {
		case n > 1:
			wrong(fmt.Sprintf("ran %d times", n))
		case n == 1 && e.Outcome == No:
			wrong("ran, but was reported as rejected")
		case n == 0 && e.Outcome == Yes:
			wrong("did not run, but was reported as successful")
		}

		if len(e.Ran) > 0 {
			ran = append(ran, e)
		}
	}

	slices.SortFunc(ran, func(a, b *Exec) int { return cmp.Compare(a.Ran[0], b.Ran[0]) })
	tops := make(fenceTops)
	for _, e := range ran {
		if top := tops.excluding(&e.Under); top != nil && top.Fence > e.Under.Fence {
			found = append(found, e.violation(fmt.Sprintf("ran after a write by %v", top)))
			continue
		}

		tops.add(&e.Under)
	}

	return found
}

func (e *Exec) violation(text string) Violation {
	return Violation{Oracle: "O10", Lock: e.Under.Lock, At: e.At, Text: fmt.Sprintf(
		"write at %v under %s by %v %s", e.At, e.Under.Lock, &e.Under, text)}
}
