package main

import "fmt"

type ApplyMsg struct {
	Index, Term int
	Command     string
}

// A cluster of one node, which commits at once.
type Raft struct {
	lastIndex, term int
	applyCh         chan ApplyMsg
}

func (rf *Raft) Start(command string) (index, term int, isLeader bool) {
	rf.lastIndex++
	rf.applyCh <- ApplyMsg{rf.lastIndex, rf.term, command}
	return rf.lastIndex, rf.term, true
}

func isCommitted(applyCh chan ApplyMsg, index, term int) bool {
	for msg := range applyCh {
		if msg.Index == index {
			return msg.Term == term
		}
	}
	return false
}

func main() {
	rf := &Raft{term: 1, applyCh: make(chan ApplyMsg, 16)}
	if index, term, isLeader := rf.Start("x"); isLeader {
		fmt.Println(isCommitted(rf.applyCh, index, term))
	}
}
