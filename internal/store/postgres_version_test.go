package store

import "testing"

func TestCheckPostgresVersion(t *testing.T) {
	for version, isSupported := range map[string]bool{
		"9.6.24": false, "11.22 (Debian 11.22-1)": false, "12.0": true, "18beta1": true, "": true,
	} {
		if err := checkPostgresVersion(version); (err == nil) != isSupported {
			t.Errorf("%q: %v", version, err)
		}
	}
}
