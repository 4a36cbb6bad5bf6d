// A TCP server with prepared responses, for the fuzz targets of clients. It moves the process into
// a network namespace of its own, because a response can redirect the client to any address.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include "network_namespace.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "support/loop.hpp"

namespace skiff::test {

class ScriptedServer {
 public:
  static constexpr const char* kUrl = "http://127.0.0.1:5000";

  ScriptedServer() {
    enter_network_namespace();
    listener_ = UniqueFd(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));
    const sockaddr_in address{AF_INET, htons(5000), {INADDR_ANY}};
    SKIFF_ASSERT(
        ::bind(listener_.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
            ::listen(listener_.get(), 16) == 0,
        "the server listens");
  }

  // Runs `client` to its end, in virtual time. Each connection gets respond(its first bytes),
  // followed by the end of the stream.
  void run(Task<void> client, const std::function<std::string(std::string_view)>& respond) {
    bool done = false;
    asio::co_spawn(loop.io, std::move(client), [&](std::exception_ptr error) {
      if (error) std::rethrow_exception(error);
      done = true;
    });
    std::vector<UniqueFd> waiting, answered;
    while (!done) {
      loop.io.restart();
      if (loop.io.poll() > 0) continue;
      if (UniqueFd fd(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK)); fd) {
        waiting.push_back(std::move(fd));
      }
      const auto served = std::erase_if(waiting, [&](UniqueFd& fd) {
        char request[16384];
        const ssize_t size = ::recv(fd.get(), request, sizeof request, 0);
        if (size <= 0) return false;
        const std::string response = respond({request, static_cast<std::size_t>(size)});
        ::send(fd.get(), response.data(), response.size(), MSG_NOSIGNAL);
        ::shutdown(fd.get(), SHUT_WR);
        answered.push_back(std::move(fd));
        return true;
      });
      if (served == 0) loop.clock.advance_to_next();
    }
  }

  Loop loop;

 private:
  UniqueFd listener_;
};

}  // namespace skiff::test
