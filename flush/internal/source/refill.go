package source

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var refillScript = loadScript("refill")

// A RefillMode says which items Restorer.Refill writes.
type RefillMode string

// The modes.
const (
	RefillNone    RefillMode = "read"
	RefillMissing RefillMode = "create"
	RefillAll     RefillMode = "replace"
)

// A Refilled is what Redis had in the place of an item.
type Refilled struct {
	Type string    // of the key; "" if nothing of the item was there
	Item rows.Item // the item, with the values that Redis had where it had any
}

// maxRefilled is about how many fields, members or strings one request writes.
const maxRefilled = 500

// Refill writes single items, and leaves the rest of their keys alone.
func (r *Restorer) Refill(ctx context.Context, items []*rows.Item, mode RefillMode) ([]Refilled, error) {
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}
	found, bySlot := make([]Refilled, len(items)), make(map[int][]*Refilled)
	for i, it := range items {
		found[i].Item = *it
		found[i].Item.Fields = slices.Clone(it.Fields)
		slot := r.Redis.SlotOf(it.Key)
		bySlot[slot] = append(bySlot[slot], &found[i])
	}
	_, err := AskEach(slices.Collect(maps.Values(bySlot)), func(inSlot []*Refilled) (_ struct{}, err error) {
		for len(inSlot) > 0 && err == nil {
			inSlot, err = r.refillFirst(ctx, inSlot, mode)
		}
		return struct{}{}, err
	})
	return found, err
}

// refillFirst handles as many of the first items as fit into one request, and returns the others.
func (r *Restorer) refillFirst(ctx context.Context, list []*Refilled, mode RefillMode) (rest []*Refilled, err error) {
	args := []string{r.Mapper.Type, strconv.FormatInt(r.TTL.Milliseconds(), 10), string(mode)}
	var keys []string
	var answers [][2]*string // where the type and the value of each reply go
	for bytes := 0; len(list) > 0 && len(keys) < maxRefilled && bytes < MaxScriptBytes; list = list[1:] {
		it := &list[0].Item
		add := func(name string, value *string) {
			keys, args, answers = append(keys, it.Key), append(args, name, *value), append(answers, [2]*string{&list[0].Type, value})
			bytes += len(name) + len(*value)
		}
		if it.Kind != rows.Hash {
			add(it.Name, &it.Value)
		}
		for pair := range slices.Chunk(it.Fields, 2) {
			add(pair[0], &pair[1])
		}
	}
	replies, err := r.Redis.EvalList(ctx, refillScript, len(keys), keys, args...)
	for i, reply := range replies {
		texts := script.Texts(reply)
		for n := range min(len(texts), 2) {
			*answers[i][n] = texts[n]
		}
	}
	return list, err
}
