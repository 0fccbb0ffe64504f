package sqltest

import "syscall"

// endWithParent makes a server end with this process. The kernel watches the thread that starts it. Go's
// threads live as long as the process, except the thread of a goroutine that ends while locked to it.
func endWithParent(attr *syscall.SysProcAttr, sig syscall.Signal) { attr.Pdeathsig = sig }
