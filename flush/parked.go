package flush

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Parked is a key that is not flushed, and the reason.
type Parked struct {
	Key     string `json:"key"`
	Table   string `json:"table,omitempty"` // "" if no mapping fits the key
	Column  string `json:"column,omitempty"`
	Reason  string `json:"reason"`
	Code    string `json:"code,omitempty"`  // the database's code, if it refused the row
	Entry   string `json:"entry,omitempty"` // ID of the parked entry of a stream; the other entries are flushed
	Version string `json:"version"`         // of the change that could not be written

	Attempts int       `json:"attempts"` // how many times it was parked
	First    time.Time `json:"first"`    // when it was parked first, by the clock of Redis
	Last     time.Time `json:"last"`

	raw string // as it is on Redis
}

// A parked is a mark that is to be parked.
type parked struct {
	mark
	route *route // nil if no mapping fits
	Parked
}

// show returns the key and the reason as text.
func (p *parked) show() string {
	column := ""
	if p.Column != "" {
		column = " (column " + p.Column + ")"
	}
	return fmt.Sprintf("%q%s: %s", p.field(), column, p.Reason)
}

// field returns the name of the field in the hash Keys.Parked.
func (p *parked) field() string { return parkedName(p.mark.key, p.Entry) }

// parkedName returns the name of a parked key, or of a stream's parked entry with this ID. An
// ID has no space, so the last word tells the two apart.
func parkedName(key, id string) string {
	if id == "" {
		return key
	}
	return key + " entry " + id
}

// json returns the text that Redis keeps after the times of parking.
func (p *parked) json() string {
	kept := struct {
		Table   string `json:"table,omitempty"`
		Column  string `json:"column,omitempty"`
		Reason  string `json:"reason"`
		Code    string `json:"code,omitempty"`
		Entry   string `json:"entry,omitempty"`
		Version string `json:"version"`
	}{p.Table, p.Column, p.Reason, p.Code, p.Entry, p.mark.version}
	if p.hasParkedDelete {
		kept.Version = strings.TrimRight(kept.Version, opDelete+opUpdate) + opDelete
	}
	text, err := json.Marshal(kept)
	if err != nil {
		return `{"reason":"unknown"}` // strings can always be encoded
	}
	return string(text)
}

// parseParked parses the text that ack.lua has written: "times us-first us-last JSON".
func parseParked(name, raw string) Parked {
	p := Parked{Key: name, raw: raw}
	parts := strings.SplitN(raw, " ", 4)
	text := raw
	if len(parts) == 4 && !strings.HasPrefix(raw, "{") {
		p.Attempts = int(number(parts[0]))
		p.First = time.UnixMicro(number(parts[1])).UTC()
		p.Last = time.UnixMicro(number(parts[2])).UTC()
		text = parts[3]
	}
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		p.Reason = text // another program wrote the text
	}
	p.Key = name
	if p.Entry != "" {
		p.Key = strings.TrimSuffix(name, " entry "+p.Entry)
	}
	return p
}

// Name returns the name for GetParked: the key, and for an entry of a stream also its ID.
func (p *Parked) Name() string { return parkedName(p.Key, p.Entry) }

// EachParked calls f for every parked key, in no order, until f returns false. It may miss a
// key that is parked meanwhile, and may pass a key twice.
func (e *Engine) EachParked(ctx context.Context, f func(Parked) bool) error {
	enough := errors.New("f wants no more keys")
	err := e.eachFields(ctx, e.keys.Parked, func(names, values []string) error {
		for i := range names {
			if !f(parseParked(names[i], values[i])) {
				return enough
			}
		}
		return nil
	})
	if errors.Is(err, enough) {
		return nil
	}
	return err
}

// GetParked returns the parked keys with these names. It leaves out those that are not parked.
func (e *Engine) GetParked(ctx context.Context, names ...string) ([]Parked, error) {
	var found []Parked
	for chunk := range slices.Chunk(names, chunkSize) {
		reply, err := e.eval(ctx, pickScript, []string{e.keys.Parked}, append([]string{"get"}, chunk...)...)
		if err != nil {
			return nil, err
		}
		values, ok := reply.([]any)
		if !ok || len(values) != len(chunk) {
			return nil, unexpected(reply)
		}
		for i, v := range values {
			if raw, ok := v.(string); ok {
				found = append(found, parseParked(chunk[i], raw))
			}
		}
	}
	return found, nil
}

// RetryParked marks parked keys again, as changed or deleted like before, and returns how many
// it has marked. Each key stays parked until it is flushed. Keys that are marked already, or
// no longer parked, are left alone.
func (e *Engine) RetryParked(ctx context.Context, list ...Parked) (int, error) {
	marked := 0
	for chunk := range slices.Chunk(list, chunkSize) {
		chunk, err := e.stillParked(ctx, chunk)
		if err != nil {
			return marked, err
		}
		names := make([]string, len(chunk))
		ops := make([]string, len(chunk))
		var cursors []string
		for i, p := range chunk {
			names[i], ops[i] = p.Key, "u"
			if (mark{version: p.Version}).isDelete() {
				ops[i] = "d"
			}
			if p.Entry != "" {
				cursors = append(cursors, p.Key, justBefore(p.Entry))
			}
		}
		// The worker writes the entries after the parked one again, which changes nothing.
		if cursors != nil {
			if _, err := e.eval(ctx, rewindScript, []string{e.keys.Cursors}, cursors...); err != nil {
				return marked, err
			}
		}
		n, err := e.touch(ctx, "", names, ops)
		marked += n
		if err != nil {
			return marked, err
		}
	}
	return marked, nil
}

// stillParked returns those of the list that are still parked, as Redis has them now.
func (e *Engine) stillParked(ctx context.Context, list []Parked) ([]Parked, error) {
	names := make([]string, len(list))
	for i := range list {
		names[i] = list[i].Name()
	}
	return e.GetParked(ctx, names...)
}

// DropParked forgets parked keys, and returns how many. Their rows stay as they are, and a
// later change of a key is flushed like any other. A key that was parked again since it was
// read stays parked.
func (e *Engine) DropParked(ctx context.Context, list ...Parked) (int, error) {
	dropped := 0
	for chunk := range slices.Chunk(list, chunkSize) {
		args := []string{"drop"}
		for _, p := range chunk {
			if p.raw == "" {
				return dropped, errors.New("flush: only what GetParked or EachParked returned can be dropped")
			}
			args = append(args, p.Name(), p.raw)
		}
		reply, err := e.eval(ctx, pickScript, []string{e.keys.Parked}, args...)
		if err != nil {
			return dropped, err
		}
		dropped += int(number(reply))
	}
	return dropped, nil
}

// chunkSize is how many keys go into one request.
const chunkSize = 500

// eachFields calls f with all fields of a hash, about chunkSize at a time, until f returns an error.
func (e *Engine) eachFields(ctx context.Context, hash string, f func(names, values []string) error) error {
	cursor := "0"
	for {
		reply, err := e.eval(ctx, fieldsScript, []string{hash}, cursor, formatInt(chunkSize))
		if err != nil {
			return err
		}
		v, ok := reply.([]any)
		if !ok || len(v) != 2 {
			return unexpected(reply)
		}
		var names, values []string
		for list := script.Texts(v[1]); len(list) >= 2; list = list[2:] {
			names, values = append(names, list[0]), append(values, list[1])
		}
		if err := f(names, values); err != nil {
			return err
		}
		if cursor = fmt.Sprint(v[0]); cursor == "0" {
			return nil
		}
	}
}

// touchAll marks keys again, all with the same op of touch.lua.
func (e *Engine) touchAll(ctx context.Context, table string, names []string, op string) (int, error) {
	return e.touch(ctx, table, names, slices.Repeat([]string{op}, len(names)))
}

// touch marks keys again. The table is that of the digests; "" means none.
func (e *Engine) touch(ctx context.Context, table string, names, ops []string) (marked int, err error) {
	if err := e.locate(ctx); err != nil {
		return 0, err
	}
	for len(names) > 0 {
		n, remote := e.layout.alike(names)
		keys, args := []string{e.keys.Dirty, e.keys.Versions, e.keys.Clock, e.keys.Digests(table)}, ops[:n]
		if remote {
			there, err := e.areThere(ctx, names[:n])
			if err != nil {
				return marked, err
			}
			args = nil
			for i, name := range names[:n] {
				args = append(args, name, there[i], ops[i])
			}
		} else {
			keys = append(keys, names[:n]...)
		}
		reply, err := e.eval(ctx, touchScript, keys, args...)
		if err != nil {
			return marked, err
		}
		marked += int(number(reply))
		names, ops = names[n:], ops[n:]
	}
	return marked, nil
}
