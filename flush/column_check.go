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

// check validates the settings of a column that don't depend on the rest of its mapping.
func (c *Column) check(errs *problems) {
	errs.add(dialect.CheckName("column", c.Name))

	columnType, err := value.Parse(string(c.Type))
	if err != nil {
		errs.addf(c.at("type"), "%w", err)
		return
	}
	kind := columnType.Kind

	c.checkConversion(errs, kind)
	c.checkMerge(errs, kind)
	c.checkZones(errs, columnType)
	if c.KeepSerialized && kind != value.Text && kind != value.JSON {
		errs.addf(c.at("serialized"), "serialized applies only to a text column or a whole hash")
	}
	errs.add(checkChoice(c.at("absent"), "absent", c.Absent, AbsentNull, AbsentKeep))
	c.checkConstantOrDefault(errs, columnType)
}

// checkConversion checks Round, Replace and Empty, which the config file calls scale, invalid and empty.
func (c *Column) checkConversion(errs *problems, kind value.Kind) {
	if c.Round && kind != value.Decimal {
		errs.addf(c.at("scale"), "only a decimal can be rounded")
	}
	if c.Replace && kind != value.Text {
		errs.addf(c.at("invalid"), "invalid bytes can be replaced only in a text column")
	}
	if !isUnsetOrOneOf(c.Empty, EmptyValue, EmptyNull, EmptyPark) {
		errs.addf(c.at("empty"), "unknown policy %q for empty strings: use value, null or park", c.Empty)
	}
}

// mergedTypes describes the accepted types of each merge rule that restricts them.
var mergedTypes = map[Merge]string{Add: "a number", Max: "a number, a timestamp or a date"}

func (c *Column) checkMerge(errs *problems, kind value.Kind) {
	if err := checkChoice(c.at("merge"), "merge", c.Merge, Add, Max, First); err != nil {
		errs.add(err)
		return
	}
	if !value.Merge(c.Merge).Accepts(kind) {
		errs.addf(c.at("merge"), "merge: %s needs %s, not a %s", c.Merge, mergedTypes[c.Merge], c.Type)
	}
}

// checkZones checks that Zone and StoredIn name known time zones, and have an effect on the column.
func (c *Column) checkZones(errs *problems, columnType value.Type) {
	const noEffect = "%s has no effect on the type %s: remove it, or use the type timestamp"

	// For a date that is filled with Now, either setting determines which day it is.
	isCurrentDate := columnType.Kind == value.Date && c.usesClock()

	// Zone says how to parse a timestamp that is written as text. A Unix time is the same in every zone.
	isTextTimestamp := columnType == value.Type{Kind: value.Timestamp}
	if c.Zone != "" && !isTextTimestamp && !isCurrentDate {
		errs.addf(c.at("zone", "timezone"), noEffect, "zone", c.Type)
	} else if _, err := value.LoadZone(c.Zone); err != nil {
		errs.addf(c.at("zone", "timezone"), "%w", err)
	}

	if c.StoredIn != "" && columnType.Kind != value.Timestamp && !isCurrentDate {
		errs.addf(c.at("stored_in"), noEffect, "stored_in", c.Type)
	} else if _, err := value.LoadZone(c.StoredIn); err != nil {
		errs.addf(c.at("stored_in"), "%w", err)
	}
}

func (c *Column) checkConstantOrDefault(errs *problems, columnType value.Type) {
	switch {
	case c.Constant != nil:
		errs.add(c.checkFixedText(columnType, "constant", *c.Constant))
		if c.Field != "" || c.Default != nil {
			errs.addf(c.at("constant"), "constant can't be combined with field or default: remove them")
		}
	case c.Default != nil:
		errs.add(c.checkFixedText(columnType, "default", *c.Default))
	}
}

// checkFixedText checks that text, the column's constant or default, is a value of the column's type.
func (c *Column) checkFixedText(columnType value.Type, settingName, text string) error {
	if c.usesClock() {
		return nil // text is Now, which stands for the current time in a timestamp or date column
	}

	at := c.at(settingName)
	if text == Now && columnType.Kind.IsNumber() {
		return at.Errorf("%s %q is not supported for type %s, only for timestamp and date columns: "+
			"to store a Unix time, compute it in a mapping with sql", settingName, Now, c.Type)
	}
	if text == Now {
		return at.Errorf("%s %q is the current time only for the types timestamp and date, not %s: "+
			"use one of them, even for a text column", settingName, Now, c.Type)
	}
	if _, err := columnType.Convert(text, value.Rules{Round: c.Round, Replace: c.Replace}); err != nil {
		return at.Errorf("%s %w", settingName, err)
	}
	return nil
}

// checkAsKey checks a key column whose values must correspond one to one with their text in Redis. For
// example, a float64 column would give the Redis keys price:1 and price:1.0 the same row.
func (c *Column) checkAsKey(errs *problems) {
	if c.Type.lacksCanonicalForm() {
		errs.add(c.keyError("type",
			string(c.Type)+" has no canonical form: use text, bytes, int64, uint64, date or uuid"))
	}

	hasFixedValue := c.Default != nil || c.Constant != nil
	hasEmptyPolicy := c.Empty != "" && c.Empty != EmptyValue
	altersValue := c.Nulls != nil || c.Round || c.Replace
	if hasFixedValue || hasEmptyPolicy || altersValue {
		errs.add(c.keyError("default",
			"defaults, constants, null handling, rounding and byte replacement are not allowed here: remove them"))
	}
}

// lacksCanonicalForm reports whether different strings can represent the same value of type t.
func (t Type) lacksCanonicalForm() bool {
	parsed, err := value.Parse(string(t))
	if err != nil {
		return false // Column.check reports it
	}
	return !parsed.Kind.CanBeKey()
}

// keyError returns the error for a setting that isn't allowed in a key column.
func (c *Column) keyError(settingName, reason string) error {
	return c.at(settingName).Wrap(fmt.Errorf("key column %q: %s", c.Name, reason))
}

// at locates one of the column's settings, for error messages. names are its aliases in the config file.
func (c *Column) at(names ...string) setting.Place { return setting.OfColumn(c.Name, names...) }

// checkChoice refuses a setting that is neither empty nor one of its choices.
func checkChoice[T ~string](at setting.Place, name string, chosen T, choices ...T) error {
	if isUnsetOrOneOf(chosen, choices...) {
		return nil
	}

	known := lists.Map(choices, func(choice T) string { return string(choice) })
	return at.Errorf("%s: %q is unknown: use %s", name, chosen, strings.Join(known, " or "))
}

func isUnsetOrOneOf[T ~string](chosen T, choices ...T) bool {
	return chosen == "" || slices.Contains(choices, chosen)
}
