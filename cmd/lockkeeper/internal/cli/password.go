package cli

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// A PasswordFile supplies a password that may be rotated, as cloud services do every few minutes.
type PasswordFile struct {
	name string

	mu   sync.Mutex
	last string
}

// OpenPasswordFile reads a file for the first time. setting is the flag or variable that names it.
func OpenPasswordFile(setting, name string) (*PasswordFile, error) {
	password, err := textfile.ReadPassword(name)
	switch {
	case errors.Is(err, os.ErrNotExist) && !filepath.IsAbs(name): // name may be the password itself
		return nil, Usagef("%s: %w; specify the path of a file that contains the password", setting, err)
	case err != nil:
		return nil, Usagef("%s %s: %w", setting, name, err)
	case password == "":
		return nil, Usagef("%s %s: the file is empty", setting, name)
	}

	return &PasswordFile{name: name, last: password}, nil
}

// Password rereads the file. It returns the previous password if the file is missing, unreadable or empty. Pipes and
// terminals are never reread, because that could block or consume a child process's input.
func (f *PasswordFile) Password() string {
	f.mu.Lock()
	defer f.mu.Unlock()

	info, err := os.Stat(f.name)
	if err != nil || !info.Mode().IsRegular() {
		return f.last
	}

	password, err := textfile.ReadPassword(f.name)
	if err == nil && password != "" {
		f.last = password
	}

	return f.last
}

// A login holds the credentials for Redis or Sentinel.
type login struct {
	user, password string
	file           *PasswordFile // overrides password if not nil
}

// newLogin returns a login that reads its password from file, or uses password if file is "". flag is for error
// messages.
func newLogin(user, password, flag, file string) (login, error) {
	if file == "" {
		return login{user: user, password: password}, nil
	}

	opened, err := OpenPasswordFile("--"+flag, file)
	return login{user: user, file: opened}, err
}

// credentials returns the user and the password for a new connection.
func (l login) credentials() (user, password string) {
	if l.file == nil {
		return l.user, l.password
	}

	return l.user, l.file.Password()
}
