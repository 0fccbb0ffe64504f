package ledger

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The fields of the hash control.
const (
	FieldPause = "pause" // the pause of the whole job

	fieldDatabase  = "database"   // the identity of the job's database
	fieldHold      = "emptied"    // Redis has lost the job's data; the value has the form of a pause
	fieldAccepted  = "accepted"   // an operator has accepted a loss before any worker noticed it
	fieldWitnesses = "witnesses"  // a random text; every slot had its witness when it was set
	fieldLoad      = "load"       // the ID of the current load, and the end of its lease
	fieldLoadEpoch = "load-epoch" // the epoch that the last load has claimed
	fieldLoaded    = "loaded"     // the tables that were loaded during this hold
	fieldScan      = "scan"       // the number of the last request for a scan
	fieldMappings  = "mappings"   // the Mappings of the last term
	fieldDigests   = "digests:"   // with the name of a table: its keys have digests
)

// watched are the fields on which the decisions of update depend.
var watched = []string{FieldPause, fieldDatabase, fieldHold, fieldAccepted, fieldWitnesses, fieldLoad, fieldLoaded, fieldScan}

// Control is the hash control at one moment.
type Control struct {
	Fields map[string]string
	Now    int64 // the time of the server, in microseconds
}

// ParseControl reads the replies of TIME and HGETALL, as the scripts return them.
func ParseControl(now, pairs any) Control {
	list, _ := pairs.([]any)
	c := Control{Fields: make(map[string]string, len(list)/2), Now: script.Number(now)}
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].(string)
		c.Fields[name], _ = list[i+1].(string)
	}
	return c
}

// ReadControl reads the hash control.
func (l *Ledger) ReadControl(ctx context.Context) (Control, error) {
	c, _, err := l.swapFields(ctx, nil, nil)
	return c, err
}

// SetControl sets fields. The value "" removes a field.
func (l *Ledger) SetControl(ctx context.Context, fieldsAndValues ...string) error {
	_, _, err := l.swapFields(ctx, nil, fieldsAndValues)
	return err
}

// swapFields sets fields if others have the expected values, and returns the hash as it is afterwards.
func (l *Ledger) swapFields(ctx context.Context, expected, changes []string) (c Control, swapped bool, err error) {
	reply, err := l.Eval(ctx, controlScript, []string{l.Keys.Control}, slices.Concat([]string{strconv.Itoa(len(expected))}, expected, changes)...)
	if err != nil {
		return c, false, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 3 {
		return c, false, unexpected(reply)
	}
	return ParseControl(v[1], v[2]), script.Number(v[0]) == 1, nil
}

// update lets edit change the fields, and stores the changes in one atomic step. It calls edit again if
// another process has changed a watched field meanwhile. To remove a field, edit sets it to "".
func (l *Ledger) update(ctx context.Context, edit func(Control) error) (Control, error) {
	c, err := l.ReadControl(ctx)
	for swapped := false; err == nil && !swapped; {
		next := Control{maps.Clone(c.Fields), c.Now}
		if err := edit(next); err != nil {
			return c, err
		}
		var expected, changes []string
		for _, field := range slices.Sorted(maps.Keys(next.Fields)) {
			if next.Fields[field] != c.Fields[field] {
				changes = append(changes, field, next.Fields[field])
			}
		}
		if changes == nil {
			break
		}
		for _, field := range watched {
			expected = append(expected, field, c.Fields[field])
		}
		c, swapped, err = l.swapFields(ctx, expected, changes)
	}
	return c, err
}

// ScanRequest returns the number of the last request for a scan, or 0.
func (c Control) ScanRequest() int64 { return script.Number(c.Fields[fieldScan]) }

// RequestScan asks the active process for a scan, and returns the number of the request. Numbers
// follow the server's clock, so they grow even if Redis loses the last one.
func (l *Ledger) RequestScan(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) error {
		c.Fields[fieldScan] = strconv.FormatInt(max(c.Now, c.ScanRequest()+1), 10)
		return nil
	})
	return c.ScanRequest(), err
}

// Mappings is what a term records of its mappings, so that the next term notices an edit.
type Mappings struct {
	Config string            `json:"config"` // a hash of all mappings
	Tables map[string]string `json:"tables"` // for each table, a hash of the settings that decide its rows
}

// Mappings returns the mappings of the last term, or the zero value if it has recorded none.
func (c Control) Mappings() Mappings {
	var m Mappings
	_ = json.Unmarshal([]byte(c.Fields[fieldMappings]), &m) // an unreadable record counts as none
	return m
}

// RecordMappings records the mappings of this term.
func (l *Ledger) RecordMappings(ctx context.Context, m Mappings) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return l.SetControl(ctx, fieldMappings, string(text))
}
