package main

import "fmt"

func askAll(peers int) []int {
	answers := make(chan int)
	for i := 0; i < peers; i++ {
		// The argument is evaluated now, and the function runs later.
		go func(peer int) {
			answers <- rpc(peer)
		}(i)
	}
	var all []int
	for len(all) < peers {
		all = append(all, <-answers)
	}
	return all
}

func rpc(peer int) int { return peer }

func main() {
	fmt.Println(askAll(5))
}
