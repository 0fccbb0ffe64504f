// Package browsertest tests the web page in Chromium. It is a package of its own so that make test need not compile
// the browser's client.
package browsertest
