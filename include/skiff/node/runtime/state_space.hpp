// The state directory shares a small tmpfs with the host, and holds files whose size the author of
// a pod chooses: volumes with Secrets, and environments. No pod may exhaust that space. Writes that
// do not fit are refused here, and the kubelet then evicts pods of namespaces that hold more.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::runtime {

// Up to this size, a pod's volumes and its containers' configurations may use the reserve.
inline constexpr std::uint64_t kSmallStateBytes = 512U << 10U;

// The bytes that are in use before a write.
struct StateUsage {
  std::uint64_t pod = 0;
  std::uint64_t node = 0;      // includes `pod`
  std::uint64_t promised = 0;  // to other pods, and not written yet
  std::uint64_t replaced = 0;  // the part of `pod` that the write frees
};

// What the pods of a node have in the state directory, and what they wait for. Pods are named by
// their UIDs. It only counts; check_state_space() refuses. Use on the node's strand.
class StateAccount {
 public:
  struct Charge {
    Shares::Lease pod, name_space;
  };
  // Counts written bytes for as long as the result exists.
  Charge charge(std::string_view ns, std::string_view uid, std::uint64_t bytes);
  std::uint64_t held(const std::string& uid) const { return by_pod_.held_by(uid); }
  std::uint64_t total() const { return by_pod_.used(); }
  StateUsage usage(const std::string& uid) const;

  // Records what the latest attempt to write one `part` of a pod was refused; 0 if nothing.
  void set_refused(const std::string& uid, const std::string& part, std::uint64_t bytes);
  std::uint64_t refused(const std::string& uid) const;
  // Keeps what the pod was refused from other pods until it has written that. Otherwise the
  // replacement of a pod that was evicted for it could take the space first.
  void promise(const std::string& uid);
  std::uint64_t promised(const std::string& uid) const;
  // Ends the pod's refusals and its promise.
  void forget(const std::string& uid) { waiting_.erase(uid); }

 private:
  struct Waiting {
    std::map<std::string, std::uint64_t> parts;
    std::uint64_t refused = 0;  // their sum
    std::uint64_t promised = 0;
  };
  Shares by_pod_{SIZE_MAX / 2, Shares::WhenLargest::refuse};
  Shares by_namespace_{SIZE_MAX / 2, Shares::WhenLargest::refuse, "run_bytes"};
  std::map<std::string, Waiting> waiting_;
};

// What pods beyond kSmallStateBytes may still write in `directory`, if all pods have `used` bytes
// there. Negative while the reserve is in use, which is half of the file system but at most
// 256 MiB. These files are memory too, so they get at most a quarter of the memory limit. Blocks.
Result<std::int64_t> available_state_space(const std::string& directory, std::uint64_t used);

// Whether a pod may write `bytes` in `directory`. Fails with too_large. Blocks.
Result<void> check_state_space(const std::string& directory, std::uint64_t bytes, StateUsage usage);

// The additional bytes that check_state_space() has refused with `error`; 0 for any other error.
std::uint64_t refused_state_bytes(const Error& error);

}  // namespace skiff::runtime
