// Keeps a partial response from looking complete.
#pragma once

#include <exception>

#include "skiff/lib/http/server.hpp"

namespace skiff::http {

// When a server stops, it cancels its handlers and ends their bodies normally, which suits a watch.
// For a body that has an end of its own, such as a log, hold this after Exchange::start().
class AbortIfCanceled {
 public:
  explicit AbortIfCanceled(Exchange& exchange) : exchange_(exchange) {}
  AbortIfCanceled(const AbortIfCanceled&) = delete;
  AbortIfCanceled& operator=(const AbortIfCanceled&) = delete;
  ~AbortIfCanceled() {
    if (std::uncaught_exceptions() > 0) exchange_.abort();
  }

 private:
  Exchange& exchange_;
};

}  // namespace skiff::http
