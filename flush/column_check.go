package flush

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// check returns the errors of the column that do not depend on other columns. Checks that pass leave nil elements.
func (c *Column) check() []error {
	nameErr := dialect.CheckName("column", c.Name)
	t, err := value.Parse(string(c.Type))
	if err != nil {
		return []error{nameErr, c.at("type").Errorf("%w", err)}
	}
	isTextTimestamp := t == value.Type{Kind: value.Timestamp} // not a Unix time, on which a zone has no effect
	isKnownEmpty := slices.Contains([]Empty{"", EmptyValue, EmptyNull, EmptyPark}, c.Empty)
	errs := []error{
		nameErr,
		c.at("scale").RefuseIf(c.Round && t.Kind != value.Decimal, "only a decimal can be rounded"),
		c.at("invalid").RefuseIf(c.Replace && t.Kind != value.Text, "invalid bytes can be replaced only in a text column"),
		c.at("empty").RefuseIf(!isKnownEmpty, "unknown policy %q for empty strings: use value, null or park", c.Empty),
		c.checkMerge(t),
		c.checkZone(c.Zone, isTextTimestamp, "zone", "timezone"),
		c.checkZone(c.StoredIn, t.Kind == value.Timestamp, "stored_in"),
		c.at("serialized").RefuseIf(c.KeepSerialized && t.Kind != value.Text && t.Kind != value.JSON,
			"serialized applies only to a text column or a whole hash"),
		checkChoice(c.at("absent"), "absent", c.Absent, AbsentNull, AbsentKeep),
	}
	if c.Constant != nil {
		return append(errs, c.checkFixedText(t, "constant", c.Constant),
			c.at("constant").RefuseIf(c.Field != "" || c.Default != nil,
				"constant can't be combined with field or default: remove them"))
	}
	return append(errs, c.checkFixedText(t, "default", c.Default))
}

// mergedTypes describes the accepted types of each merge rule that restricts them.
var mergedTypes = map[Merge]string{Add: "a number", Max: "a number, a timestamp or a date"}

func (c *Column) checkMerge(t value.Type) error {
	if err := checkChoice(c.at("merge"), "merge", c.Merge, Add, Max, First); err != nil {
		return err
	}
	return c.at("merge").RefuseIf(!value.Merge(c.Merge).Accepts(t.Kind),
		"merge: %s needs %s, not a %s", c.Merge, mergedTypes[c.Merge], c.Type)
}

// checkZone checks a time zone setting, which the config file calls by one of names. suitsType says whether the setting
// applies to the column's type. A zone always applies to a date that is filled with Now.
func (c *Column) checkZone(zone string, suitsType bool, names ...string) error {
	at := c.at(names...)
	isCurrentDate := c.tableType().Kind == value.Date && c.usesClock()
	if zone != "" && !suitsType && !isCurrentDate {
		return at.Errorf("%s has no effect on the type %s: remove it, or use the type timestamp", names[0], c.Type)
	}
	_, err := value.LoadZone(zone)
	return at.RefuseIf(err != nil, "%w", err)
}

// checkFixedText checks the constant or the default, which may be nil.
func (c *Column) checkFixedText(t value.Type, name string, text *string) error {
	if text == nil || c.usesClock() {
		return nil
	}
	_, err := t.Convert(*text, value.Rules{Round: c.Round, Replace: c.Replace})
	if err == nil {
		return nil
	}
	if *text == Now {
		return c.at(name).Errorf("%s %q is not supported for type %s, only for timestamp and date columns: to store a Unix time, compute it in a mapping with sql", name, Now, c.Type)
	}
	return c.at(name).Errorf("%s %w", name, err)
}

// checkAsKey checks a key column whose values must correspond one to one with their text in Redis. See
// Mapping.hasExactKey.
func (c *Column) checkAsKey() (errs []error) {
	if c.Type.lacksCanonicalForm() {
		errs = append(errs, c.refuseAsKey("type", string(c.Type)+" has no canonical form: use text, bytes, int64, uint64, date or uuid"))
	}
	hasFixedValue := c.Default != nil || c.Constant != nil
	hasEmptyPolicy := c.Empty != "" && c.Empty != EmptyValue
	altersValue := c.Nulls != nil || c.Round || c.Replace
	if hasFixedValue || hasEmptyPolicy || altersValue {
		errs = append(errs, c.refuseAsKey("default", "defaults, constants, null handling, rounding and byte replacement are not allowed here: remove them"))
	}
	return errs
}

// lacksCanonicalForm reports whether different strings can represent the same value of type t.
func (t Type) lacksCanonicalForm() bool {
	parsed, err := value.Parse(string(t))
	if err != nil {
		return false // Column.check reports it
	}
	return !parsed.Kind.CanBeKey()
}

func (c *Column) refuseAsKey(name, reason string) error {
	return c.at(name).Wrap(fmt.Errorf("key column %q: %s", c.Name, reason))
}

// at locates one of the column's settings, for error messages.
func (c *Column) at(names ...string) setting.Place { return setting.OfColumn(c.Name, names...) }

// checkChoice refuses a setting that is neither empty nor one of its choices.
func checkChoice[T ~string](at setting.Place, name string, chosen T, choices ...T) error {
	known := strings.Join(lists.Map(choices, func(choice T) string { return string(choice) }), " or ")
	return at.RefuseIf(chosen != "" && !slices.Contains(choices, chosen), "%s: %q is unknown: use %s", name, chosen, known)
}
