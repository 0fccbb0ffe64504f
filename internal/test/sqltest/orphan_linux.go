package sqltest

import "syscall"

// killWithParent makes the kernel signal the child when this process exits. Strictly, the kernel watches the thread
// that started the child, but Go only terminates a thread if a goroutine exits while locked to it.
func killWithParent(attr *syscall.SysProcAttr, sig syscall.Signal) { attr.Pdeathsig = sig }
