// client HOSTS PATH lines|defaults: a library's user, as tests/tools/apps/libraries.py describes it.
package main

import (
	"bufio"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"syscall"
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

// impatient is a Dialer whose connections end if the server's host acknowledges nothing for 2 seconds. It needs Linux.
func impatient(network, address string, _ time.Duration) (net.Conn, error) {
	const tcpUserTimeout = 18 // tcp(7)
	limit := func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE, 1)
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE, 1)
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPINTVL, 1)
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, 2000)
		})
	}
	// Go's own keep-alive would set longer times.
	return (&net.Dialer{Timeout: 500 * time.Millisecond, KeepAlive: -1, Control: limit}).Dial(network, address)
}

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
