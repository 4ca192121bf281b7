package main

import (
	"fmt"
	"sync"
)

func main() {
	var mu sync.Mutex
	committed := sync.NewCond(&mu)
	commitIndex := 0

	go func() {
		mu.Lock()
		defer mu.Unlock()
		commitIndex = 1
		committed.Broadcast()
	}()

	// The applier.
	mu.Lock()
	defer mu.Unlock()
	for commitIndex == 0 {
		// The mutex is held from the check until Wait has suspended.
		committed.Wait()
	}
	fmt.Println("apply up to", commitIndex)
}
