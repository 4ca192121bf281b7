package main

import (
	"fmt"
	"sync/atomic"
	"time"
)

type Raft struct{ dead int32 }

func (rf *Raft) Kill()        { atomic.StoreInt32(&rf.dead, 1) }
func (rf *Raft) killed() bool { return atomic.LoadInt32(&rf.dead) == 1 }

func (rf *Raft) ticker() {
	for !rf.killed() {
		time.Sleep(150 * time.Millisecond)
		fmt.Println("the election timer works")
	}
}

// It hangs in a call, and does not look at the flag.
func (rf *Raft) requestVote(answer <-chan bool) {
	<-answer
}

func main() {
	rf := &Raft{}
	go rf.ticker()
	go rf.requestVote(make(chan bool))
	time.Sleep(200 * time.Millisecond)
	rf.Kill()
	// The timer works once more, and the request never ends.
	time.Sleep(time.Second)
}
