#include "request/tenant_requests.hpp"

#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::apiserver {
namespace {

bool is_cluster_component(const std::string& user) {
  return user.starts_with("system:") && !user.starts_with("system:serviceaccount:") &&
         user != "system:anonymous";
}

Result<void> check_room(TenantRequests::Kind kind, std::size_t in_progress) {
  using Kind = TenantRequests::Kind;
  constexpr std::size_t kAlwaysOrdinary = 16, kAlwaysLongRunning = 64;
  if (in_progress < (kind == Kind::ordinary ? kAlwaysOrdinary : kAlwaysLongRunning)) return {};
  // A pod may send to all of these at once, long after they were admitted. The quota of its node
  // does not help if that node has more memory than this server.
  constexpr std::size_t kBytesPerRelayed = 256U << 10U;
  if (kind == Kind::relayed &&
      in_progress >= memory_share(Use::relayed_streams) / kBytesPerRelayed) {
    return Error{Code::too_many_requests,
                 "failed to open a stream: this user has too many log, exec, attach, port-forward "
                 "and proxied requests for the server's memory; close some"};
  }
  if (memory_pressure() >= Pressure::critical) return low_memory_error();
  return {};
}

}  // namespace

Result<TenantRequests::Lease> TenantRequests::admit(const std::string& user, Kind kind) {
  if (is_cluster_component(user)) return Lease();
  const auto entry = counts_.try_emplace({kind, registry::tenant_of(user)}).first;
  SKIFF_CHECK(check_room(kind, entry->second));
  return Lease(counts_, entry);
}

}  // namespace skiff::apiserver
