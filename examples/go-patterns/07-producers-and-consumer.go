package main

import (
	"fmt"
	"time"
)

type Job struct{ producer, job int }

func produce(jobs chan<- Job, producer int) {
	pause := time.Duration(100*(producer+1)) * time.Millisecond
	for job := 0; ; job++ {
		time.Sleep(pause)
		jobs <- Job{producer, job}
	}
}

func main() {
	jobs := make(chan Job, 2)
	for producer := 0; producer < 4; producer++ {
		go produce(jobs, producer)
	}
	for i := 0; i < 8; i++ {
		fmt.Println(<-jobs)
	}
	// The producers end with the process.
}
