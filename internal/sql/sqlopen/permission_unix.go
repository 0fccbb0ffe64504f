//go:build unix

package sqlopen

import "golang.org/x/sys/unix"

// checkWritePermission returns an error if this process can't write a file or directory. It doesn't open the file,
// because closing it would release the locks that SQLite holds on it in this process.
func checkWritePermission(path string) error {
	// access(2) ignores capabilities, and faccessat ignores ACLs before Linux 5.8.
	if unix.Access(path, unix.W_OK) == nil {
		return nil
	}

	return unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
}
