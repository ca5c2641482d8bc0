// A proxy whose connections can go silent, as those of a load balancer can.

package tenure_test

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"
)

type proxy struct {
	address string
	target  atomic.Value
	// Only connections of the current generation carry data, and none does while the proxy is blocked.
	generation atomic.Int32
	isBlocked  atomic.Bool
	// delay is added to each read, in nanoseconds.
	delay atomic.Int64
}

func (c *cluster) proxy(member int) *proxy {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(c)
	c.Cleanup(func() { listener.Close() })
	p := &proxy{address: listener.Addr().String()}
	p.leadTo(c.endpoints[member])
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far, err := net.Dial("tcp", p.target.Load().(string))
			if err != nil {
				near.Close()
				continue
			}
			born := p.generation.Load()
			go p.forward(near, far, born)
			go p.forward(far, near, born)
		}
	}()
	return p
}

// leadTo sets the endpoint for new connections.
func (p *proxy) leadTo(endpoint string) {
	_, address, _ := strings.Cut(endpoint, "://")
	p.target.Store(address)
}

// block silences all connections for good, until open lets new ones work.
func (p *proxy) block() { p.isBlocked.Store(true) }

// open silences the existing connections. New ones work.
func (p *proxy) open() {
	p.generation.Add(1)
	p.isBlocked.Store(false)
}

func (p *proxy) forward(from io.Reader, to io.WriteCloser, born int32) {
	defer to.Close()
	for buffer := make([]byte, 65536); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		time.Sleep(time.Duration(p.delay.Load()))
		if !p.isBlocked.Load() && born == p.generation.Load() {
			to.Write(buffer[:n])
		}
	}
}
