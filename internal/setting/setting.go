package setting

import (
	"errors"
	"fmt"
)

// A Place identifies a setting of a mapping or of one of its columns. The zero value refers to the whole mapping.
type Place struct {
	Column    string   // "" for a setting of the mapping itself
	Names     []string // candidate config keys; the first one present in the file is used
	Statement int      // 1-based index into the sql setting; 0 for other settings
	IsMissing bool     // the error is about the setting's absence
}

// Named returns the place of a mapping's setting.
func Named(names ...string) Place { return Place{Names: names} }

// Missing returns the place of a required setting that a mapping omits.
func Missing(name string) Place { return Place{Names: []string{name}, IsMissing: true} }

// OfColumn returns the place of a column's setting, or of the column itself if names is empty.
func OfColumn(column string, names ...string) Place { return Place{Column: column, Names: names} }

// An Error annotates an error with a Place, without changing its message.
type Error struct {
	Place
	Err error
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

// Wrap annotates err with p. Joined errors are annotated individually. It returns nil if err is nil.
func (p Place) Wrap(err error) error {
	if err == nil {
		return nil
	}

	joined, isJoined := err.(interface{ Unwrap() []error })
	if !isJoined {
		return &Error{p, err}
	}

	var errs []error
	for _, one := range joined.Unwrap() {
		errs = append(errs, p.Wrap(one))
	}

	return errors.Join(errs...)
}

// Errorf formats an error and annotates it with p. If p has a column, its name prefixes the message.
func (p Place) Errorf(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if p.Column != "" {
		err = fmt.Errorf("column %q: %w", p.Column, err)
	}

	return &Error{p, err}
}

// PlaceOf returns the place of an error, or the zero Place.
func PlaceOf(err error) Place {
	if placed, ok := errors.AsType[*Error](err); ok {
		return placed.Place
	}

	return Place{}
}
