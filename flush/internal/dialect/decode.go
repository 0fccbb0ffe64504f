package dialect

import (
	"database/sql"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// scanRow returns the values of a row that has the first width columns.
func (p *plan) scanRow(rows *sql.Rows, width int) ([]any, error) {
	row := make([]any, width)
	dest := make([]any, width)
	for i := range row {
		dest[i] = &row[i]
	}
	if err := rows.Scan(dest...); err != nil {
		return nil, err
	}
	for i, v := range row {
		row[i] = p.decodeValue(i, v)
	}
	return row, nil
}

// decodeValue converts what the driver has returned for column i to the mapping's type, or to an Unreadable.
func (p *plan) decodeValue(i int, v any) any {
	t := p.columns[i].Type
	codec := &p.codecs[i]
	raw := v
	if b, ok := v.([]byte); ok && t.Kind != value.Bytes {
		raw = string(b)
	}
	decoded, err := t.FromDB(v)
	if err != nil {
		return Unreadable{Text: value.Show(raw), raw: raw}
	}
	if p.isKeyColumn(i) {
		if wall, ok := decoded.(time.Time); ok && inDSTGap(wall, codec.storedIn) { // it would convert to another row's key
			return Unreadable{Text: value.Show(raw), raw: p.server.encodeArgument(localTime{wall})}
		}
		if !codec.isCanonicalKey(t.Kind, raw, decoded) {
			return Unreadable{Text: value.Show(raw), raw: raw}
		}
	}
	return value.FromWallClock(decoded, codec.storedIn)
}

// isCanonicalKey reports whether a stored key has the format that the flush writes. A key stored as text in any
// other format, such as 07 for 7, would not be found again by its decoded value.
func (c *columnCodec) isCanonicalKey(kind value.Kind, raw, decoded any) bool {
	text, ok := raw.(string)
	if !ok {
		return true
	}
	binaryUUID := kind == value.UUID && len(text) == uuidBytes
	if kind == value.Timestamp || kind == value.Bool || binaryUUID {
		return true // these are never stored in their Redis format
	}
	if c.isHex {
		decoded = c.encodeValue(decoded)
	}
	return text == value.PlainText(decoded)
}
