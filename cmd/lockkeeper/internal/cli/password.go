package cli

import (
	"os"
	"sync"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// A PasswordFile has a password that may change, as those of cloud services do every few minutes.
type PasswordFile struct {
	name string

	mu   sync.Mutex
	last string
}

// OpenPasswordFile reads a file for the first time. setting is the flag or variable that names it.
func OpenPasswordFile(setting, name string) (*PasswordFile, error) {
	password, err := textfile.ReadPassword(name)
	switch {
	case err != nil:
		return nil, Usagef("%s %s: %w", setting, name, err)
	case password == "":
		return nil, Usagef("%s %s: the file is empty", setting, name)
	}

	return &PasswordFile{name: name, last: password}, nil
}

// Password reads the file again. The last password stands while the file is missing, unreadable or empty. It also
// stands for a pipe or a terminal, where a second read could block, or take the input of a command.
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

// A login is a user of Redis or of the Sentinels.
type login struct {
	user, password string
	file           *PasswordFile // replaces the password; nil is none
}

// newLogin returns a login with the password of the file that a flag names, or else with the given one.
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
