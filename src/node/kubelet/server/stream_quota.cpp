#include "server/stream_quota.hpp"

#include <unistd.h>

#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::kubelet {

Result<Shares::Lease> StreamQuota::reserve(std::size_t bytes) {
  // Streams also leave most file descriptors to the rest of the process.
  const auto descriptors = static_cast<std::size_t>(::sysconf(_SC_OPEN_MAX));
  memory_.set_capacity(
      std::min(memory_share(Use::streams), descriptors / 8 * kForwardedConnectionBytes));
  Shares::Lease lease = memory_.acquire(namespace_, bytes);
  if (!lease) {
    ran_short_ = true;
    return Error{
        Code::too_many_requests,
        "failed to open a stream: namespace " + namespace_ +
            " has too many log, exec, attach and port-forward streams on this node; close some"};
  }
  lease.on_revoked([this] {
    ran_short_ = true;
    revoke();
  });
  return lease;
}

Task<void> StreamQuota::revoked() {
  while (!revoked_) co_await changed_.wait();
}

Task<void> StreamQuota::revoke_when_cancelled() {
  const ScopeExit cancelled([this] { revoke(); });
  while (true) co_await changed_.wait();
}

void StreamQuota::revoke() {
  revoked_ = true;
  changed_.notify_all();
}

}  // namespace skiff::kubelet
