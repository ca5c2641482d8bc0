// On Linux, keeps servers from outliving the tests.

package harness

import "syscall"

// dieWithParent makes the kernel kill the server if the tests exit without cleaning up.
func dieWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
