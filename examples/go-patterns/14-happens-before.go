package main

import (
	"fmt"
	"sync"
)

// Wrong: a data race. Returns 0 or 1.
func unordered() int {
	term := 0
	go func() { term = 1 }()
	return term
}

// Done happens before Wait returns.
func joined() int {
	term := 0
	var wg sync.WaitGroup
	wg.Add(1)
	go func() {
		term = 1
		wg.Done()
	}()
	wg.Wait()
	return term
}

// A send happens before its receive completes.
func sent() int {
	term := 0
	done := make(chan bool, 1)
	go func() {
		term = 1
		done <- true
	}()
	<-done
	return term
}

func main() {
	fmt.Println(unordered(), joined(), sent())
}
