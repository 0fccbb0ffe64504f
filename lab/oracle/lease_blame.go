package oracle

import (
	"fmt"
	"strings"
	"time"
)

// mostAround is how many operations blame lists around an impossible answer.
const mostAround = 8

// blame describes an impossible answer and the operations around it: those that may have changed
// something, and those in progress.
func blame(ops []*Op, culprit *Op, slack time.Duration) string {
	var around []*Op
	for _, op := range ops {
		if op != culprit && op.Call <= culprit.Return && (op.Outcome != No || op.Return >= culprit.Call) {
			around = append(around, op)
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, "reply is not linearizable: %v", culprit)
	for i, op := range around[max(0, len(around)-mostAround):] {
		if i == 0 {
			b.WriteString("; nearby operations:")
		}

		fmt.Fprintf(&b, "\n\t%v", op)
		if op.Kind != Release && op.Outcome != No {
			fmt.Fprintf(&b, ", expires between %v and %v", op.Call.add(op.TTL-slack), op.Return.add(op.TTL+slack))
		}
	}

	return b.String()
}
