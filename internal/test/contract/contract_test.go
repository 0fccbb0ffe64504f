package contract

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestListCanOnlyGrow(t *testing.T) {
	const promised = "b\nc\n"
	for name, tt := range map[string]struct {
		current           []string
		update            bool
		wantErr, wantFile string
	}{
		"unchanged":            {current: []string{"c", "b"}, wantFile: promised},
		"added":                {current: []string{"a", "b", "c"}, wantErr: "-update", wantFile: promised},
		"added with -update":   {current: []string{"a", "b", "c"}, update: true, wantFile: promised + "a\n"},
		"removed":              {current: []string{"b"}, wantErr: "contract is broken", wantFile: promised},
		"renamed with -update": {current: []string{"b", "d"}, update: true, wantErr: "contract is broken", wantFile: promised},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "contract.txt")
			require.NoError(t, os.WriteFile(path, []byte(promised), 0o600))

			err := compare(path, tt.current, tt.update)

			if tt.wantErr == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, tt.wantErr)
			}
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.Equal(t, string(file), tt.wantFile)
		})
	}
}
