#include "skiff/node/runtime/state_space.hpp"

#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>

#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

constexpr const char* kRefusedBytesCause = "RefusedStateBytes";

}  // namespace

StateAccount::Charge StateAccount::charge(std::string_view ns, std::string_view uid,
                                          std::uint64_t bytes) {
  if (bytes == 0) return {};
  const auto amount = static_cast<std::size_t>(bytes);
  return {by_pod_.acquire(uid, amount), by_namespace_.acquire(ns, amount)};
}

StateUsage StateAccount::usage(const std::string& uid) const {
  StateUsage out{.pod = held(uid), .node = total()};
  for (const auto& [other, waiting] : waiting_) out.promised += other == uid ? 0 : waiting.promised;
  return out;
}

void StateAccount::set_refused(const std::string& uid, const std::string& part,
                               std::uint64_t bytes) {
  Waiting& waiting = waiting_[uid];
  waiting.refused += bytes - std::exchange(waiting.parts[part], bytes);
  waiting.promised = std::min(waiting.promised, waiting.refused);
  if (waiting.refused == 0) forget(uid);
}

std::uint64_t StateAccount::refused(const std::string& uid) const {
  const auto found = waiting_.find(uid);
  return found == waiting_.end() ? 0 : found->second.refused;
}

void StateAccount::promise(const std::string& uid) {
  const auto found = waiting_.find(uid);
  if (found != waiting_.end()) found->second.promised = found->second.refused;
}

std::uint64_t StateAccount::promised(const std::string& uid) const {
  const auto found = waiting_.find(uid);
  return found == waiting_.end() ? 0 : found->second.promised;
}

Result<std::int64_t> available_state_space(const std::string& directory, std::uint64_t used) {
  constexpr std::uint64_t kMaxReserve = 256U << 20U;
  struct statvfs disk {};
  if (::statvfs(directory.c_str(), &disk) != 0) return errno_error(errno, "statvfs " + directory);
  const std::uint64_t memory = memory_share(Use::pod_files), block = disk.f_frsize;
  std::int64_t available = static_cast<std::int64_t>(memory) - static_cast<std::int64_t>(used);
  const auto limit_to = [&](std::uint64_t total, std::uint64_t free) {
    if (total == 0) return;
    // Some file systems report nearly 2^64 inodes.
    const auto bytes = [&](std::uint64_t count) {
      return std::min<std::uint64_t>(count, INT64_MAX / block) * block;
    };
    const auto reserve = static_cast<std::int64_t>(std::min(bytes(total) / 2, kMaxReserve));
    available = std::min(available, static_cast<std::int64_t>(bytes(free)) - reserve);
  };
  limit_to(disk.f_blocks, disk.f_bavail);
  // Directories take no blocks, so each block that is asked for may be an inode instead.
  limit_to(disk.f_files, disk.f_favail);
  return available;
}

Result<void> check_state_space(const std::string& directory, std::uint64_t bytes,
                               StateUsage usage) {
  // An update that needs no more than before, such as a renewed token, must work on a full node.
  if (bytes <= usage.replaced) return {};
  const std::uint64_t growth = bytes - usage.replaced;
  if (usage.pod + growth <= kSmallStateBytes) return {};
  SKIFF_TRY(const std::int64_t available, available_state_space(directory, usage.node));
  if (std::cmp_less_equal(usage.promised + growth, available)) return {};
  return Error{Code::too_large,
               "the node's /run has too little free space for this namespace; enlarge it and the "
               "memory, or make the pod's environment and its secret, projected and downwardAPI "
               "volumes smaller",
               std::make_shared<ErrorDetails>(
                   ErrorDetails{.causes = {{kRefusedBytesCause, fmt::format("{}", growth), ""}}})};
}

std::uint64_t refused_state_bytes(const Error& error) {
  if (!error.details) return 0;
  const std::vector<Cause>& causes = error.details->causes;
  const auto found = std::ranges::find(causes, kRefusedBytesCause, &Cause::reason);
  return found == causes.end() ? 0 : parse_integer<std::uint64_t>(found->message).value_or(0);
}

}  // namespace skiff::runtime
