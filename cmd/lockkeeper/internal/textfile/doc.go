// Package textfile reads user-supplied text files. It normalizes the differences between editors, shells and operating
// systems: byte order marks, UTF-16 and line endings.
package textfile
