//go:build !unix

package sqlopen

import "os"

// checkWritePermission returns an error if this process can't write a file. A directory can only be tested by writing to
// it, so it always passes.
func checkWritePermission(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.IsDir() {
		return err
	}

	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}

	return file.Close()
}
