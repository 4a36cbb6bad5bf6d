// The memory of one log, exec, attach or port-forward stream, as a part of what the node allows for
// all of them. It is charged to the namespace of the pod. Use only on the node's strand.
#pragma once

#include <string>

#include "skiff/lib/base/shares.hpp"

namespace skiff::kubelet {

// Upper bounds of memory use, in bytes. A session has compression state, one SPDY control frame,
// and one read in each direction. A forwarded connection has two reads from the client and one from
// the pod. A log stream counts as a session.
inline constexpr std::size_t kSessionBytes = 256 * 1024, kForwardedConnectionBytes = 104 * 1024;

class StreamQuota {
 public:
  // `memory` is in bytes, and outlives this.
  StreamQuota(Executor executor, Shares& memory, std::string ns)
      : memory_(memory), namespace_(std::move(ns)), changed_(std::move(executor)) {}

  // Fails with too_many_requests if the node has none left for this namespace. The lease must not
  // outlive this.
  Result<Shares::Lease> reserve(std::size_t bytes);
  // Returns once another namespace has taken one of the leases. The session must end then.
  Task<void> revoked();
  // Never returns. Cancelling it ends the session in the same way.
  Task<void> revoke_when_cancelled();
  // Whether a lease was refused or taken.
  bool ran_short() const noexcept { return ran_short_; }

 private:
  void revoke();

  Shares& memory_;
  std::string namespace_;
  bool revoked_ = false;
  bool ran_short_ = false;
  Signal changed_;
};

}  // namespace skiff::kubelet
