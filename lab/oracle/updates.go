package oracle

import "fmt"

// Updates is O2: no update is lost. The writes are in the order of their commits. Each is
// computed from the value that the previous one set, the last one sets the final value, and the
// epochs of the claims never go back. A resource starts at 0, and may be missing in final while
// it is still 0. Writes have no time, so these violations have none either.
func Updates(writes []Write, final map[string]int64) (found []Violation) {
	last := make(map[string]*Write, len(final)) // of each resource
	claim := make(map[string]*Write, len(final))
	wrong := func(resource, format string, args ...any) {
		found = append(found, Violation{Oracle: "O2", Lock: resource, Text: fmt.Sprintf(format, args...)})
	}
	for i := range writes {
		w := &writes[i]
		value := int64(0)
		if before := last[w.Resource]; before != nil {
			value = before.Value
		}

		if w.Base != value {
			wrong(w.Resource, "lost update: commit %d by %v was computed from %d when %s was %d%s",
				i+1, w, w.Base, w.Resource, value, by(last[w.Resource]))
		}

		last[w.Resource] = w
		if w.Epoch == 0 {
			continue
		}

		if top := claim[w.Resource]; top != nil && w.Epoch < top.Epoch {
			wrong(w.Resource, "write with a stale claim: commit %d by %v set %s to %d after a write by %v",
				i+1, w, w.Resource, w.Value, top)
			continue // the top stays, so that every write of the late claim is a violation
		}

		claim[w.Resource] = w
	}

	for resource, w := range last {
		if final[resource] != w.Value {
			wrong(resource, "%s is %d at the end, but the last commit, by %v, set it to %d", resource, final[resource], w, w.Value)
		}
	}

	for resource, value := range final {
		if last[resource] == nil && value != 0 {
			wrong(resource, "%s is %d at the end, but was never written", resource, value)
		}
	}

	return found
}

// String names the writer and its claim.
func (w *Write) String() string {
	return fmt.Sprintf("%s (fence %d, epoch %d)", w.Who, w.Fence, w.Epoch)
}

func by(w *Write) string {
	if w == nil {
		return ", its initial value"
	}

	return fmt.Sprintf(", set by %v", w)
}
