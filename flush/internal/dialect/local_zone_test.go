package dialect

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestZoneIsAlignedToHours(t *testing.T) {
	for name, want := range map[string]bool{
		"America/New_York": true, "Asia/Kolkata": false, "Australia/Lord_Howe": false, "<+05:30>-05:30": false,
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, localZone{name: name}.isAlignedTo(time.Hour), want)
			assert.Equal(t, localZone{name: name}.isAlignedTo(time.Minute), true)
		})
	}
}

func TestQuestionForStoredInNamesTheZone(t *testing.T) {
	for name, tt := range map[string]struct {
		zone          localZone
		want, example string
	}{
		"named":  {zone: localZone{name: "Europe/Berlin"}, want: "is Europe/Berlin,", example: "Europe/Berlin"},
		"system": {zone: localZone{name: "SYSTEM", system: "NST", offset: -210 * time.Minute}, want: "is NST (-03:30),", example: "Asia/Shanghai"},
	} {
		t.Run(name, func(t *testing.T) {
			err := askForStoredIn("the column", tt.zone)

			assert.ErrorContains(t, err, tt.want)
			assert.ErrorContains(t, err, "stored_in: "+tt.example)
		})
	}
}
