package main

import (
	"fmt"
	"sync"
	"time"
)

func countVotes(voters []func() bool, needed int) (granted, answered int) {
	var mu sync.Mutex
	changed := sync.NewCond(&mu)
	for _, ask := range voters {
		go func(ask func() bool) {
			vote := ask()
			mu.Lock()
			defer mu.Unlock()
			answered++
			if vote {
				granted++
			}
			changed.Broadcast()
		}(ask)
	}
	mu.Lock()
	defer mu.Unlock()
	for granted < needed && answered < len(voters) {
		changed.Wait()
	}
	// The others still wait for their answers.
	return granted, answered
}

func main() {
	voters := make([]func() bool, 10)
	for i := range voters {
		latency := time.Duration(50*(i+1)) * time.Millisecond
		vote := i%3 != 0
		voters[i] = func() bool {
			time.Sleep(latency)
			return vote
		}
	}
	fmt.Println(countVotes(voters, 5))
}
