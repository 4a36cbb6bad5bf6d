// Counts each tenant's requests in progress, to refuse those of a busy one while memory is short.
//
// A request can hold far more memory than its size shows, such as a parsed body or a copy of an
// object, which no budget counts. So this does not measure requests: it only stops their number
// from growing. A client that sends a few at a time is never refused, and can still delete objects.
// Use on the API server's strand only.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "skiff/lib/base/result.hpp"

namespace skiff::apiserver {

class TenantRequests {
 public:
  // Each is counted separately, so that a client's watches do not keep it from writing.
  // Logs, exec, attach, port-forward and proxied requests are `relayed`.
  enum class Kind : std::uint8_t { ordinary, watch, relayed };

 private:
  using Counts = std::map<std::pair<Kind, std::string>, std::size_t>;

 public:
  // Counts a request until it is destroyed, which must be before the TenantRequests.
  class Lease {
   public:
    Lease() = default;
    Lease(Counts& counts, Counts::iterator entry) : counts_(&counts), entry_(entry) {
      ++entry->second;
    }
    Lease(Lease&& other) noexcept
        : counts_(std::exchange(other.counts_, nullptr)), entry_(other.entry_) {}
    Lease& operator=(Lease&&) = delete;
    ~Lease() {
      if (counts_ != nullptr && --entry_->second == 0) counts_->erase(entry_);
    }

   private:
    Counts* counts_ = nullptr;
    Counts::iterator entry_;
  };

  // Call when the request is about to run. Fails with too_many_requests, but never for nodes and
  // the control plane.
  Result<Lease> admit(const std::string& user, Kind kind);

 private:
  Counts counts_;
};

}  // namespace skiff::apiserver
