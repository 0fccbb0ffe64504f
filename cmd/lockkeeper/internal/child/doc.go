// Package child runs a command and cleans up the processes that it starts.
//
// The command gets its own process group. When the context is canceled, or the command exits and leaves processes
// behind, the group is asked to terminate and then killed. On Linux, this includes descendants in other process
// groups, such as those created by timeout or by a shell's job control.
//
//	backup := child.Command{Args: []string{"backup", "--all"}, Stdout: os.Stdout, Grace: 10 * time.Second}
//	code, err := backup.Run(ctx)
//
// With a [Background], leftover processes can run to completion, as they do under cron.
//
// Processes that leave the session, as daemons do with setsid, keep running if the command exits on its own. On
// Linux, this process adopts and reaps them, so it can be a container's init process. If the command is terminated
// on Linux, so are those that are still its descendants, for example under su -c.
//
// If this process is killed, a helper shell kills the group. Without a shell, Linux kills the command but not its
// descendants. Neither mechanism can kill another user's processes. On Windows, the group is a job object, which is
// terminated when this process exits.
//
// The group keeps running while this process is suspended by SIGSTOP. For Ctrl-Z, see Command.Terminal and
// [Suspender].
package child
