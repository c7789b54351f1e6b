// With these two parts, go-zookeeper follows DNS and does not wait for a dead host. Copy this file into your package.

package main

import (
	"net"
	"syscall"
	"time"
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
