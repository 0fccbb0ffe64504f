package source

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var itemsScript = loadScript("items")

// An ItemPage has some of the fields, members or elements of a key. An item that exists during all pages is in at
// least one of them, unless it moves within its list.
type ItemPage struct {
	Key   string
	Type  string // "" if the key does not exist; if it is not the wanted one, the other fields are empty
	Size  int    // of the whole key
	Items []rows.Item
	Next  string // the cursor of the next page; "" after the last one
}

// ReadItems reads one page of each of the first keys, about MaxKeys items in all. A key without a cursor is read
// from its beginning.
func (r *Redis) ReadItems(ctx context.Context, keyType string, keys []string, cursors map[string]string) ([]ItemPage, error) {
	if err := r.detectLayout(ctx); err != nil {
		return nil, err
	}
	keys, remote := r.firstRun(keys[:min(len(keys), MaxKeys)])
	if !remote {
		return r.readPages(ctx, keyType, keys, cursors, MaxKeys)
	}
	keys = keys[:min(len(keys), MaxInFlight)]
	pages, err := AskEach(keys, func(key string) ([]ItemPage, error) {
		return r.readPages(ctx, keyType, []string{key}, cursors, MaxKeys/len(keys))
	})
	return slices.Concat(pages...), err
}

// ReadSize returns a page without items.
func (r *Redis) ReadSize(ctx context.Context, keyType, key string) (ItemPage, error) {
	pages, err := r.readPages(ctx, keyType, []string{key}, nil, 0)
	if err != nil {
		return ItemPage{}, err
	}
	return pages[0], nil
}

// An ItemReader goes through all pages of some keys.
type ItemReader struct {
	Type string
	Keys []string // those that have more pages

	cursors map[string]string
}

// NextPages reads the next pages. Keys must not be empty. After an error it can be called again.
func (ir *ItemReader) NextPages(ctx context.Context, r *Redis) ([]ItemPage, error) {
	pages, err := r.ReadItems(ctx, ir.Type, ir.Keys, ir.cursors)
	if ir.cursors == nil {
		ir.cursors = make(map[string]string)
	}
	var unfinished []string
	for _, p := range pages {
		if ir.cursors[p.Key] = p.Next; p.Next != "" {
			unfinished = append(unfinished, p.Key)
		}
	}
	ir.Keys = append(unfinished, ir.Keys[len(pages):]...)
	return pages, err
}

func (r *Redis) readPages(ctx context.Context, keyType string, keys []string, cursors map[string]string, maxItems int) ([]ItemPage, error) {
	args := []string{keyType, strconv.Itoa(maxItems), strconv.Itoa(MaxScriptBytes)}
	for _, key := range keys {
		args = append(args, cmp.Or(cursors[key], "0"))
	}
	replies, err := r.evalUpTo(ctx, itemsScript, len(keys), keys, args...)
	pages := make([]ItemPage, len(replies))
	for i, reply := range replies {
		v, _ := reply.([]any)
		if len(v) == 0 {
			return nil, UnexpectedReply(reply)
		}
		p := &pages[i]
		if p.Key = keys[i]; v[0] != "none" {
			p.Type, _ = v[0].(string)
		}
		if len(v) < 3 {
			continue
		}
		if p.Size = int(script.Number(v[1])); v[2] != "0" {
			p.Next, _ = v[2].(string)
		}
		p.Items = make([]rows.Item, 0, min(p.Size, maxItems+8))
		for _, step := range v[3:] {
			p.addItems(script.Texts(step), int(script.Number(cursors[p.Key])))
		}
	}
	return pages, err
}

func (p *ItemPage) addItems(texts []string, firstPosition int) {
	kind := p.Type
	if kind == rows.Hash {
		kind = rows.Field
	}
	before := len(p.Items)
	p.Items = rows.AppendItems(p.Items, kind, p.Key, texts)
	for i := before; kind == rows.List && i < len(p.Items); i++ {
		p.Items[i].Name = strconv.Itoa(firstPosition + i)
	}
}
