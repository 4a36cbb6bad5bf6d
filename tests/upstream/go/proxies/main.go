// Prints random proxy variables and URLs with the proxy that Go chooses: proxies [COUNT [SEED]].
// Each line has HTTP_PROXY, http_proxy, HTTPS_PROXY, https_proxy, NO_PROXY, no_proxy, the URL and
// the choice, separated by "|".
package main

import (
	"cmp"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

var (
	random *rand.Rand
	names  = []string{"a.test", "A.Test", "b.a.test", "ba.test", "test", "a.test.", "localhost", "a.localhost"}
	ipv4   = []string{"10.1.2.3", "10.1.3.0", "127.9.9.9", "0.0.0.0"}
	ipv6   = []string{"fd00::1", "FD00:0::1", "::1", "::ffff:10.1.2.3", "::ffff:127.0.0.1"}
)

func pick(choices ...string) string { return choices[random.Intn(len(choices))] }

func host() string {
	return pick(pick(names...), pick(names...), pick(ipv4...), "["+pick(ipv6...)+"]")
}

func proxy() string {
	return pick("", "", "http://", "HTTP://", "https://", "socks5://", "socks5h://") +
		pick("", "", "", "u@", "u:p@", "u:@", "u%3A:p%40:+@", "u@x:p@") +
		pick("p", "10.0.0.1", "[fd00::2]") + pick("", ":3128", ":80", ":") + pick("", "", "/", "/path?q")
}

func exceptions() string {
	var entries []string
	for range random.Intn(4) {
		port := pick("", "", "", ":80", ":443", ":8", ":", ":080")
		name := pick("", "", ".", "*.", "*", "..", "http://") + pick(names...) + port
		cidr := pick(pick(ipv4...)+pick("/0", "/8", "/24", "/32", "/33", "/", "/024"),
			pick(ipv6...)+pick("/0", "/8", "/96", "/120", "/128"))
		odd := pick("*", "*:80", "", ":80", ".", "*.", "10.1", "2.3", "10.1.*", "010.1.2.3", "a.test b.a.test")
		entry := pick(name, name, host()+port, pick(ipv6...)+port, cidr, odd)
		entries = append(entries, pick("", "", " ")+entry+pick("", "", " "))
	}
	return strings.Join(entries, ",")
}

func describe(proxy *url.URL) string {
	if proxy == nil {
		return "direct"
	}
	scheme := strings.TrimSuffix(proxy.Scheme, "h")
	port := cmp.Or(proxy.Port(), map[string]string{"http": "80", "https": "443", "socks5": "1080"}[scheme])
	text := scheme + " " + net.JoinHostPort(proxy.Hostname(), port)
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		text += " " + proxy.User.Username() + " " + password
	}
	return text
}

// net/http reads the variables once, so each set of them gets a process.
func choose(values []string, urls []string) []string {
	command := exec.Command("/proc/self/exe", urls...)
	for i, name := range []string{"HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"} {
		command.Env = append(command.Env, name+"="+values[i])
	}
	output, err := command.Output()
	if err != nil {
		panic(err)
	}
	return strings.Split(string(output), "\n")
}

func main() {
	numbers := []int{200, 1}
	for i, argument := range os.Args[1:] {
		if request, err := http.NewRequest("GET", argument, nil); err == nil && request.Host != "" {
			chosen, _ := http.ProxyFromEnvironment(request)
			fmt.Println(describe(chosen))
			numbers[0] = 0
		} else {
			numbers[i], _ = strconv.Atoi(argument)
		}
	}
	random = rand.New(rand.NewSource(int64(numbers[1])))
	for range numbers[0] / 4 {
		values := []string{pick("", proxy()), proxy(), pick("", proxy()), proxy(), exceptions(), exceptions()}
		urls := make([]string, 4)
		for i := range urls {
			urls[i] = pick("http://", "https://") + host() + pick("", "", ":80", ":8")
		}
		for i, choice := range choose(values, urls)[:len(urls)] {
			fmt.Println(strings.Join(append(values, urls[i], choice), "|"))
		}
	}
}
