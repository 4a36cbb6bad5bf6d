#include "request/tenant_requests.hpp"

#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/memory.hpp"

namespace skiff::apiserver {
namespace {

bool is_cluster_component(const std::string& user) {
  return user.starts_with("system:") && !user.starts_with("system:serviceaccount:") &&
         user != "system:anonymous";
}

bool has_room(TenantRequests::Kind kind, std::size_t in_progress) {
  using Kind = TenantRequests::Kind;
  constexpr std::size_t kAlwaysOrdinary = 16, kAlwaysLongRunning = 64;
  if (in_progress < (kind == Kind::ordinary ? kAlwaysOrdinary : kAlwaysLongRunning)) return true;
  // A backend may answer all of these at once, long after they were admitted.
  constexpr std::size_t kBytesPerProxied = 1U << 20U;
  if (kind == Kind::proxy && in_progress >= MemoryMonitor::limit() / kBytesPerProxied) return false;
  return MemoryMonitor::available() >= MemoryMonitor::limit() / 8;
}

}  // namespace

Result<TenantRequests::Lease> TenantRequests::admit(const std::string& user, Kind kind) {
  if (is_cluster_component(user)) return Lease();
  const auto entry = counts_.try_emplace({kind, registry::tenant_of(user)}).first;
  if (!has_room(kind, entry->second)) return low_memory_error();
  return Lease(counts_, entry);
}

}  // namespace skiff::apiserver
