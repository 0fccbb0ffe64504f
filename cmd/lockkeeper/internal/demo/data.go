package demo

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A record is one hash in Redis.
type record struct {
	id     string
	fields map[string]string
}

// A dataset holds the records for the writer.
type dataset struct {
	columns []flush.Column
	records []record
	restore bool // at the end, the writer restores every record, so that the database must equal the input
}

// dataPrefix is the prefix of all data keys.
const dataPrefix = "lockkeeper-demo:"

// dataKey returns a record's Redis key. It uses the job name as its hash tag, for flushing on Redis Cluster.
func dataKey(job, id string) string { return dataPrefix + "{" + job + "}:" + id }

func (d *dataset) mapping(job string) flush.Mapping {
	return flush.Mapping{
		Keys:    dataPrefix + "{{" + job + "}}:{id*}",
		Table:   "items",
		Create:  true,
		Key:     []flush.Column{{Name: "id", Type: flush.Text}},
		Columns: d.columns,
	}
}

// sampleDataset generates n fictional shop items.
func sampleDataset(n int) *dataset {
	d := &dataset{columns: []flush.Column{
		{Name: "name", Type: flush.Text, Required: true},
		{Name: "price_cents", Type: flush.Int64},
		{Name: "stock", Type: flush.Int64},
		{Name: "rating", Type: flush.Float64},
		{Name: "listed", Type: flush.Bool},
		{Name: "note", Type: flush.Text},
	}}
	adjectives := []string{"red", "blue", "small", "heavy", "quiet", "früh", "日本"}
	nouns := []string{"lamp", "chair", "kettle", "radio", "carpet", "clock"}
	for i := range n {
		d.records = append(d.records, record{strconv.Itoa(i), map[string]string{
			"name":        adjectives[i%len(adjectives)] + " " + nouns[i%len(nouns)] + " " + strconv.Itoa(i),
			"price_cents": strconv.Itoa(100 + rand.IntN(100_000)),
			"stock":       strconv.Itoa(rand.IntN(500)),
			"rating":      strconv.FormatFloat(float64(rand.IntN(50))/10, 'f', 1, 64),
			"listed":      strconv.FormatBool(i%3 != 0),
			"note":        "",
		}})
	}

	return d
}

// change derives a new column value from the old value and a sequence number.
func change(t flush.Type, old string, n int) string {
	switch t {
	case flush.Int64:
		return strconv.Itoa(n)
	case flush.Float64:
		return strconv.FormatFloat(float64(n)/8, 'f', -1, 64)
	case flush.Bool:
		return strconv.FormatBool(n%2 == 0)
	}

	return old + " #" + strconv.Itoa(n)
}

// loadInput reads one flat JSON object per line, and infers the columns and their types. It rejects values that
// can't be stored unchanged in the database.
func loadInput(path string) (*dataset, error) {
	text, err := textfile.ReadFile(path, maxInput)
	if err != nil {
		return nil, fmt.Errorf("%w: --input %s: %w", ErrUsage, path, err)
	}

	d, err := parseInput(text)
	if err != nil {
		return nil, fmt.Errorf("%w: --input %s: %w", ErrUsage, path, err)
	}

	return d, nil
}

// Input size limits, in bytes.
const (
	maxInput = 256 << 20
	maxLine  = 16 << 20
)

// inputForm is the hint appended to errors about malformed input.
const inputForm = `use one JSON object per line, such as {"id": 1, "name": "Ann"}`

func parseInput(text []byte) (*dataset, error) {
	d := &dataset{restore: true}
	kinds := make(map[string]flush.Type)
	lines := make(map[string]int)
	line := 0
	for text := range bytes.SplitSeq(text, []byte("\n")) {
		line++
		text = bytes.TrimSpace(text)
		if len(text) == 0 {
			continue
		}

		if len(text) > maxLine {
			return nil, fmt.Errorf("line %d: too long (%d bytes; the limit is %d)", line, len(text), maxLine)
		}

		rec, err := parseLine(text, kinds)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}

		if first, twice := lines[rec.id]; twice {
			return nil, fmt.Errorf("line %d: duplicate id %q (first used on line %d)", line, rec.id, first)
		}

		lines[rec.id] = line
		d.records = append(d.records, rec)
	}

	if len(d.records) == 0 || len(kinds) == 0 {
		return nil, errors.New("no objects with an id and at least one other field; " + inputForm)
	}

	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		d.columns = append(d.columns, flush.Column{Name: name, Type: kinds[name]})
	}

	m := d.mapping("check")
	return d, m.Check()
}

// parseLine parses one object and updates the column types in kinds. A column with conflicting types becomes Text.
func parseLine(text []byte, kinds map[string]flush.Type) (record, error) {
	var object map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // keeps numbers as they are written
	if err := decoder.Decode(&object); err != nil {
		return record{}, notObject(text, err)
	}

	if decoder.More() {
		return record{}, errors.New("more than one JSON value; " + inputForm)
	}

	rec := record{fields: make(map[string]string)}
	for name, value := range object {
		kind, v, err := scalar(value)
		switch {
		case err != nil:
			return record{}, fmt.Errorf("field %q: %w", name, err)
		case strings.ContainsRune(name+v, utf8.RuneError) && flush.JSON.Check(string(text)) != nil: // the decoder has replaced it
			return record{}, fmt.Errorf("field %q: unpaired UTF-16 surrogate, such as \\ud83d; write the complete surrogate pair", name)
		case value == nil:
			continue // like a missing field
		case name == "id":
			rec.id = v
			continue
		}

		rec.fields[name] = v
		if old, seen := kinds[name]; seen && old != kind {
			kind = flush.Text
		}

		kinds[name] = kind
	}

	if rec.id == "" {
		return record{}, fmt.Errorf("missing id")
	}

	if len(rec.fields) == 0 {
		return record{}, fmt.Errorf("the object with id %q has no other fields", rec.id)
	}

	return rec, nil
}

// notObject explains why a line is not a JSON object.
func notObject(line []byte, err error) error {
	switch {
	case line[0] == '[':
		return errors.New("unexpected JSON array; " + inputForm + " (convert with jq -c '.[]' FILE)")
	case bytes.ContainsAny(line, "“”„"):
		return errors.New("curly quotes are not valid JSON; use straight quotes (\")")
	case line[0] != '{':
		return errors.New("not a JSON object; " + inputForm)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("incomplete JSON object; " + inputForm + " (convert with jq -c . FILE)")
	}

	return fmt.Errorf("invalid JSON: %w", err)
}

func scalar(value any) (flush.Type, string, error) {
	switch v := value.(type) {
	case nil:
		return flush.Text, "", nil
	case string:
		if err := flush.Text.Check(v); err != nil {
			return "", "", err
		}

		return flush.Text, v, nil
	case bool:
		return flush.Bool, strconv.FormatBool(v), nil
	case json.Number:
		if flush.Int64.Check(v.String()) == nil {
			return flush.Int64, v.String(), nil
		}

		return flush.Text, v.String(), nil // a float could round the number
	}

	return "", "", fmt.Errorf("nested values are not supported; use a flat object")
}
