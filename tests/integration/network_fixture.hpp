// A network test fixture: one namespace as the node and more as pods, with small servers and
// clients in them. All of it disappears when the last descriptor is closed.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::lab {

// Why these tests can not run here; empty when they can.
std::string skip_reason();

// A network namespace, held by its descriptor.
class Namespace {
 public:
  // The calling thread moves into a fresh one with lo up: the node. Threads started later live
  // there too.
  static Namespace enter_fresh();
  // Creates a namespace without entering it.
  static Namespace make();
  Namespace(Namespace&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  Namespace& operator=(Namespace&&) = delete;
  ~Namespace();
  std::string path() const;
  void run(const std::function<void()>& function) const;

 private:
  explicit Namespace(int fd) : fd_(fd) {}
  int fd_;
};

// Answers every TCP connection and every datagram with "NAME CLIENT-ADDRESS".
class Server {
 public:
  Server(const Namespace& where, std::string name, std::uint16_t port);
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;
  ~Server();

 private:
  void serve();
  std::string name_;
  int tcp_ = -1, udp_ = -1;
  std::atomic<bool> stopped_ = false;
  std::thread thread_;
};

struct Answer {
  std::string name, client;
  int error = 0;  // errno if there was no answer
};
// An answer needs a thread to be scheduled, unlike a handshake.
inline constexpr int kAnswerMilliseconds = 20'000;
// One TCP connection from inside a namespace. Gives up connecting after `milliseconds`.
Answer send_request(const Namespace& from, const std::string& address, std::uint16_t port,
                    int milliseconds = 2000);
// A socket that keeps its port: what UDP clients such as resolvers do.
class UdpClient {
 public:
  explicit UdpClient(const Namespace& from);
  UdpClient(const UdpClient&) = delete;
  UdpClient& operator=(const UdpClient&) = delete;
  ~UdpClient();
  Answer send_request(const std::string& address, std::uint16_t port,
                      int milliseconds = kAnswerMilliseconds);

 private:
  int fd_ = -1;
};

// Sends datagrams to a Server as fast as possible, from its own thread.
class UdpFlood {
 public:
  UdpFlood(const Namespace& from, const std::string& address, std::uint16_t port);
  // Stops sending. Returns whether the server has answered.
  bool stop();

 private:
  bool answered_ = false;
  std::jthread thread_;
};

// Returns the number of responses from each server.
std::map<std::string, int> count_responses(const Namespace& from, const std::string& address,
                                           std::uint16_t port, int times);

// An event loop with the real components. It keeps running while send_request() waits, because the
// code under test may serve the request.
struct World {
  World();
  World(const World&) = delete;
  World& operator=(const World&) = delete;
  ~World();
  // Waits for the thread's end.
  void join(std::thread& thread);

  World* outer;  // of the same thread, which waits meanwhile
  asio::io_context io;
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{2};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};

  template <class T>
  T run(Task<T> task) {
    std::optional<T> result;
    std::exception_ptr error;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr e, T value) {
      error = e;
      result.emplace(std::move(value));
    });
    io.restart();
    while (!result) io.run_one();
    if (error) std::rethrow_exception(error);
    return std::move(*result);
  }
  void run(Task<void> task);
};

}  // namespace skiff::lab
