package source

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var refillScript = loadScript("refill")

// A RefillMode says which items Restorer.Refill writes.
type RefillMode string

// The modes.
const (
	RefillNone    RefillMode = "read"    // only reports what Redis has
	RefillMissing RefillMode = "create"  // writes the items that Redis lacks
	RefillAll     RefillMode = "replace" // also overwrites existing items
)

// A Refilled is the state of an item in Redis before the refill.
type Refilled struct {
	Type string    // the key's Redis type; "" if no part of the item existed
	Item rows.Item // a copy of the item, in which each value that Redis already had replaces the given one
}

// maxRefilled is about how many fields, members or strings one request writes.
const maxRefilled = 500

// Refill writes items from the database back to Redis, and leaves the rest of their keys alone. An item is a field, a
// member, a string or, if its kind is rows.Hash, several fields of one hash.
//
// It returns what Redis had for each item before. If the item is {name: Ann, score: 5} and the hash had only
// {score: 9}, the result is {name: Ann, score: 9}.
func (r *Restorer) Refill(ctx context.Context, items []*rows.Item, mode RefillMode) ([]Refilled, error) {
	// groupBySlot needs to know whether Redis is a cluster.
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}

	results := make([]Refilled, len(items))
	for i, item := range items {
		results[i].Item = *item
		results[i].Item.Fields = slices.Clone(item.Fields)
	}

	type noResult struct{} // each call fills in its own elements of results
	_, err := MapConcurrently(r.groupBySlot(items), func(indexes []int) (noResult, error) {
		return noResult{}, r.refillSlot(ctx, items, indexes, mode, results)
	})
	return results, err
}

// groupBySlot returns the indexes of the items, in groups whose keys one script can access together.
func (r *Restorer) groupBySlot(items []*rows.Item) [][]int {
	bySlot := make(map[int][]int)
	for i, item := range items {
		slot := r.Redis.SlotOf(item.Key)
		bySlot[slot] = append(bySlot[slot], i)
	}
	return slices.Collect(maps.Values(bySlot))
}

// refillSlot sends items[i] and updates results[i] for each i in indexes, in as many requests as needed.
func (r *Restorer) refillSlot(
	ctx context.Context, items []*rows.Item, indexes []int, mode RefillMode, results []Refilled,
) error {
	for len(indexes) > 0 {
		request := refillRequest{args: []string{r.Mapper.Type, r.ttlArg(), string(mode)}}
		for len(indexes) > 0 && !request.isFull() {
			request.addItem(items[indexes[0]], indexes[0])
			indexes = indexes[1:]
		}

		if err := r.sendRefill(ctx, &request, results); err != nil {
			return err
		}
	}
	return nil
}

// sendRefill runs the script, and stores what Redis had before in results.
func (r *Restorer) sendRefill(ctx context.Context, request *refillRequest, results []Refilled) error {
	replies, err := r.Redis.EvalList(ctx, refillScript, len(request.keys), request.keys, request.args...)
	if err != nil {
		return err
	}
	for i, reply := range replies {
		request.targets[i].store(results, script.Texts(reply))
	}
	return nil
}

// A refillRequest is one call of refill.lua.
type refillRequest struct {
	keys    []string       // the Redis key of each value, so a key may repeat
	args    []string       // the Redis type, the TTL and the mode, and then the name and text of each value
	targets []refillTarget // where to store the reply for each value
	bytes   int            // the total size of the names and texts
}

func (r *refillRequest) isFull() bool {
	return len(r.keys) >= maxRefilled || r.bytes >= MaxScriptBytes
}

// addItem adds each of an item's values to the request.
func (r *refillRequest) addItem(item *rows.Item, itemIndex int) {
	if item.Kind != rows.Hash {
		r.addValue(item.Key, item.Name, item.Value, refillTarget{itemIndex: itemIndex})
		return
	}
	for i := 0; i < len(item.Fields); i += 2 {
		name, value := item.Fields[i], item.Fields[i+1]
		r.addValue(item.Key, name, value, refillTarget{itemIndex: itemIndex, valueIndex: i + 1})
	}
}

func (r *refillRequest) addValue(key, name, value string, target refillTarget) {
	r.keys = append(r.keys, key)
	r.args = append(r.args, name, value)
	r.targets = append(r.targets, target)
	r.bytes += len(name) + len(value)
}

// A refillTarget is the position of one value in the results of Refill.
type refillTarget struct {
	itemIndex  int
	valueIndex int // the index in Item.Fields; only for rows.Hash
}

// store saves the reply for one value, which is {type, value} if Redis had it.
func (t refillTarget) store(results []Refilled, reply []string) {
	if len(reply) == 0 { // the value was missing
		return
	}
	result := &results[t.itemIndex]
	result.Type = reply[0]
	if len(reply) == 1 { // the key has another type
		return
	}

	if result.Item.Kind == rows.Hash {
		result.Item.Fields[t.valueIndex] = reply[1]
	} else {
		result.Item.Value = reply[1]
	}
}
