package main

import (
	"fmt"
	"sync"
)

type counter struct {
	mu        sync.Mutex
	applied   *sync.Cond
	lastIndex int
	results   map[int]int
	killed    bool
}

type entry struct{ index, by int }

func (c *counter) applier(applyCh chan entry) {
	total := 0
	for e := range applyCh {
		total += e.by
		c.mu.Lock()
		c.results[e.index] = total
		c.applied.Broadcast() // Wakes every caller.
		c.mu.Unlock()
	}
}

func (c *counter) add(applyCh chan entry, by int) (int, bool) {
	c.mu.Lock()
	c.lastIndex++
	index := c.lastIndex
	c.mu.Unlock()
	applyCh <- entry{index, by}
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.killed {
		if total, ok := c.results[index]; ok {
			delete(c.results, index)
			return total, true
		}
		c.applied.Wait()
	}
	return 0, false
}

func main() {
	c := &counter{results: map[int]int{}}
	c.applied = sync.NewCond(&c.mu)
	applyCh := make(chan entry, 16)
	go c.applier(applyCh)
	fmt.Println(c.add(applyCh, 1))
}
