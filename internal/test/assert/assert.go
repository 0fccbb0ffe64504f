package assert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Equal checks that got == want.
func Equal[T comparable](t testing.TB, got, want T, notes ...any) {
	if got != want {
		t.Helper()
		t.Error(message(notes, "got %s, want %s", show(got), show(want)))
	}
}

// NotEqual checks that got != unwanted.
func NotEqual[T comparable](t testing.TB, got, unwanted T, notes ...any) {
	if got == unwanted {
		t.Helper()
		t.Error(message(notes, "got %s, want any other value", show(got)))
	}
}

// SliceEqual checks that two slices have the same elements in the same order.
func SliceEqual[S ~[]E, E comparable](t testing.TB, got, want S, notes ...any) {
	if !slices.Equal(got, want) {
		t.Helper()
		t.Error(message(notes, "got %s, want %s", show(got), show(want)))
	}
}

// Len checks the length of a slice.
func Len[S ~[]E, E any](t testing.TB, got S, want int, notes ...any) {
	if len(got) != want {
		t.Helper()
		t.Error(message(notes, "got %d elements, want %d: %s", len(got), want, show(got)))
	}
}

// Less checks that got < limit.
func Less[T cmp.Ordered](t testing.TB, got, limit T, notes ...any) {
	if got >= limit {
		t.Helper()
		t.Error(message(notes, "got %v, want less than %v", got, limit))
	}
}

// LessOrEqual checks that got <= limit.
func LessOrEqual[T cmp.Ordered](t testing.TB, got, limit T, notes ...any) {
	if got > limit {
		t.Helper()
		t.Error(message(notes, "got %v, want at most %v", got, limit))
	}
}

// Greater checks that got > limit.
func Greater[T cmp.Ordered](t testing.TB, got, limit T, notes ...any) {
	if got <= limit {
		t.Helper()
		t.Error(message(notes, "got %v, want more than %v", got, limit))
	}
}

// GreaterOrEqual checks that got >= limit.
func GreaterOrEqual[T cmp.Ordered](t testing.TB, got, limit T, notes ...any) {
	if got < limit {
		t.Helper()
		t.Error(message(notes, "got %v, want at least %v", got, limit))
	}
}

// True checks that got is true.
func True(t testing.TB, got bool, notes ...any) {
	if !got {
		t.Helper()
		t.Error(message(notes, "got false, want true"))
	}
}

// False checks that got is false.
func False(t testing.TB, got bool, notes ...any) {
	if got {
		t.Helper()
		t.Error(message(notes, "got true, want false"))
	}
}

// Contains checks that got contains part.
func Contains(t testing.TB, got, part string, notes ...any) {
	if !strings.Contains(got, part) {
		t.Helper()
		t.Error(message(notes, "got %s, want it to contain %q", show(got), part))
	}
}

// NotContains checks that got doesn't contain part.
func NotContains(t testing.TB, got, part string, notes ...any) {
	if strings.Contains(got, part) {
		t.Helper()
		t.Error(message(notes, "got %s, want it not to contain %q", show(got), part))
	}
}

// NoError checks that err is nil.
func NoError(t testing.TB, err error, notes ...any) {
	if err != nil {
		t.Helper()
		t.Error(message(notes, "unexpected error: %v", err))
	}
}

// Error checks that err is not nil.
func Error(t testing.TB, err error, notes ...any) {
	if err == nil {
		t.Helper()
		t.Error(message(notes, "got no error, want one"))
	}
}

// ErrorIs checks that err matches target.
func ErrorIs(t testing.TB, err, target error, notes ...any) {
	if !errors.Is(err, target) {
		t.Helper()
		t.Error(message(notes, "got error %s, want one that matches %s", show(err), show(target)))
	}
}

// NotErrorIs checks that err doesn't match target.
func NotErrorIs(t testing.TB, err, target error, notes ...any) {
	if errors.Is(err, target) {
		t.Helper()
		t.Error(message(notes, "got error %s, want it not to match %s", show(err), show(target)))
	}
}

// ErrorContains checks that err is not nil and its message contains part.
func ErrorContains(t testing.TB, err error, part string, notes ...any) {
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Helper()
		t.Error(message(notes, "got error %s, want one that contains %q", show(err), part))
	}
}

func message(notes []any, format string, args ...any) string {
	lines := []string{fmt.Sprintf(format, args...)}
	for _, note := range notes {
		lines = append(lines, fmt.Sprintf("%+v", note))
	}

	return strings.Join(lines, "\n")
}

// show formats a value. It quotes text, so that whitespace is visible, unless the text has several lines.
func show(value any) string {
	if text, ok := value.(string); ok && strings.Count(text, "\n") > 1 {
		return "`\n" + text + "`"
	}

	switch value.(type) {
	case string, []string, error:
		return fmt.Sprintf("%q", value)
	default:
		return fmt.Sprintf("%+v", value)
	}
}
