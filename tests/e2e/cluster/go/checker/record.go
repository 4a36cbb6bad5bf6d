package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	collection = "/api/v1/namespaces/history/configmaps"
	keyCount   = 8
	watchers   = 4
	meanPause  = 50 * time.Millisecond
)

// document has the fields of a ConfigMap, a list and a Status that the recorder reads.
type document struct {
	Metadata struct{ Name, ResourceVersion, UID string }
	Data     map[string]string
	Items    []document
	Code     int
}

func (d document) object() Object {
	revision, _ := strconv.ParseInt(d.Metadata.ResourceVersion, 10, 64) // a Status has none
	return Object{d.Metadata.Name, d.Data["v"], d.Metadata.UID, revision}
}

type recorder struct {
	servers []string
	tls     *tls.Config
	start   time.Time

	mutex   sync.Mutex
	history History
}

func (r *recorder) now() int64 { return int64(time.Since(r.start)) }

func (r *recorder) client(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: r.tls}}
}

func (r *recorder) request(op Op, old Object) *http.Request {
	method, url, body := http.MethodGet, r.servers[op.Server]+collection, ""
	precondition := fmt.Sprintf(`"resourceVersion":"%d","uid":%q`, old.Revision, old.UID)
	switch op.Verb {
	case Get:
		url += "/" + op.Key
	case Create:
		method, body = http.MethodPost, fmt.Sprintf(`{"metadata":{"name":%q},"data":{"v":%q}}`, op.Key, op.Value)
	case Update, Touch:
		method, url = http.MethodPut, url+"/"+op.Key
		body = fmt.Sprintf(`{"metadata":{"name":%q,%s},"data":{"v":%q}}`, op.Key, precondition, op.Value)
	case Delete:
		method, url, body = http.MethodDelete, url+"/"+op.Key, `{"preconditions":{`+precondition+`}}`
	}
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	must(err)
	request.Header.Set("Content-Type", "application/json")
	return request
}

// send sends op and records it. old is the version that an update or a deletion depends on.
func (r *recorder) send(c *http.Client, op Op, old Object) (Op, Object) {
	var answer document
	op.Expect, op.Call = old.Value, r.now()
	if response, err := c.Do(r.request(op, old)); err == nil {
		if data, err := io.ReadAll(response.Body); err == nil && json.Unmarshal(data, &answer) == nil {
			op.Status = response.StatusCode
		}
		response.Body.Close()
	}
	object := answer.object()
	if op.Verb != Delete {
		op.Revision = object.Revision
	}
	switch op.Verb {
	case Get:
		op.Value = object.Value
	case List:
		op.Items = map[string]Object{}
		for _, item := range answer.Items {
			op.Items[item.Metadata.Name] = item.object()
		}
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	op.Return = r.now()
	r.history.Ops = append(r.history.Ops, op)
	return op, object
}

// work stays with one server, so that a fault of that server does not hold up the other clients.
func (r *recorder) work(ctx context.Context, id int) {
	c, home, count := r.client(2*time.Second), id%len(r.servers), 0
	for ctx.Err() == nil {
		time.Sleep(time.Duration(rand.Int63n(int64(2 * meanPause))))
		if rand.Intn(8) == 0 {
			r.send(c, Op{Server: home, Verb: List}, Object{})
			continue
		}
		key := fmt.Sprint("k", rand.Intn(keyCount))
		change := func(server int, old Object) (Op, Object) {
			count++
			op := Op{Server: server, Verb: Update, Key: key, Value: fmt.Sprint(id, "-", count)}
			if old == (Object{}) || rand.Intn(12) == 0 {
				op.Verb, old = Create, Object{}
			} else if rand.Intn(4) == 0 {
				op.Verb, op.Value = Delete, ""
			}
			op, object := r.send(c, op, old)
			if op.Verb == Delete {
				object = Object{}
			}
			return op, object
		}
		read, old := r.send(c, Op{Server: home, Verb: Get, Key: key}, Object{})
		if read.indeterminate() {
			continue
		}
		write, current := change(home, old)
		if !write.succeeded() || rand.Intn(3) != 0 {
			continue
		}
		// Another server may not have applied the write yet. A get would make it catch up, so there is none.
		other := (home + 1 + rand.Intn(len(r.servers)-1)) % len(r.servers)
		if old != (Object{}) && rand.Intn(2) == 0 {
			r.send(c, Op{Server: other, Verb: Touch, Key: key, Value: old.Value}, old)
		} else {
			change(other, current)
		}
	}
}

// watch moves to a random server every few seconds, and resumes at the last event or bookmark.
func (r *recorder) watch(ctx context.Context) {
	c := r.client(6 * time.Second)
	var stream *Stream
	var at int64
	for ; ctx.Err() == nil; time.Sleep(meanPause) {
		server := rand.Intn(len(r.servers))
		if stream == nil {
			list, _ := r.send(c, Op{Server: server, Verb: List}, Object{})
			if !list.succeeded() {
				continue
			}
			stream, at = &Stream{From: list.Revision}, list.Revision
			r.mutex.Lock()
			r.history.Streams = append(r.history.Streams, stream)
			r.mutex.Unlock()
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf(
			"%s%s?watch=1&allowWatchBookmarks=1&timeoutSeconds=%d&resourceVersion=%d", r.servers[server], collection, 1+rand.Intn(4), at), nil)
		must(err)
		response, err := c.Do(request)
		if err != nil {
			continue
		}
		for lines := json.NewDecoder(response.Body); response.StatusCode == http.StatusOK; {
			var event struct {
				Type   string
				Object document
			}
			if lines.Decode(&event) != nil || event.Type == "ERROR" {
				if event.Object.Code == http.StatusGone {
					stream = nil
				}
				break
			}
			at = event.Object.object().Revision
			stream.Events = append(stream.Events, Event{event.Type, event.Object.object()})
		}
		response.Body.Close()
	}
}

// record runs clients and watchers until ctx ends. By then, all servers must be available again.
func record(ctx context.Context, servers []string, pki string) History {
	pair, err := tls.LoadX509KeyPair(pki+"/admin.crt", pki+"/admin.key")
	must(err)
	ca, err := os.ReadFile(pki + "/ca.crt")
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	r := &recorder{servers: servers, start: time.Now(), tls: &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots}}

	var all sync.WaitGroup
	for id := range 3 * len(servers) {
		all.Go(func() { r.work(ctx, id) })
	}
	for range watchers {
		all.Go(func() { r.watch(ctx) })
	}
	all.Wait()
	for server, url := range servers {
		for attempt := 1; ; attempt++ {
			list, _ := r.send(r.client(10*time.Second), Op{Server: server, Verb: List}, Object{})
			if list.succeeded() {
				break
			}
			if attempt == 10 {
				log.Fatalf("failed to list at %s: status %d", url, list.Status)
			}
			time.Sleep(time.Second)
		}
	}
	return r.history
}
