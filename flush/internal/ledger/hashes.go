package ledger

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var (
	fieldsScript     = loadScript("fields")
	hashFieldsScript = loadScript("pick")
)

// The operations that hashFieldsScript performs on a hash.
const (
	hashGet               = "get"
	hashSet               = "set"
	hashDeleteIfUnchanged = "drop" // takes fields and values, and deletes each field that still has that value
)

// getTexts returns the values of hash fields, with "" for each missing field. It uses as many requests as necessary.
func (l *Ledger) getTexts(ctx context.Context, hash string, fields []string) (texts []string, err error) {
	for chunk := range slices.Chunk(fields, source.MaxKeys) {
		values, err := l.getFields(ctx, hash, chunk...)
		if err != nil {
			return nil, err
		}
		texts = append(texts, script.Texts(values)...)
	}
	return texts, nil
}

// getFields returns the values of hash fields, with nil for each missing field.
func (l *Ledger) getFields(ctx context.Context, hash string, fields ...string) ([]any, error) {
	return l.redis.EvalList(ctx, hashFieldsScript, len(fields), []string{hash}, append([]string{hashGet}, fields...)...)
}

// scanHash calls f with all fields of a hash, about source.MaxKeys at a time, until f returns an error. It may pass
// a field twice.
func (l *Ledger) scanHash(ctx context.Context, hash string, f func(fields, values []string) error) error {
	cursor := "0"
	for {
		fields, values, next, err := l.readHashPage(ctx, hash, cursor)
		if err != nil {
			return err
		}
		if err := f(fields, values); err != nil {
			return err
		}
		if next == "0" {
			return nil
		}
		cursor = next
	}
}

// readHashPage returns some fields of a hash with their values, and the next cursor.
func (l *Ledger) readHashPage(ctx context.Context, hash, cursor string) (fields, values []string, next string, err error) {
	const replyLength = 2 // as for HSCAN: the next cursor, then alternating fields and values
	v, err := l.redis.EvalList(ctx, fieldsScript, replyLength, []string{hash}, cursor, strconv.Itoa(source.MaxKeys))
	if err != nil {
		return nil, nil, cursor, err
	}
	next = fmt.Sprint(v[0])
	for pairs := script.Texts(v[1]); len(pairs) >= 2; pairs = pairs[2:] {
		fields = append(fields, pairs[0])
		values = append(values, pairs[1])
	}
	return fields, values, next, nil
}

// encodeRecord returns a record as JSON. Records contain only strings, numbers and valid times, so encoding can't fail.
func encodeRecord(record any) string {
	text, _ := json.Marshal(record)
	return string(text)
}

// decodeRecord is the reverse of encodeRecord. An unreadable record, such as one that was set by hand, counts as none.
func decodeRecord[T any](text string) (record T) {
	_ = json.Unmarshal([]byte(text), &record)
	return record
}
