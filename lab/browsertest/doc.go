// Package browsertest tests the web page of the binary in Chromium. It is in lab so that users' modules do not depend on
// the browser's client.
package browsertest
