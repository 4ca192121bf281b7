package main

import (
	"fmt"
	"sync/atomic"
	"time"
)

const interval = 800 * time.Millisecond

func heartbeats(done *int32, beat func()) {
	for atomic.LoadInt32(done) == 0 {
		beat()
		// It looks at the flag only after this.
		time.Sleep(interval)
	}
}

func main() {
	var done, beats int32
	go heartbeats(&done, func() {
		atomic.AddInt32(&beats, 1)
	})
	time.Sleep(5 * time.Second)
	atomic.StoreInt32(&done, 1)
	fmt.Println(atomic.LoadInt32(&beats))
}
