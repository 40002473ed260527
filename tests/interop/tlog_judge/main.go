// Checks a proof, and a later checkpoint with its path, with the packages of Go's checksum database.
//
//	tlog_judge KEYS PROOF LATER
package main

import (
	"encoding/base64"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// open returns the lines before a file's checkpoint, and the tree that all keys have signed.
func open(path string, keys []note.Verifier) ([]string, tlog.Tree) {
	head, checkpoint, _ := strings.Cut(string(must(os.ReadFile(path))), "\n\n")
	signed := must(note.Open([]byte(checkpoint), note.VerifierList(keys...)))
	if len(signed.Sigs) != len(keys) {
		log.Fatalf("%s has %d valid signatures", path, len(signed.Sigs))
	}
	body := strings.Split(signed.Text, "\n")
	return strings.Split(head, "\n"), tlog.Tree{N: number(body[1]), Hash: must(tlog.ParseHash(body[2]))}
}

func number(text string) int64 {
	return must(strconv.ParseInt(text, 10, 64))
}

func hashes(lines []string) (path []tlog.Hash) {
	for _, line := range lines {
		path = append(path, must(tlog.ParseHash(line)))
	}
	return path
}

func main() {
	var keys []note.Verifier
	for _, key := range strings.Fields(string(must(os.ReadFile(os.Args[1])))) {
		keys = append(keys, must(note.NewVerifier(key)))
	}
	proof, old := open(os.Args[2], keys)
	leaf := must(base64.StdEncoding.DecodeString(strings.TrimPrefix(proof[1], "extra ")))
	index := number(strings.TrimPrefix(proof[2], "index "))
	check(tlog.CheckRecord(hashes(proof[3:]), old.N, old.Hash, index, tlog.RecordHash(leaf)))
	growth, later := open(os.Args[3], keys)
	check(tlog.CheckTree(hashes(growth[1:]), later.N, later.Hash, old.N, old.Hash))
	fmt.Println(index, old.N, later.N)
}
