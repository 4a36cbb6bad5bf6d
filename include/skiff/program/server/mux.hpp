// Routes requests on a server's port to handlers by path. Handlers are added and removed while it
// listens, because servers must exchange Raft messages before the store and the API can open.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/lib/http/bodies.hpp"

namespace skiff::server {

class Mux final : public http::BodyHandler {
 public:
  // Paths that begin with `prefix` go to `handler`, which is unmounted or outlives this; the
  // longest prefix wins. Null unmounts it, and such requests get 503.
  void mount(std::string prefix, http::Handler* handler);
  // While `check` fails, its message is added to those responses. It is called on the event loop.
  void explain_unavailability(std::function<Result<void>()> check) { check_ = std::move(check); }

  Task<void> handle(http::Request request, http::Exchange& exchange) override;
  http::Authentication authenticate(const http::Request& header) override;
  std::string tenant(const http::Request& header) override;
  bool reads_body(const http::Request& header) override;  // thread-safe

 private:
  http::Handler* handler_of(const http::Request& request) const;  // null if none

  struct Mount {
    std::string prefix;
    http::Handler* handler;
  };
  std::vector<Mount> mounts_;  // longest prefix first
  std::function<Result<void>()> check_;
};

}  // namespace skiff::server
