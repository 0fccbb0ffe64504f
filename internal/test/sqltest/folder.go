package sqltest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// janitor is a shell script that reads PIDs until its parent exits or closes the pipe. It then stops the last PID and
// removes the directory. It also removes the shared memory segment that a killed PostgreSQL leaves behind, whose ID is
// in postmaster.pid.
const janitor = `
dir=$1 quit=$2 pid=0
while read -r line; do pid=$line; done
if [ "$pid" != 0 ] && kill -s "$quit" "$pid"; then
	kill -s CONT "$pid"
	n=0
	while kill -0 "$pid" && [ "$n" -lt 100 ]; do sleep 0.1; n=$((n + 1)); done
	kill -s KILL "$pid"
fi
shm=$(sed -n '7s/.* //p' "$dir/data/postmaster.pid")
[ -z "$shm" ] || ipcrm -m "$shm"
rm -rf "$dir" || { sleep 1; rm -rf "$dir"; }
`

// A folder is a server's temporary directory. Its janitor stops the server and removes the directory even if this
// process is killed.
type folder struct {
	path    string
	janitor *exec.Cmd
	stdin   io.WriteCloser
}

// tempDir returns the parent of the server's folder. It prefers a file system in memory, because PostgreSQL creates and
// deletes hundreds of files for each test database.
func (s *Server) tempDir() string {
	const (
		memoryDir = "/dev/shm"
		minFree   = 4 << 30 // for the servers of several packages; containers often have only 64 MiB
	)
	if s.durable || os.Getenv("TMPDIR") != "" {
		return os.TempDir()
	}

	var stat syscall.Statfs_t
	if err := syscall.Statfs(memoryDir, &stat); err != nil {
		return os.TempDir()
	}

	if uint64(stat.Bavail)*uint64(stat.Bsize) < minFree {
		return os.TempDir()
	}

	return memoryDir
}

// newFolder creates a folder in parent. Quit is the signal that stops the server.
func newFolder(parent, quit string) (*folder, error) {
	path, err := os.MkdirTemp(parent, "lockkeeper-sqltest-*")
	if err != nil {
		return nil, fmt.Errorf("sqltest: %w", err)
	}

	f := &folder{path: path, janitor: exec.Command("sh", "-c", janitor, "sh", path, quit)}
	f.janitor.Dir = "/"
	// Use a separate process group, so that the janitor survives Ctrl-C.
	f.janitor.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if f.stdin, err = f.janitor.StdinPipe(); err == nil {
		err = f.janitor.Start()
	}

	if err != nil {
		return nil, errors.Join(fmt.Errorf("sqltest: %w", err), os.RemoveAll(path))
	}

	return f, nil
}

// watch sets the process that the janitor will stop. 0 means none.
func (f *folder) watch(pid int) {
	_, _ = io.WriteString(f.stdin, strconv.Itoa(pid)+"\n") // remove reports a janitor that has died
}

// remove triggers the janitor and waits until the directory is deleted.
func (f *folder) remove() error {
	_ = f.stdin.Close() // the janitor waits for this
	timer := time.AfterFunc(serverTimeout, func() { _ = f.janitor.Process.Kill() })
	defer timer.Stop()

	err := f.janitor.Wait()
	return errors.Join(err, os.RemoveAll(f.path))
}
