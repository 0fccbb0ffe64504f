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

// decodeValue converts what the driver has returned for column i to the mapping's type. If that is impossible,
// it returns an Unreadable, which keeps the stored value so that a later statement can still find the row.
func (p *plan) decodeValue(i int, scanned any) any {
	mappedType := p.columns[i].Type
	codec := &p.codecs[i]

	// Some drivers return text as bytes.
	raw := scanned
	if b, isBytes := scanned.([]byte); isBytes && mappedType.Kind != value.Bytes {
		raw = string(b)
	}

	decoded, err := mappedType.FromDB(scanned)
	if err != nil {
		return Unreadable{Text: value.Show(raw), raw: raw}
	}
	if !p.isKeyColumn(i) {
		return value.FromWallClock(decoded, codec.storedIn)
	}

	// A decoded key must lead back to its own row. A time that the clocks skip, such as 02:30 when they jump
	// from 02:00 to 03:00, would become the key of another row.
	if wall, isTime := decoded.(time.Time); isTime && inDSTGap(wall, codec.storedIn) {
		return Unreadable{Text: value.Show(raw), raw: p.server.encodeArgument(localTime{at: wall})}
	}
	if !codec.isCanonicalKey(mappedType.Kind, raw, decoded) {
		return Unreadable{Text: value.Show(raw), raw: raw}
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

	// These types are never stored in their Redis format, so comparing the texts would prove nothing.
	binaryUUID := kind == value.UUID && len(text) == uuidBytes
	if kind == value.Timestamp || kind == value.Bool || binaryUUID {
		return true
	}

	if c.isHex {
		decoded = c.encodeValue(decoded)
	}
	return text == value.PlainText(decoded)
}
