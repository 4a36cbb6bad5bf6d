// A single-threaded load generator for any Kubernetes API server; api_load.py drives it.
//
// Each mode prints "open N" once its connections are established. The modes other than `watch` then
// wait for a line on standard input, so that the caller can measure the load without its setup, and
// finally print "done N" with the number of requests. Any failed request ends the program.
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <charconv>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <memory>
#include <optional>
#include <vector>

#include "https_client.hpp"

namespace skiff::bench {
namespace {

constexpr char kUsage[] = R"(usage: api_load PORT CREDENTIAL MODE PATH CONNECTIONS [ARGUMENTS]
CREDENTIAL is a bearer token, or the path of a PEM file with a client certificate and key.
  get MILLISECONDS  repeat a GET for this long
  post COUNT BODY   send COUNT bodies, each with a serial number in place of {number}
  connect COUNT     send COUNT GETs, each on a new connection with a full TLS handshake
  resume COUNT      the same with resumed TLS sessions
  watch             answer each line of standard input with the seconds from the first event to the
                    last, the number of events and the number of watches that ended
  watch EVENTS      wait for EVENTS events on each connection, and restart watches that the server
                    ends; PATH must end with the value of resourceVersion)";

using Clock = std::chrono::steady_clock;
using Progress = Connection::Progress;

// Below the listen backlog of the servers.
constexpr std::size_t kMaxHandshakes = 64;

void report(const char* what, std::size_t count) {
  std::printf("%s %zu\n", what, count);
  std::fflush(stdout);
}

// Returns false at the end of standard input.
bool read_line() {
  char line[64];
  return ::read(STDIN_FILENO, line, sizeof line) > 0;
}

class Poller {
 public:
  void add(int fd, std::size_t index) const {
    epoll_event event{.events = EPOLLIN, .data = {.u64 = index}};
    if (::epoll_ctl(fd_, EPOLL_CTL_ADD, fd, &event) != 0) fail("failed to poll a descriptor");
  }

  // Waits, then calls `handle` with the index of each readable descriptor.
  template <class Handle>
  void poll(Handle handle) const {
    epoll_event ready[256];
    const int count = ::epoll_wait(fd_, ready, std::size(ready), -1);
    for (int i = 0; i < count; ++i) handle(ready[i].data.u64);
  }

 private:
  int fd_ = ::epoll_create1(EPOLL_CLOEXEC);
};

// Keeps one request in flight on each of its connections.
class Requests {
 public:
  // Returns the request with this serial number, or nothing at the end of the load.
  using Source = std::function<std::optional<std::string>(std::size_t)>;

  Requests(Target& target, std::size_t connections) : target_(target), connections_(connections) {}

  void open() {
    for (std::size_t i = 0; i < connections_.size(); ++i) {
      connect(i);
      while (!connections_[i]->established()) poller_.poll([&](std::size_t n) { receive(n); });
    }
  }

  // The session ticket arrives before the first response.
  void keep_session(const std::string& request) {
    connect(0);
    connections_[0]->send(request);
    for (bool complete = false; !complete;) {
      poller_.poll([&](std::size_t n) { complete = receive(n); });
    }
    target_.session = connections_[0]->session();
    connections_[0].reset();
  }

  // Without a previous open(), each request uses a new connection.
  void run(const Source& source) {
    const bool keep_alive = connections_[0] != nullptr;
    report("open", connections_.size());
    if (!read_line()) return;
    std::size_t sent = 0;
    std::size_t completed = 0;
    const auto send_next = [&](std::size_t i) {
      if (!keep_alive) connections_[i].reset();
      const std::optional<std::string> request = source(sent);
      if (!request) return;
      if (!keep_alive) connect(i);
      connections_[i]->send(*request);
      ++sent;
    };
    for (std::size_t i = 0; i < connections_.size(); ++i) send_next(i);
    while (completed < sent) {
      poller_.poll([&](std::size_t i) {
        if (!receive(i)) return;
        ++completed;
        send_next(i);
      });
    }
    report("done", completed);
    read_line();  // closing the connections is not part of the load
  }

 private:
  void connect(std::size_t i) {
    connections_[i] = std::make_unique<Connection>(target_);
    poller_.add(connections_[i]->fd(), i);
  }

  bool receive(std::size_t i) {
    const Progress progress = connections_[i]->receive();
    if (progress == Progress::closed) fail("the server closed a connection");
    return progress == Progress::complete;
  }

  Target& target_;
  Poller poller_;
  std::vector<std::unique_ptr<Connection>> connections_;
};

// One watch on each connection. Events are lines of JSON.
class Watches {
 public:
  // With `expected` at 0, watches that end are counted and not restarted.
  Watches(const Target& target, std::string path, std::size_t count, std::size_t expected)
      : target_(target), path_(std::move(path)), watches_(count), expected_(expected) {}

  void open() {
    const std::string request = target_.request("GET", path_);
    for (std::size_t started = 0; opened_ < watches_.size();) {
      for (; started < watches_.size() && started - opened_ < kMaxHandshakes; ++started) {
        Watch& watch = watches_[started];
        watch.connection = std::make_unique<Connection>(target_);
        watch.connection->send(request);
        poller_.add(watch.connection->fd(), started);
      }
      poller_.poll([&](std::size_t i) { receive(watches_[i]); });
      if (ended_ > 0) fail("a watch ended before all were open");
    }
    report("open", opened_);
  }

  void run() {
    poller_.add(STDIN_FILENO, watches_.size());
    for (bool running = true; running;) {
      poller_.poll([&](std::size_t i) {
        if (i < watches_.size()) return receive(watches_[i]);
        running = read_line();
        if (!running) return;
        const std::chrono::duration<double> span = last_event_ - first_event_;
        std::printf("%.3f %zu %zu\n", span.count(), events_, ended_);
        std::fflush(stdout);
      });
    }
  }

 private:
  // The type and the resourceVersion are within this many bytes from the start of an event.
  static constexpr std::size_t kHeadSize = 1024;

  struct Watch {
    std::unique_ptr<Connection> connection;
    std::string head;       // of the event being received
    std::string last_head;  // of the last complete event
    std::size_t events = 0;
    bool opened = false;
  };

  void receive(Watch& watch) {
    const std::size_t before = events_;
    const Progress progress =
        watch.connection->receive([&](std::string_view piece) { count_events(watch, piece); });
    if (events_ > before) last_event_ = Clock::now();
    if (events_ > before && before == 0) first_event_ = last_event_;
    if (!watch.opened && watch.connection->responding()) {
      watch.opened = true;
      ++opened_;
    }
    if (progress == Progress::waiting) return;
    if (expected_ == 0) {
      ++ended_;
      watch.connection.reset();
    } else if (progress == Progress::closed) {
      fail("the server closed the connection of a watch");
    } else {
      restart(watch);
    }
  }

  void count_events(Watch& watch, std::string_view piece) {
    while (!piece.empty()) {
      const std::size_t end = piece.find('\n');
      watch.head.append(piece.substr(0, std::min(end, kHeadSize - watch.head.size())));
      if (end == std::string_view::npos) return;
      piece.remove_prefix(end + 1);
      if (!watch.head.starts_with(R"({"type":"ERROR")")) {
        ++events_;
        if (++watch.events == expected_ && ++finished_ == watches_.size()) report("done", events_);
        watch.last_head.swap(watch.head);
      } else if (expected_ > 0) {
        fail("a watch failed: " + watch.head);
      }
      watch.head.clear();
    }
  }

  // kube-apiserver ends watches that fall behind, and its clients continue from their last event.
  void restart(Watch& watch) const {
    std::string path = path_;
    if (watch.events > 0) {
      constexpr std::string_view kKey = R"("resourceVersion":")";
      const std::string& head = watch.last_head;
      const std::size_t key = head.find(kKey);
      if (key == std::string::npos) fail("found no resourceVersion in " + head);
      const std::size_t start = key + kKey.size();
      path.resize(path.rfind('=') + 1);
      path += head.substr(start, head.find('"', start) - start);
    }
    watch.head.clear();
    watch.connection->send(target_.request("GET", path));
  }

  const Target& target_;
  std::string path_;
  Poller poller_;
  std::vector<Watch> watches_;
  std::size_t expected_;
  std::size_t opened_ = 0;
  std::size_t finished_ = 0;
  std::size_t ended_ = 0;
  std::size_t events_ = 0;
  Clock::time_point first_event_, last_event_;
};

std::size_t positive(std::string_view text) {
  std::size_t value = 0;
  const auto parsed = std::from_chars(text.begin(), text.end(), value);
  if (parsed.ptr != text.end() || value == 0) fail(std::string(text) + " is not a positive number");
  return value;
}

std::string numbered(std::string body, std::size_t number) {
  constexpr std::string_view kPlaceholder = "{number}";
  for (std::size_t at = 0; (at = body.find(kPlaceholder, at)) != std::string::npos;) {
    body.replace(at, kPlaceholder.size(), std::to_string(number));
  }
  return body;
}

void run(const std::vector<std::string>& args) {
  if (args.size() < 5) fail(kUsage);
  Target target(static_cast<int>(positive(args[0])), args[1]);
  const std::string& mode = args[2];
  const std::string& path = args[3];
  const std::size_t connections = positive(args[4]);
  const std::size_t amount = args.size() > 5 ? positive(args[5]) : 0;
  if (mode == "watch" && args.size() <= 6) {
    Watches watches(target, path, connections, amount);
    watches.open();
    return watches.run();
  }
  using Next = std::optional<std::string>;
  const std::string get = target.request("GET", path);
  Requests requests(target, connections);
  if (mode == "get" && args.size() == 6) {
    requests.open();
    Clock::time_point end;
    requests.run([&](std::size_t n) {
      if (n == 0) end = Clock::now() + std::chrono::milliseconds(amount);
      return Clock::now() < end ? Next(get) : Next();
    });
  } else if (mode == "post" && args.size() == 7) {
    requests.open();
    requests.run([&](std::size_t n) {
      return n < amount ? Next(target.request("POST", path, numbered(args[6], n))) : Next();
    });
  } else if ((mode == "connect" || mode == "resume") && args.size() == 6) {
    if (mode == "resume") requests.keep_session(get);
    requests.run([&](std::size_t n) { return n < amount ? Next(get) : Next(); });
  } else {
    fail(kUsage);
  }
}

}  // namespace
}  // namespace skiff::bench

int main(int argc, char** argv) {
  std::signal(SIGPIPE, SIG_IGN);
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  ::setrlimit(RLIMIT_NOFILE, &files);
  skiff::bench::run({argv + 1, argv + argc});
  return 0;
}
