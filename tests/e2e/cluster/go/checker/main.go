// Command checker records concurrent requests and watches against several Kubernetes API servers, and checks that they
// behaved as one.
//
//	checker record FILE PKI_DIRECTORY URL...   records until standard input ends; the namespace "history" must be empty
//	checker check FILE                         exits with status 1 if the history has a violation
//	checker mutate FILE                        exits with status 1 if the checker accepts a damaged copy of the history
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func load(file string) (h History) {
	data, err := os.ReadFile(file)
	must(err)
	must(json.Unmarshal(data, &h))
	return h
}

func recordFile(file, pki string, servers []string) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.Copy(io.Discard, os.Stdin)
		must(err)
	}()
	data, err := json.Marshal(record(ctx, servers, pki))
	must(err)
	must(os.WriteFile(file, data, 0o644))
}

func checkFile(file string) bool {
	h := load(file)
	var writes, indeterminate, events int
	for _, o := range h.Ops {
		if o.indeterminate() {
			indeterminate++
		} else if o.succeeded() && o.writes() {
			writes++
		}
	}
	for _, s := range h.Streams {
		events += len(s.Events)
	}
	fmt.Printf("%d requests, %d acknowledged writes, %d indeterminate, %d watch events\n", len(h.Ops), writes, indeterminate, events)
	violations := check(h)
	if writes < 50 || events < writes {
		violations.add("too few writes or events to judge", writes, events)
	}
	for kind, examples := range violations {
		fmt.Printf("violation: %s (%d), first: %s\n", kind, len(examples), examples[0])
	}
	return len(violations) == 0
}

func rejectsMutations(file string) bool {
	all := true
	for name, mutate := range mutations {
		h := load(file)
		if mutate(h); len(check(h)) == 0 {
			fmt.Println("not detected:", name)
			all = false
		}
	}
	return all
}

func main() {
	ok := true
	switch args := os.Args[1:]; {
	case len(args) >= 5 && args[0] == "record":
		recordFile(args[1], args[2], args[3:])
	case len(args) == 2 && args[0] == "check":
		ok = checkFile(args[1])
	case len(args) == 2 && args[0] == "mutate":
		ok = rejectsMutations(args[1])
	default:
		log.Fatal("usage: checker record FILE PKI_DIRECTORY URL URL... | check FILE | mutate FILE")
	}
	if !ok {
		os.Exit(1)
	}
}
