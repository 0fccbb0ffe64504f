package setting

import (
	"errors"
	"fmt"
)

// A Place is a setting of a mapping, or of one of its columns. The zero Place is the mapping as a whole.
type Place struct {
	Column    string   // "" for a setting of the mapping itself
	Names     []string // of the setting in a file; the first one that the file has counts
	Statement int      // of sql, from 1; 0 for other settings
	IsMissing bool     // the error says that the setting is not there
}

// Named returns the place of a mapping's setting.
func Named(names ...string) Place { return Place{Names: names} }

// Missing returns the place of a setting that a mapping needs and does not have.
func Missing(name string) Place { return Place{Names: []string{name}, IsMissing: true} }

// OfColumn returns the place of a column's setting, or without names that of the column.
func OfColumn(column string, names ...string) Place { return Place{Column: column, Names: names} }

// An Error is an error with its place. The place does not change its text.
type Error struct {
	Place
	Err error
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the error without its place.
func (e *Error) Unwrap() error { return e.Err }

// Wrap gives the place to an error, or to each of several joined ones. It returns nil for nil.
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

// Errorf returns a new error at the place. The text of an error about a column begins with the column.
func (p Place) Errorf(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if p.Column != "" {
		err = fmt.Errorf("column %q: %w", p.Column, err)
	}

	return &Error{p, err}
}

// PlaceOf returns the place of an error, or the zero Place.
func PlaceOf(err error) Place {
	var placed *Error
	if errors.As(err, &placed) {
		return placed.Place
	}

	return Place{}
}
