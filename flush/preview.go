package flush

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A preview is what a worker would make of some keys, or of one page of them. Plan, Verify and Load look at it.
type preview struct {
	batch
	ignored []parking         // keys and names that do not fit, and stay in Redis
	cursors map[string]string // at which the page of each key began
}

// eachPreview reads keys of a mapping and of its family, and calls f for some entries at a time. It changes nothing.
func (e *Engine) eachPreview(ctx context.Context, r *route, names []string, f func(*preview) error) error {
	v := &preview{}
	var keys []routedKey
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		parts, _ := r.match(name)
		if r.Take && r.items.CheckKey(name) != nil {
			v.ignore(r, &rows.Item{Key: name}, r.items.CheckKey(name))
		} else if key, ok := v.routeKey(r, ledger.Mark{Key: name}, parts); ok {
			keys = append(keys, key)
		}
	}
	switch err := f(v); {
	case err != nil:
		return err
	case !r.isPaged():
		return e.previewValues(ctx, r, keys, f)
	case !r.Take || r.Each == nil || r.Each.Oldest != Right:
		return e.previewPages(ctx, r, keyNames(keys), f)
	}
	for _, key := range keys {
		if err := e.previewFromRight(ctx, r, key.Key, f); err != nil {
			return err
		}
	}
	return nil
}

func (e *Engine) previewValues(ctx context.Context, r *route, keys []routedKey, f func(*preview) error) error {
	read := e.readers[r.rank].ReadForRows
	if r.Take {
		read = e.readers[r.rank].ReadValues
	}
	for len(keys) > 0 {
		values, err := read(ctx, keyNames(keys), maxBatchBytes)
		if err != nil {
			return err
		}
		v := &preview{}
		for i := range values {
			if r.Take && values[i].Type == r.mapper.Type {
				v.addTaken(r, r.items.ItemOf(keys[i].Key, &values[i]))
			} else if values[i].Exists() {
				v.addValue(r, keys[i], &values[i])
			}
		}
		if err := f(v); err != nil {
			return err
		}
		keys = keys[len(values):]
	}
	return nil
}

func (e *Engine) previewPages(ctx context.Context, r *route, keys []string, f func(*preview) error) error {
	cursors := make(map[string]string)
	for unread := (source.ItemReader{Type: r.mapper.Type, Keys: keys}); len(unread.Keys) > 0; {
		pages, err := unread.NextPages(ctx, e.redis)
		if err != nil {
			return err
		}
		v := &preview{cursors: make(map[string]string)}
		for _, page := range pages {
			v.cursors[page.Key], cursors[page.Key] = cursors[page.Key], page.Next
			v.addPage(r, &page)
		}
		if err := f(v); err != nil {
			return err
		}
	}
	return nil
}

// previewFromRight reads a list backwards. A page can be shorter than asked for, so it finds their length by trying.
func (e *Engine) previewFromRight(ctx context.Context, r *route, key string, f func(*preview) error) error {
	whole, err := e.redis.ReadSize(ctx, rows.List, key)
	for end, step := max(1, whole.Size), source.MaxKeys; end > 0 && err == nil; {
		start := max(0, end-step)
		var pages []source.ItemPage
		if pages, err = e.redis.ReadItems(ctx, rows.List, []string{key}, map[string]string{key: strconv.Itoa(start)}); err != nil {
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

func (v *preview) addPage(r *route, page *source.ItemPage) {
	m := ledger.Mark{Key: page.Key}
	if page.Type != "" && page.Type != r.mapper.Type {
		v.parks = append(v.parks, newParking(r.name, m, "", r.mapper.RefuseType(page.Type)))
	}
	for i := range page.Items {
		it := &page.Items[i]
		if !r.Take {
			if writer := r.writerOf(it.Name); writer != nil {
				v.addItem(writer, m, it, entryName(it))
				continue
			}
		}
		switch taker, bad := r.takerOf(it.Name); {
		case bad == nil:
			v.addTaken(taker, it)
		case isSerialized(it.Name):
			v.parks = append(v.parks, newParking(r.name, m, entryName(it), bad))
		default:
			v.ignore(r, it, bad)
		}
	}
}

// addTaken adds an item that a worker would take, unless it is a hash without a field to take.
func (v *preview) addTaken(r *route, it *rows.Item) {
	if it.Kind == rows.Hash && !hasTakenField(r, it) {
		v.ignore(r, it, &rows.BadValue{Reason: "it has none of the fields that the mapping takes"})
	} else if row, bad := v.itemRow(r, ledger.Mark{Key: it.Key}, it); bad == nil {
		v.rows = append(v.rows, row)
	} else {
		v.parks = append(v.parks, row.plannedParking(bad))
	}
}

func hasTakenField(r *route, it *rows.Item) bool {
	fields, finding := r.items.TakenFields()
	for pair := range slices.Chunk(it.Fields, 2) {
		if slices.Contains(fields[finding:], pair[0]) {
			return true
		}
	}
	return false
}

func (v *preview) ignore(r *route, it *rows.Item, bad *rows.BadValue) {
	p := newParking(r.name, ledger.Mark{Key: it.Key}, "", bad)
	p.Field = it.Name
	v.ignored = append(v.ignored, p)
}

// plannedParking is Row.parking, also for an item that would be taken.
func (r *Row) plannedParking(bad *rows.BadValue) parking {
	if !r.route.Take {
		return r.parking(bad)
	}
	p := parkingOf(&dialect.ParkedEntry{Mapping: r.route.name, Key: r.item.Key, Name: r.item.Name, Value: r.item.Text(), Column: bad.Column, Reason: bad.Reason})
	p.Entry = "" // it gets its ID when it is taken
	return p
}

// rowsOf returns the rows of one mapping of the family.
func (v *preview) rowsOf(r *route) []Row {
	if len(r.family) == 1 {
		return v.rows
	}
	return slices.DeleteFunc(slices.Clone(v.rows), func(row Row) bool { return row.route != r })
}

// errEnough ends a walk that has seen as many entries as were asked for.
var errEnough = errors.New("enough entries")

func unlessEnough(err error) error {
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
