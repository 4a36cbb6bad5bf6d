// Which writes are stored from Pressure::high on. That depends on whom a write serves and on how
// much memory it adds, not on its kind. Deletions and scaling down do not come here.
#include "skiff/lib/base/memory_policy.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

constexpr std::size_t kSmallObjectBytes = std::size_t{16} * 1024;

enum class Writer : std::uint8_t {
  client,
  controller,  // a built-in one, whose writes follow from those of clients
  member,      // a node, one that is joining, or a server itself
};

Writer writer_of(const WriteContext& context) {
  const auto is_in = [&](std::string_view group) {
    return std::ranges::count(context.user->groups, group) > 0;
  };
  if (is_in("system:nodes") || is_in("system:bootstrappers")) return Writer::member;
  if (context.source == WriteContext::Source::network) return Writer::client;
  return is_in("system:serviceaccounts") ? Writer::controller : Writer::member;
}

std::optional<std::string> served_namespace(const Call& call, const Plan& plan) {
  if (call.resource.namespaced) return call.target.ns;
  const auto serves = strategy_of(call.resource).served_namespace;
  return serves != nullptr ? serves(plan.document) : std::nullopt;
}

// Such as the Node, the Lease and the certificate request that a node needs to stay a member.
bool serves_cluster(Writer writer, const std::optional<std::string>& ns) {
  if (!ns) return writer != Writer::client;
  return writer == Writer::member && (ns == "kube-system" || ns == "kube-node-lease");
}

bool only_removes_finalizers(const Plan& plan) {
  if (!plan.decoded) return false;
  const auto old = api::object_meta(plan.decoded->root());
  if (!old.has_deletion_timestamp() ||
      api::object_meta(plan.document).finalizers().size() >= old.finalizers().size()) {
    return false;
  }
  Value restored = plan.document;
  restored.member("metadata").member("finalizers") = old.finalizers().json();
  return restored == plan.decoded->root();
}

// Fewer bytes alone do not show that: many small values take more memory than one large one.
bool frees_memory(const Plan& plan, std::size_t before, std::size_t after) {
  return plan.decoded && after + kSmallObjectBytes <= before &&
         plan.document.footprint() <= plan.decoded->root().footprint();
}

// Whether an update that adds `growth` bytes keeps a workload running, or ends it.
bool serves_running_work(const Call& call, const Plan& plan, Writer writer, std::size_t growth) {
  constexpr std::size_t kMaxSlackBytes = 64;          // such as from "true" to "false"
  if (plan.content == Content::request) return true;  // it binds a pod that exists already
  // A pod's status decides whether it gets traffic and has ended, and clients write it too: for
  // readiness gates, and on virtual nodes.
  if (call.target.subresource == "status" && call.resource.is("", "pods")) return true;
  // Unlike these, a new spec of the same size can cost the controllers far more than its bytes.
  const bool is_report = call.target.subresource == "status" || call.resource.is_volatile;
  const bool adds_nothing = growth <= kMaxSlackBytes;
  if (writer != Writer::client) return adds_nothing || call.target.subresource == "status";
  return is_report && adds_nothing;
}

bool is_allowed(const Call& call, const Plan& plan, std::size_t bytes, Pressure pressure) {
  constexpr std::size_t kMaxGrowthBytes = 1024;
  const std::size_t before = plan.replaces ? plan.replaces->value.size() : 0;
  const std::size_t growth = bytes - std::min(before, bytes);
  const bool adds_little = bytes <= kSmallObjectBytes || growth <= kMaxGrowthBytes;
  const Writer writer = writer_of(call.context);
  const std::optional<std::string> ns = served_namespace(call, plan);
  const bool serves_small_namespace =
      ns && call.core.store.bytes_in_namespace(*ns) + growth <= memory_share(Use::small_namespace);

  if (serves_small_namespace && pressure < Pressure::critical) return true;
  if (!adds_little) return false;
  if (serves_cluster(writer, ns)) return true;
  if (!plan.replaces) return false;
  // Small updates add up, so a large namespace loses them before it has used up the reserve.
  return pressure < Pressure::severe || !call.resource.namespaced || serves_small_namespace ||
         serves_running_work(call, plan, writer, growth) || only_removes_finalizers(plan) ||
         frees_memory(plan, before, bytes);
}

}  // namespace

Result<void> check_memory(Call& call, const store::Op& op, const Plan& plan) {
  const Pressure pressure = memory_pressure();
  if (pressure < Pressure::high || plan.dry_run || !call.context.user) return {};
  if (is_allowed(call, plan, op.value.size(), pressure)) return {};
  call.core.expiry.report_low_memory();
  return low_memory_error();
}

}  // namespace skiff::registry
