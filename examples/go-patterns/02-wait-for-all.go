package main

import (
	"fmt"
	"sync"
	"time"
)

type Peer struct {
	name    string
	latency time.Duration
}

func greet(peer Peer) string {
	time.Sleep(peer.latency)
	return "hello from " + peer.name
}

func greetAll(peers []Peer) []string {
	answers := make([]string, len(peers))
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Add(1)
		go func(i int, peer Peer) {
			defer wg.Done()
			answers[i] = greet(peer)
		}(i, peer)
	}
	wg.Wait()
	return answers
}

func main() {
	fmt.Println(greetAll([]Peer{
		{"n1", 300 * time.Millisecond},
		{"n2", 100 * time.Millisecond},
	}))
}
