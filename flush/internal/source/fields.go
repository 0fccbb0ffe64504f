package source

import (
	"cmp"
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var fieldsScript = loadScript("fields")

// A FieldPage holds about MaxKeys fields of one of the job's own hashes.
type FieldPage struct {
	Fields, Values []string
	Next           string // the cursor of the next page; "" after the last one
	Restarted      bool   // as in ItemPage
}

// The layout of the reply of fields.lua.
const (
	fieldsCursor = iota
	fieldsRestarted
	fieldsPairs
	fieldsReplyLength
)

// ReadFieldPage reads one page of a hash. The cursor of the first page is "".
func (r *Redis) ReadFieldPage(ctx context.Context, hash, cursor string) (FieldPage, error) {
	pageSize := strconv.Itoa(MaxKeys)
	reply, err := r.EvalList(ctx, fieldsScript, fieldsReplyLength, []string{hash}, cmp.Or(cursor, "0"), pageSize)
	if err != nil {
		return FieldPage{}, err
	}

	page := FieldPage{Restarted: script.Number(reply[fieldsRestarted]) == 1}
	if reply[fieldsCursor] != "0" {
		page.Next, _ = reply[fieldsCursor].(string)
	}
	pairs := script.Texts(reply[fieldsPairs])
	for i := 0; i+1 < len(pairs); i += 2 {
		page.Fields = append(page.Fields, pairs[i])
		page.Values = append(page.Values, pairs[i+1])
	}
	return page, nil
}
