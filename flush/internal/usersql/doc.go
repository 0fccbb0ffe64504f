// Package usersql reads the statements that a user writes under sql. It finds their parameters, and rejects
// those that could leave the worker's transaction. Each database supplies its [Syntax]. The package does no I/O.
package usersql
