// QuickFIX/Go for test_stock_dictionary.py.
//
// Without an argument it is a judge, like DictionaryJudge.java in bench/peers. With a file of
// settings it is an initiator, like LineInitiator.java.
package main

import (
	"bufio"
	"log"
	"os"
)

func main() {
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<22)
	if len(os.Args) > 1 {
		initiate(os.Args[1], input)
	} else {
		judge(input)
	}
	check(input.Err())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
