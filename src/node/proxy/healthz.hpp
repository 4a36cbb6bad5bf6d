// kube-proxy's health endpoints, which external load balancers use to select nodes (KEP-3836).
//
// /livez returns 200 while is_healthy(), else 503. /healthz also fails while the Node is
// being deleted, so that load balancers drain it. With the standard health port, the status port on
// 127.0.0.1 is open too, where programs on the node read /proxyMode.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::proxy {

class Healthz final : public http::Handler {
 public:
  Healthz(Env env, std::string address, std::uint16_t port, const char* mode)
      : env_(env), address_(std::move(address)), port_(port), mode_(mode) {}

  // Does nothing for port 0. A port in use is logged.
  void listen();
  Task<void> stop();
  void record_sync(bool succeeded);
  // True from the first successful sync on, unless syncs have been failing for a minute.
  bool is_healthy() const;
  void set_node(api::corev1::Node node);

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  void open(const std::string& address, std::uint16_t port);

  Env env_;
  std::string address_;
  std::uint16_t port_;
  const char* mode_;
  std::vector<std::unique_ptr<http::Server>> servers_;
  WallTime last_updated_{};
  TimePoint healthy_until_ = TimePoint::min();
  bool eligible_ = true;
};

}  // namespace skiff::proxy
