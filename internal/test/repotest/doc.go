// Package repotest has the tests of the repository's rules: which package may import which, how long files and
// functions may be, and that the documents name things that exist and have no dead links. It has no code besides
// its tests.
package repotest
