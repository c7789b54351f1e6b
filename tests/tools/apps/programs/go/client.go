// client HOSTS PATH lines|defaults: a library's user, as tests/tools/apps/libraries.py describes it.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

func connect(hosts []string, defaults bool) (*zk.Conn, <-chan zk.Event, error) {
	if defaults {
		return zk.Connect(hosts, 30*time.Second)
	}
	return zk.Connect(hosts, 30*time.Second, zk.WithHostProvider(&byName{}), zk.WithDialer(impatient))
}

func main() {
	hosts, path := strings.Split(os.Args[1], ","), os.Args[2]
	client, _, err := connect(hosts, os.Args[3] == "defaults")
	if err != nil {
		log.Fatal(err)
	}
	var cached []byte
	var watch <-chan zk.Event
	work := func() (number string, err error) {
		if watch == nil || len(watch) > 0 {
			if cached, _, watch, err = client.GetW(path); err != nil {
				return "", err
			}
		}
		return client.Create(path+"/n", nil, zk.FlagSequence, zk.WorldACL(zk.PermAll))
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if number, err := work(); err != nil {
			fmt.Println("failed", err)
		} else {
			fmt.Println("ok", number, string(cached), client.SessionID())
		}
	}
}
