package source

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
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

// Refill writes individual items (fields, members or strings) from the database back to Redis, and leaves the rest of
// their keys alone. It returns what Redis had for each item before.
func (r *Restorer) Refill(ctx context.Context, items []*rows.Item, mode RefillMode) ([]Refilled, error) {
	// groupBySlot needs to know whether Redis is a cluster.
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}

	// Each result starts as a copy of its item. refillSlot sends the copy's values, and then overwrites them
	// with those that Redis already had.
	results := make([]Refilled, len(items))
	for i, item := range items {
		results[i].Item = *item
		results[i].Item.Fields = slices.Clone(item.Fields)
	}

	_, err := MapConcurrently(r.groupBySlot(results), func(group []*Refilled) (struct{}, error) {
		return struct{}{}, r.refillSlot(ctx, group, mode)
	})
	return results, err
}

// groupBySlot returns pointers to the results, in groups whose keys one script can access together.
func (r *Restorer) groupBySlot(results []Refilled) [][]*Refilled {
	bySlot := make(map[int][]*Refilled)
	for i := range results {
		result := &results[i]
		slot := r.Redis.SlotOf(result.Item.Key)
		bySlot[slot] = append(bySlot[slot], result)
	}
	return slices.Collect(maps.Values(bySlot))
}

// refillSlot refills items that share a slot, in as many requests as needed.
func (r *Restorer) refillSlot(ctx context.Context, items []*Refilled, mode RefillMode) error {
	for len(items) > 0 {
		request := refillRequest{args: []string{r.Mapper.Type, r.ttlArg(), string(mode)}}
		for len(items) > 0 && !request.isFull() {
			request.addItem(items[0])
			items = items[1:]
		}

		if err := r.sendRefill(ctx, &request); err != nil {
			return err
		}
	}
	return nil
}

// sendRefill runs the script, and stores what Redis had before in the request's targets.
func (r *Restorer) sendRefill(ctx context.Context, request *refillRequest) error {
	replies, err := r.Redis.EvalList(ctx, refillScript, len(request.keys), request.keys, request.args...)
	if err != nil {
		return err
	}
	for i, reply := range replies {
		request.targets[i].store(script.Texts(reply))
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

// addItem adds an item's values to the request. An item of kind rows.Hash has one value per field. Any other
// item has a single value.
func (r *refillRequest) addItem(result *Refilled) {
	item := &result.Item
	if item.Kind != rows.Hash {
		r.addValue(result, item.Name, &item.Value)
	}
	for pair := range slices.Chunk(item.Fields, 2) {
		field, value := pair[0], &pair[1]
		r.addValue(result, field, value)
	}
}

// addValue adds one value to the request. If Redis already has a value, the reply overwrites *value with it.
func (r *refillRequest) addValue(result *Refilled, name string, value *string) {
	r.keys = append(r.keys, result.Item.Key)
	r.args = append(r.args, name, *value)
	r.targets = append(r.targets, refillTarget{keyType: &result.Type, value: value})
	r.bytes += len(name) + len(*value)
}

// A refillTarget points to the parts of a Refilled that receive one reply.
type refillTarget struct{ keyType, value *string }

// store saves one result of refill.lua: {} for a missing value, {type, value} for an existing one, or {type} for a key of
// another type.
func (t refillTarget) store(reply []string) {
	if len(reply) > 0 {
		*t.keyType = reply[0]
	}
	if len(reply) > 1 {
		*t.value = reply[1]
	}
}
