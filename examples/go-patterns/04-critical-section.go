package main

import (
	"fmt"
	"sync"
)

type Bank struct {
	mu         sync.Mutex
	alice, bob int
}

// Wrong: each half is locked, the sum is not.
func (b *Bank) twoSections(coins int) {
	b.mu.Lock()
	b.bob -= coins
	b.mu.Unlock()
	b.mu.Lock()
	b.alice += coins
	b.mu.Unlock()
}

// Right: the sum is never seen while it is wrong.
func (b *Bank) oneSection(coins int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bob -= coins
	b.alice += coins
}

func (b *Bank) total() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.alice + b.bob
}

func main() {
	bank := &Bank{alice: 10000, bob: 10000}
	go bank.twoSections(2)
	go bank.oneSection(1)
	fmt.Println(bank.total())
}
