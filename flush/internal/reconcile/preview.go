package reconcile

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A preview is what a worker would make of some keys, or of one page of them. Plan, Verify and Load look at it.
type preview struct {
	batch.Batch
	ignored []batch.Parking   // keys and names that do not fit, and stay in Redis
	cursors map[string]string // at which the page of each key began
}

// eachPreview reads keys of a mapping and of its family, and calls f for some entries at a time. It changes nothing.
func (rc *Reconciler) eachPreview(ctx context.Context, r *route.Route, names []string, f func(*preview) error) error {
	v := &preview{}
	var keys []batch.Key
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		parts, _ := r.Match(name)
		if r.Take && r.Mapper.CheckKey(name) != nil {
			v.ignore(r, &rows.Item{Key: name}, r.Mapper.CheckKey(name))
		} else if key, ok := v.ParseKey(r, ledger.Mark{Key: name}, parts); ok {
			keys = append(keys, key)
		}
	}
	switch err := f(v); {
	case err != nil:
		return err
	case r.Take && r.Mapper.Type == rows.Stream:
		return rc.previewUntaken(ctx, r, batch.KeyNames(keys), f)
	case !r.IsPaged:
		return rc.previewValues(ctx, r, keys, f)
	case !r.Take || !r.TakesFromRight:
		return rc.previewPages(ctx, r, batch.KeyNames(keys), f)
	}
	for _, key := range keys {
		if err := rc.previewFromRight(ctx, r, key.Key, f); err != nil {
			return err
		}
	}
	return nil
}

func (rc *Reconciler) previewValues(ctx context.Context, r *route.Route, keys []batch.Key, f func(*preview) error) error {
	read := rc.Job.Readers[r.Rank].ReadForRows
	if r.Take {
		read = rc.Job.Readers[r.Rank].ReadValues
	}
	for len(keys) > 0 {
		values, err := read(ctx, batch.KeyNames(keys), batch.MaxBytes)
		if err != nil {
			return err
		}
		v := &preview{}
		for i := range values {
			if r.Take && values[i].Type == r.Mapper.Type {
				v.addTaken(r, r.Mapper.ItemOf(keys[i].Key, &values[i]))
			} else if values[i].Exists() {
				v.AddValue(r, keys[i], &values[i])
			}
		}
		if err := f(v); err != nil {
			return err
		}
		keys = keys[len(values):]
	}
	return nil
}

func (rc *Reconciler) previewPages(ctx context.Context, r *route.Route, keys []string, f func(*preview) error) error {
	cursors := make(map[string]string)
	return rc.Job.Redis.WalkPages(ctx, r.Mapper.Type, keys, func(pages []source.ItemPage) error {
		v := &preview{cursors: make(map[string]string)}
		for _, page := range pages {
			v.cursors[page.Key], cursors[page.Key] = cursors[page.Key], page.Next
			v.addPage(r, &page)
		}
		return f(v)
	})
}

// previewFromRight reads a list backwards. A page can be shorter than asked for, so it finds their length by trying.
func (rc *Reconciler) previewFromRight(ctx context.Context, r *route.Route, key string, f func(*preview) error) error {
	whole, err := rc.Job.Redis.ReadSize(ctx, rows.List, key)
	for end, step := max(1, whole.Size), source.MaxKeys; end > 0 && err == nil; {
		start := max(0, end-step)
		var pages []source.ItemPage
		pages, err = new(source.PageReader).Read(ctx, rc.Job.Redis, rows.List, []string{key}, map[string]string{key: strconv.Itoa(start)})
		if err != nil {
			break
		}
		page, v := &pages[0], &preview{}
		if page.Next != "" && len(page.Items) < end-start {
			step = max(1, len(page.Items))
			continue
		}
		page.Items = page.Items[:min(len(page.Items), end-start)]
		slices.Reverse(page.Items)
		v.addPage(r, page)
		end, step, err = start, min(source.MaxKeys, step+1+step/16), f(v)
	}
	return err
}

// previewUntaken calls f for the entries that a worker would take from streams, some at a time.
func (rc *Reconciler) previewUntaken(ctx context.Context, r *route.Route, keys []string, f func(*preview) error) error {
	for after := ""; len(keys) > 0; {
		untaken, err := rc.Job.Ledger.ReadUntaken(ctx, keys[0], r.Group, after)
		if err != nil {
			return err
		}
		v := &preview{}
		if untaken.Misfit != "" {
			v.Parks = append(v.Parks, batch.NewParking(r.Name, ledger.Mark{Key: keys[0]}, "", r.Mapper.RefuseMisfit(untaken.Misfit)))
		}
		for i := range untaken.Items {
			v.addTaken(r, &untaken.Items[i])
		}
		if err := f(v); err != nil {
			return err
		}
		after = untaken.Next
		if after == "" {
			keys = keys[1:]
		}
	}
	return nil
}

// FindUntaken returns a key from which a worker would take entries now, or "".
func (rc *Reconciler) FindUntaken(ctx context.Context, takers route.Routes) (key string, err error) {
	err = rc.Job.WalkKeys(ctx, takers, func(i int, keys []string, _ float64) error {
		return rc.eachPreview(ctx, takers[i], keys, func(v *preview) error {
			if len(v.Rows) > 0 {
				key = v.Rows[0].Mark.Key
				return errStopWalk
			}
			for _, p := range v.Parks {
				if p.Kind == ledger.TakenEntry { // a retry would write it
					key = p.Mark.Key
					return errStopWalk
				}
			}
			return nil
		})
	})
	return key, ignoreStop(err)
}

// previewStream calls f for all entries of a stream, some at a time.
func (rc *Reconciler) previewStream(ctx context.Context, r *route.Route, key batch.Key, f func(*preview) error) error {
	for after := ""; ; {
		tail, err := rc.Job.Redis.ReadTail(ctx, key.Key, after)
		if err != nil || tail == nil {
			return err
		}
		v := &preview{}
		v.AddValue(r, key, &rows.Value{Type: rows.Stream, Tail: tail})
		if err := f(v); err != nil || !tail.HasMore {
			return err
		}
		after = tail.LastID()
	}
}

func (v *preview) addPage(r *route.Route, page *source.ItemPage) {
	m := ledger.Mark{Key: page.Key}
	if page.Type != "" && page.Type != r.Mapper.Type {
		v.Parks = append(v.Parks, batch.NewParking(r.Name, m, "", r.Mapper.RefuseType(page.Type)))
	}
	for i := range page.Items {
		it := &page.Items[i]
		if !r.Take {
			if writer := r.WriterOf(it.Name); writer != nil {
				v.AddItem(writer, batch.Key{Mark: m}, it, batch.EntryName(it))
				continue
			}
		}
		switch taker, bad := r.TakerOf(it.Name); {
		case bad == nil:
			v.addTaken(taker, it)
		case route.IsSerialized(it.Name):
			v.Parks = append(v.Parks, batch.NewParking(r.Name, m, batch.EntryName(it), bad))
		default:
			v.ignore(r, it, bad)
		}
	}
}

// addTaken adds an item that a worker would take, unless it is a hash without a field to take, or a counter at 0.
func (v *preview) addTaken(r *route.Route, it *rows.Item) {
	if it.Kind == rows.Hash && !r.Mapper.IsWhole && !hasTakenField(r, it) {
		v.ignore(r, it, &rows.BadValue{Reason: "it has none of the fields that the mapping takes"})
		return
	}
	if r.Mapper.KeepsKeys {
		hasCounted, bad := r.Mapper.HasCounted(it)
		if bad != nil {
			v.Parks = append(v.Parks, batch.NewParking(r.Name, ledger.Mark{Key: it.Key}, "", bad))
		}
		if !hasCounted {
			return
		}
	}
	row := v.EmptyRow(r, ledger.Mark{Key: it.Key}, it)
	if bad := row.Convert(it, nil); bad != nil {
		v.Parks = append(v.Parks, plannedParking(&row, bad))
	} else {
		v.Rows = append(v.Rows, row)
	}
}

func hasTakenField(r *route.Route, it *rows.Item) bool {
	fields, finding := r.Mapper.TakenFields()
	for pair := range slices.Chunk(it.Fields, 2) {
		if slices.Contains(fields[finding:], pair[0]) {
			return true
		}
	}
	return false
}

func (v *preview) ignore(r *route.Route, it *rows.Item, bad *rows.BadValue) {
	p := batch.NewParking(r.Name, ledger.Mark{Key: it.Key}, "", bad)
	p.Field = it.Name
	v.ignored = append(v.ignored, p)
}

// plannedParking is Row.parking, also for an item that would be taken.
func plannedParking(r *batch.Row, bad *rows.BadValue) batch.Parking {
	if !r.Route.Take {
		return r.Parking(bad)
	}
	p := batch.ParkingOf(&dialect.ParkedEntry{Mapping: r.Route.Name, Key: r.Item.Key, Name: r.Item.Name, Value: r.Item.Text(), Column: bad.Column, Reason: bad.Reason})
	p.Entry = "" // it gets its ID when it is taken
	return p
}

// rowsOf returns the rows of one mapping of the family.
func (v *preview) rowsOf(r *route.Route) []batch.Row {
	if len(r.Family) == 1 {
		return v.Rows
	}
	return slices.DeleteFunc(slices.Clone(v.Rows), func(row batch.Row) bool { return row.Route != r })
}

// errStopWalk ends a walk that has seen as many entries as were asked for.
var errStopWalk = errors.New("enough entries")

func ignoreStop(err error) error {
	if errors.Is(err, errStopWalk) {
		return nil
	}
	return err
}
