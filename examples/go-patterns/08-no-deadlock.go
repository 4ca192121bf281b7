package main

import (
	"fmt"
	"sync"
	"time"
)

type Peer struct {
	mu   sync.Mutex
	name string
}

// The handler of a request needs the lock.
func (p *Peer) answer() string {
	time.Sleep(10 * time.Millisecond)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.name + " says yes"
}

// Wrong: two peers that do this at once wait for ever.
func (p *Peer) askHoldingLock(other *Peer) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return other.answer()
}

// Right: no lock is held while the peer waits.
func (p *Peer) ask(other *Peer) string {
	p.mu.Lock()
	// Read here what the request needs.
	p.mu.Unlock()
	text := other.answer()
	p.mu.Lock()
	defer p.mu.Unlock()
	// Look again: the state may have changed.
	return text
}

func main() {
	a, b := &Peer{name: "a"}, &Peer{name: "b"}
	answers := make(chan string)
	go func() { answers <- a.ask(b) }()
	go func() { answers <- b.ask(a) }()
	fmt.Println(<-answers, <-answers)
}
