// client HOSTS PATH byname|defaults: a library's user, as tests/tools/apps/libraries.py describes it.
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

// byName is a HostProvider that does not resolve the names, so each connection asks DNS. The default one asks only once.
type byName struct {
	hosts        []string
	next, failed int
}

func (p *byName) Init(hosts []string) error { p.hosts = hosts; return nil }
func (p *byName) Len() int                  { return len(p.hosts) }
func (p *byName) Connected()                { p.failed = 0 }
func (p *byName) Next() (host string, triedAll bool) {
	triedAll = p.failed > 0 && p.failed%len(p.hosts) == 0
	p.next, p.failed = (p.next+1)%len(p.hosts), p.failed+1
	return p.hosts[p.next], triedAll
}

func main() {
	hosts, path := strings.Split(os.Args[1], ","), os.Args[2]
	var provider zk.HostProvider = &byName{}
	if os.Args[3] == "defaults" {
		provider = zk.NewDNSHostProvider()
	}
	client, _, err := zk.Connect(hosts, 30*time.Second, zk.WithHostProvider(provider))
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
