// Package child runs a command so that nothing of it outlives the call: in a process group
// of its own, which is told to end, and then killed, when the context ends, or when the
// command has ended and left others behind. On Linux so is what has made another group, as
// timeout does, and the jobs of some shells.
//
//	backup := child.Command{Args: []string{"backup", "--all"}, Stdout: os.Stdout, Grace: 10 * time.Second}
//	code, err := backup.Run(ctx)
//
// With a [Background], what a command leaves behind may finish, as under cron.
//
// Processes that leave the session, as daemons do with setsid, are left alone when the command ends by
// itself. On Linux this process becomes their parent, and reaps them when they have ended: it can be the
// first process of a container. When the command is told to end, those that are still its descendants, as
// under su -c, end with it on Linux.
//
// If this process is killed, the group is killed as well, by a shell that runs beside it. Without a
// shell, Linux kills the command, but not the processes that it has started. Neither can kill processes
// of another user. On Windows the group is a job, which ends with this process.
//
// While SIGSTOP has stopped this process, the group runs on.
package child
