package dialect

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A database alters some values without reporting an error: a column with two decimal places stores 1.005 as
// 1.01, for example. plan.checkValues uses the checks in this file to reject such values before they are sent.

// valueChecks each return why a column would change a value without an error, or "".
var valueChecks = []func(codec *columnCodec, column string, v any) string{
	(*columnCodec).checkLength,
	(*columnCodec).checkInterpretation,
	(*columnCodec).checkTime,
	(*columnCodec).checkDigits,
}

// hasLimits reports whether any of the valueChecks applies to the column.
func (c *columnCodec) hasLimits() bool {
	return c.limitsLength() || c.resolution != 0 || c.rounding.applies() || c.checkFormat != nil
}

func (c *columnCodec) limitsLength() bool { return c.maxChars > 0 || c.minBytes > 0 || c.trimsSpaces }

// checkLength detects strings that would lose trailing spaces, and keys that would be padded. Such a key would
// collide with another one, or be read back as another one.
func (c *columnCodec) checkLength(column string, v any) string {
	if !c.limitsLength() {
		return ""
	}
	text := value.PlainText(v)
	if strings.HasSuffix(text, " ") && c.dropsTrailingSpaces(text) {
		return fmt.Sprintf("%s has trailing spaces, which column %q would remove", value.Show(v), column)
	}
	if key, isBytes := v.([]byte); isBytes && len(key) < c.minBytes {
		return fmt.Sprintf("%s is shorter than %d bytes, so column %q would pad it",
			value.Show(key), c.minBytes, column)
	}
	return ""
}

func (c *columnCodec) dropsTrailingSpaces(text string) bool {
	return c.trimsSpaces || (c.maxChars > 0 && utf8.RuneCountInString(text) > c.maxChars)
}

// checkInterpretation runs the database's own check for values that the column would misinterpret.
func (c *columnCodec) checkInterpretation(column string, v any) string {
	if c.checkFormat == nil {
		return ""
	}
	return c.checkFormat(column, v)
}

// checkTime finds times that their key column would round. Their rows would not be found again.
func (c *columnCodec) checkTime(column string, v any) string {
	if c.resolution == 0 {
		return ""
	}
	at, isTime := value.ToWallClock(v, c.storedIn).(time.Time)
	if isTime && !at.Truncate(c.resolution).Equal(at) {
		return fmt.Sprintf("the key column %q would round %s", column, value.Show(at))
	}
	return ""
}

// checkDigits detects numbers that the column would round.
func (c *columnCodec) checkDigits(column string, v any) string {
	if number := c.rounding.findRounded(v); number != "" {
		return fmt.Sprintf("the column %q would round %s", column, value.Show(number))
	}
	return ""
}
