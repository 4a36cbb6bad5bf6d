// The gRPC probe: one grpc.health.v1.Health/Check call over minimal HTTP/2 (RFC 9113), with no TLS
// and one stream. Response headers are not decoded, because the message alone gives the serving
// status. No I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "skiff/base/result.hpp"

namespace skiff::kubelet {

// Returns everything that the client sends unprompted. `authority` is HOST:PORT.
std::string health_request(std::string_view authority, std::string_view service);

class HealthAnswer {
 public:
  // Consumes server data and returns the acknowledgements to send.
  std::string take(std::string_view bytes);
  // Set once enough data has arrived. An error explains why the service is not healthy.
  const std::optional<Result<void>>& verdict() const noexcept { return verdict_; }

 private:
  void frame(unsigned type, unsigned flags, std::string_view payload, std::string& reply);
  void data(unsigned flags, std::string_view payload);
  void judge_message();

  std::string input_;
  std::string message_;  // gRPC's framing included
  std::optional<Result<void>> verdict_;
};

}  // namespace skiff::kubelet
