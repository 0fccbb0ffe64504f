package schedule

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// hashOf and hasSettingsOf list the fields of Job by hand. A new field must be added to one of them, or to the
// exceptions here.
func TestEditingAnyJobSettingIsDetected(t *testing.T) {
	ignoredByReload := []string{"Run", "Able", "Ended", "Source"}
	mayDifferBetweenHosts := append([]string{"FormerName", "ReserveFormerName", "DiscardOutput"}, ignoredByReload...)
	original := Job{
		Name:      "report",
		When:      Every(time.Minute),
		Retries:   1, // RetryPause has no effect without it
		Semaphore: Semaphore{Name: "database", Slots: 1},
	}

	for name, index := range leafFields(reflect.TypeFor[Job]()) {
		t.Run(name, func(t *testing.T) {
			edited := original
			changeValue(t, reflect.ValueOf(&edited).Elem().FieldByIndex(index))

			isReloadIgnored := original.hasSettingsOf(edited)
			isHashUnchanged := hashOf([]Job{original}) == hashOf([]Job{edited})

			assert.Equal(t, isReloadIgnored, slices.Contains(ignoredByReload, name), "hasSettingsOf ignores the field")
			assert.Equal(t, isHashUnchanged, slices.Contains(mayDifferBetweenHosts, name), "hashOf ignores the field")
		})
	}
}

// leafFields returns the index paths of a struct's fields by name, and replaces a nested struct with its own fields.
func leafFields(structType reflect.Type) map[string][]int {
	leaves := make(map[string][]int)
	for _, field := range reflect.VisibleFields(structType) {
		if field.Type.Kind() != reflect.Struct {
			leaves[field.Name] = field.Index
			continue
		}

		for name, index := range leafFields(field.Type) {
			leaves[field.Name+"."+name] = slices.Concat(field.Index, index)
		}
	}

	return leaves
}

// changeValue gives a field of Job a different value.
func changeValue(t *testing.T, field reflect.Value) {
	t.Helper()
	switch {
	case field.Type() == reflect.TypeFor[When]():
		field.Set(reflect.ValueOf(Every(time.Hour)))
	case field.Kind() == reflect.String:
		field.SetString(field.String() + "-edited")
	case field.Kind() == reflect.Bool:
		field.SetBool(!field.Bool())
	case field.CanInt():
		field.SetInt(field.Int() + 1)
	case field.Kind() == reflect.Func:
		field.Set(reflect.MakeFunc(field.Type(), nil)) // it is never called
	default:
		t.Fatalf("changeValue needs a case for type %s", field.Type())
	}
}
