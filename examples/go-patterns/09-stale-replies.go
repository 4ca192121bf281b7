package main

import (
	"fmt"
	"sync"
	"time"
)

type Raft struct {
	mu          sync.Mutex
	currentTerm int
	votes       int
}

func (rf *Raft) campaign(latency time.Duration) {
	rf.mu.Lock()
	rf.currentTerm++
	rf.votes = 1
	term := rf.currentTerm
	rf.mu.Unlock()

	go func() {
		granted := requestVote(term, latency)
		rf.mu.Lock()
		defer rf.mu.Unlock()
		// Without this, a vote of term 1 counts in term 2.
		if rf.currentTerm != term {
			return
		}
		if granted {
			rf.votes++
		}
	}()
}

func requestVote(term int, latency time.Duration) bool {
	time.Sleep(latency)
	return true
}

func main() {
	rf := &Raft{}
	rf.campaign(300 * time.Millisecond)
	time.Sleep(100 * time.Millisecond)
	rf.campaign(10 * time.Millisecond)
	time.Sleep(time.Second)
	rf.mu.Lock()
	fmt.Println(rf.currentTerm, rf.votes)
	rf.mu.Unlock()
}
