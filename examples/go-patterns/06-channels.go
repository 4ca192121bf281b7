package main

import (
	"fmt"
	"time"
)

// Sends, and prints how long each send has waited.
func sendTimes(channel chan int, count int) {
	startedAt := time.Now()
	go func() {
		for {
			time.Sleep(time.Second)
			<-channel
		}
	}()
	for value := 0; value < count; value++ {
		channel <- value
		fmt.Println(time.Since(startedAt).Round(time.Second))
	}
}

func main() {
	// A send returns when the value is taken: 1s 2s 3s
	sendTimes(make(chan int), 3)
	// A send waits only while the buffer is full: 0s 0s 1s
	sendTimes(make(chan int, 2), 3)
}
