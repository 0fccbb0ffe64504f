//go:build !linux

package redistest

import (
	"io"
	"net"
	"os/exec"
	"strconv"
)

// DieWithParent does nothing: only Linux can do that.
func DieWithParent(*exec.Cmd) {}

// reserve finds out whether a port is free. Only Linux can keep it for a server that is down.
func reserve(port int) (io.Closer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err == nil {
		err = l.Close()
	}

	return l, err
}
