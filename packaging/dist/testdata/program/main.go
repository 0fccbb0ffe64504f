// Command program is a stand-in for lockkeeper that builds in a second, for the tests of dist.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

var stamp string

func main() {
	if len(os.Args) != 3 {
		fmt.Println(stamp)
		return
	}
	if os.Args[1] == "completion" {
		fmt.Println("completes in", os.Args[2])
		return
	}
	if err := os.Mkdir(os.Args[2], 0o755); err != nil {
		panic(err)
	}
	if err := os.WriteFile(filepath.Join(os.Args[2], "lockkeeper.1"), []byte(".TH\n"), 0o644); err != nil {
		panic(err)
	}
}
