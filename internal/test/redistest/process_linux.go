package redistest

import (
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// DieWithParent arranges for the child to be killed when this process exits, even if the child is stopped. It also
// shields the child from Ctrl-C.
func DieWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// reserve keeps a free port for one server, even while that is stopped, until the result is
// closed. Linux lets another socket listen on a bound port if both have SO_REUSEADDR, as
// redis-server's has: see socket(7). reserve sets the option only after it has bound the port, so
// it fails if the port is taken.
func reserve(port int) (io.Closer, error) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	socket := os.NewFile(uintptr(fd), "port "+strconv.Itoa(port))
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}})
	if err == nil {
		err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}

	if err != nil {
		_ = socket.Close() // the first error counts
		return nil, err
	}

	return socket, nil
}
