package flush

import "context"

// compareStreams looks for entries of streams that are not in the database.
func (v *verifier) compareStreams(ctx context.Context, keys []string) error {
	for _, key := range keys {
		if err := v.compareStream(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// compareStream compares the entries of one stream. It looks again at a difference, because
// entries can be added between the reads of the mark, the stream and the database.
func (v *verifier) compareStream(ctx context.Context, key string) error {
	_, parts := v.Engine.route(key)
	id, bad := v.route.keyOf(mark{key: key}, parts)
	if bad != nil {
		v.unreadable = append(v.unreadable, *bad)
		return v.tellUnreadable(ctx)
	}
	var first string
	var list []Difference
	for range looks {
		var err error
		if first, list, err = v.readStream(ctx, pending{mark: mark{key: key}, key: id}); err != nil {
			return err
		}
		if first == "" {
			v.found.Same++
			return nil
		}
		// If the stream has been marked since, that explains the difference.
		states, err := v.states(ctx, []string{key})
		if err != nil || !states[0].there {
			return err
		}
		if states[0].marked {
			v.found.Pending++
			return nil
		}
	}
	v.found.Differ++
	v.note(list...)
	return v.repairStream(ctx, key, first)
}

// readStream returns the first entry that is missing or wrong in the database, and the
// differences.
func (v *verifier) readStream(ctx context.Context, p pending) (first string, list []Difference, err error) {
	for before := ""; ; {
		values, err := v.entries(ctx, []string{p.mark.key}, mostEntries, mostBytes, before)
		if err != nil {
			return "", nil, err
		}
		reply, ok := values[0].([]any)
		if !ok { // the stream was deleted, and its entries stay in the database
			return first, list, nil
		}
		b := &batch{page: &page{}}
		v.route.takeEntries(p, reply, b)
		differs, more, err := v.compareEntries(ctx, b.rows)
		if err != nil {
			return "", nil, err
		}
		if first == "" {
			first = differs
		}
		list = append(list, more[:min(len(more), v.o.Differences-len(list))]...)
		if before = b.tails[0].last; !b.tails[0].more {
			return first, list, nil
		}
	}
}

// compareEntries returns the first entry that is missing or wrong in the database, and the
// differences.
func (v *verifier) compareEntries(ctx context.Context, rows []Row) (first string, all []Difference, err error) {
	err = v.sink.eachRead(ctx, v.route, v.route.table, rows, func(want *Row, have [][]any) {
		list := v.route.compareRow(want, have)
		all = append(all, list...)
		if len(list) > 0 && first == "" {
			first = want.entry
		}
	})
	return first, all, err
}

// repairStream has the worker read a stream again, beginning with an entry.
func (v *verifier) repairStream(ctx context.Context, key, from string) error {
	if !v.o.Repair {
		return nil
	}
	if _, err := v.eval(ctx, rewindScript, []string{v.keys.Cursors}, key, justBefore(from)); err != nil {
		return err
	}
	n, err := v.touchAll(ctx, v.route.Table, []string{key}, "U")
	v.found.Repaired += n
	return err
}
