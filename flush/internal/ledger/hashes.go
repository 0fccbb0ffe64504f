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

// Most of the ledger's records are fields of Redis hashes. These helpers read and encode them.

var (
	fieldsScript     = loadScript("fields") // runs HSCAN
	hashFieldsScript = loadScript("pick")   // gets, sets or deletes the given fields
)

// The operations that hashFieldsScript performs on a hash.
const (
	hashGet               = "get"
	hashSet               = "set"
	hashDeleteIfUnchanged = "drop" // takes fields and values, and deletes each field that still has that value
)

// getTexts returns the values of hash fields, with "" for each missing field. It uses as many requests as
// necessary.
func (l *Ledger) getTexts(ctx context.Context, hash string, fields []string) ([]string, error) {
	var texts []string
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
	args := append([]string{hashGet}, fields...)
	replyLength := len(fields)
	return l.redis.EvalList(ctx, hashFieldsScript, replyLength, []string{hash}, args...)
}

// scanHash calls visit with all fields of a hash, about source.MaxKeys at a time, until visit returns an
// error. It may pass a field twice.
func (l *Ledger) scanHash(ctx context.Context, hash string, visit func(fields, values []string) error) error {
	// HSCAN starts at cursor 0, and returns that cursor again with the last page.
	cursor := "0"
	for {
		fields, values, next, err := l.readHashPage(ctx, hash, cursor)
		if err != nil {
			return err
		}
		if err := visit(fields, values); err != nil {
			return err
		}
		if next == "0" {
			return nil
		}
		cursor = next
	}
}

// readHashPage returns some fields of a hash with their values, and the next cursor.
func (l *Ledger) readHashPage(
	ctx context.Context, hash, cursor string,
) (fields, values []string, next string, err error) {
	// The reply is that of HSCAN: the next cursor, then a list of alternating fields and values.
	const replyLength = 2
	pageSize := strconv.Itoa(source.MaxKeys)
	reply, err := l.redis.EvalList(ctx, fieldsScript, replyLength, []string{hash}, cursor, pageSize)
	if err != nil {
		return nil, nil, cursor, err
	}

	next = fmt.Sprint(reply[0])
	pairs := script.Texts(reply[1])
	for i := 0; i+1 < len(pairs); i += 2 {
		fields = append(fields, pairs[i])
		values = append(values, pairs[i+1])
	}
	return fields, values, next, nil
}

// encodeRecord returns a record as JSON. Records contain only strings, numbers and valid times, so encoding
// can't fail.
func encodeRecord(record any) string {
	text, _ := json.Marshal(record)
	return string(text)
}

// decodeRecord is the reverse of encodeRecord. An unreadable record, such as one that was set by hand, counts
// as none.
func decodeRecord[T any](text string) (record T) {
	_ = json.Unmarshal([]byte(text), &record)
	return record
}
