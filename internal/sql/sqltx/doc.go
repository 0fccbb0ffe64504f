// Package sqltx runs SQL transactions. It lets the flush choose how sqlfence begins the transactions of a job's claim,
// without changing those of sqlfence's other users.
package sqltx
