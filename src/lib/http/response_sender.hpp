// An additional interface of an Exchange whose connection is on the handler's thread.
#pragma once

#include <cstddef>

namespace skiff::http {

class ResponseSender {
 public:
  virtual ~ResponseSender() = default;
  // Estimates how many bytes write() takes without waiting.
  virtual std::size_t send_room() = 0;
};

}  // namespace skiff::http
