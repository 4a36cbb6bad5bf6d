// DELETE: grace periods, finalizers and propagation policies ("Garbage Collection" and "Pod
// Lifecycle, termination" of the Kubernetes documentation).
#include "core/errors.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "storage/corrupt_record.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kOrphan = "orphan";
constexpr std::string_view kForeground = "foregroundDeletion";

// Sets the finalizers for the propagation policy. Precedence: the request, existing finalizers,
// then the resource's default.
void set_collector_finalizers(const Strategy& strategy, const std::string& policy, Value& doc) {
  const auto finalizers = edit_metadata(doc).finalizers();
  const bool had_orphan = finalizers.view().contains(kOrphan);
  const bool had_foreground = finalizers.view().contains(kForeground);
  bool orphan = policy == "Orphan";
  bool foreground = policy == "Foreground";
  if (policy.empty()) {
    foreground = had_foreground;
    orphan = had_orphan || (strategy.orphans_by_default && !foreground);
  }
  if (!strategy.garbage_collected) orphan = foreground = false;
  if (orphan == had_orphan && foreground == had_foreground) return;
  finalizers.erase_if([](std::string_view f) { return f == kOrphan || f == kForeground; });
  if (orphan) finalizers.add(kOrphan);
  if (foreground) finalizers.add(kForeground);
}

void bump_generation(api::Editor<api::metav1::ObjectMeta> metadata) {
  if (const std::int64_t g = metadata.view().generation(); g > 0) metadata.set_generation(g + 1);
}

enum class Graceful : std::uint8_t { no, pending, updated };

// Starts or shortens the grace period.
Graceful start_grace(Call& call, const Strategy& strategy, const DeleteOptions& options,
                     Value& doc) {
  if (!strategy.grace_period) return Graceful::no;
  const auto metadata = edit_metadata(doc);
  std::optional<std::int64_t> requested = options.grace_period_seconds;
  // Only 0 deletes an object without waiting for it to stop.
  if (requested && *requested < 0) requested = 1;
  if (metadata.view().has_deletion_timestamp()) {
    const std::int64_t current = metadata.view().deletion_grace_period_seconds();
    if (current == 0) return Graceful::no;
    // The grace period of a deletion in progress can only be shortened.
    if (!requested || *requested >= current) return Graceful::pending;
    const auto deadline = parse_time(metadata.view().deletion_timestamp());
    std::int64_t seconds = *requested;
    const auto shift = clamped_seconds(seconds) - clamped_seconds(current);
    if (deadline && *deadline + shift < call.core.env.clock->wall()) {
      metadata.set_deletion_timestamp(call.core.now());
      seconds = std::min<std::int64_t>(seconds, 1);
    } else if (deadline) {
      metadata.set_deletion_timestamp(format_time(*deadline + shift));
    }
    metadata.set_deletion_grace_period_seconds(seconds);
    return Graceful::updated;
  }
  const std::int64_t seconds = strategy.grace_period(doc, requested);
  metadata.set_deletion_timestamp(
      format_time(call.core.env.clock->wall() + clamped_seconds(seconds)));
  metadata.set_deletion_grace_period_seconds(seconds);
  bump_generation(metadata);
  return Graceful::updated;
}

void mark_deleted(Call& call, Value& doc) {
  const auto metadata = edit_metadata(doc);
  if (!metadata.view().has_deletion_timestamp()) {
    bump_generation(metadata);
    metadata.set_deletion_timestamp(call.core.now());
  }
  metadata.set_deletion_grace_period_seconds(0);
}

void defer_deletion(Call& call, Value doc, Plan& plan) {
  if (doc == object_of(plan.replaces)->root()) {
    plan.response = plan.replaces;
    return;
  }
  plan.op = put_op(call.resource, *plan.replaces, doc);
  plan.document = std::move(doc);
}

// Marks a namespace as Terminating. The controller empties it and then removes the finalizer.
// Returns false for another kind, or if the namespace has been emptied.
bool defer_namespace_deletion(Call& call, const DeleteOptions& options, Value& doc, Plan& plan) {
  if (!strategy_of(call.resource).deletes_contents_first) return false;
  const auto ns = api::edit<api::corev1::Namespace>(doc);
  if (!ns.view().deleting()) {
    ns.metadata().set_deletion_timestamp(call.core.now());
    ns.status().set_phase("Terminating");
    set_collector_finalizers(strategy_of(call.resource), options.propagation_policy, doc);
  } else if (ns.view().spec().finalizers().empty()) {
    return false;
  }
  defer_deletion(call, std::move(doc), plan);
  return true;
}

}  // namespace

Result<void> check_delete_preconditions(const Call& call, const DeleteOptions& options,
                                        api::metav1::ObjectMeta metadata) {
  const auto& name = metadata.name();
  const auto& uid = metadata.uid();
  const auto& revision = metadata.resource_version();
  if (!options.uid.empty() && options.uid != uid) {
    return errors::conflict(call.resource.group, call.resource.kind, name,
                            "the UID in the precondition (" + options.uid +
                                ") does not match the UID in record (" + uid +
                                "). The object might have been deleted and then recreated");
  }
  if (!options.resource_version.empty() && options.resource_version != revision) {
    return errors::conflict(call.resource.group, call.resource.kind, name,
                            "the ResourceVersion in the precondition (" + options.resource_version +
                                ") does not match the ResourceVersion in record (" + revision +
                                "). The object might have been modified");
  }
  return {};
}

Result<void> finish_deletion(Call& call, Value doc, const DeleteOptions& options, Plan& plan) {
  const Strategy& strategy = strategy_of(call.resource);
  SKIFF_CHECK(check_delete_preconditions(call, options, api::object_meta(doc)));
  if (strategy.check_delete) SKIFF_CHECK(strategy.check_delete(call, doc));
  if (strategy.on_delete && !api::object_meta(doc).has_deletion_timestamp()) {
    strategy.on_delete(call, doc);
    edit_metadata(doc).set_deletion_timestamp(call.core.now());
    defer_deletion(call, std::move(doc), plan);
    return {};
  }
  if (defer_namespace_deletion(call, options, doc, plan)) return {};
  const Graceful graceful = start_grace(call, strategy, options, doc);
  if (graceful == Graceful::pending) {
    defer_deletion(call, std::move(doc), plan);  // an eviction has added its condition
    return {};
  }
  set_collector_finalizers(strategy, options.propagation_policy, doc);
  const auto metadata = api::object_meta(doc);
  const bool has_finalizers = !metadata.finalizers().empty();
  if (graceful == Graceful::no && has_finalizers) mark_deleted(call, doc);
  if (has_finalizers ||
      (graceful == Graceful::updated && metadata.deletion_grace_period_seconds() > 0)) {
    defer_deletion(call, std::move(doc), plan);
    return {};
  }
  plan.removed = true;
  if (graceful == Graceful::updated && !plan.attempt.was_too_large) {
    // Controllers expect to see every pod terminating before it is gone.
    plan.continuation = Continuation{.options = {.uid = metadata.uid()}};
    plan.continuation->options.grace_period_seconds = 0;
    plan.continuation->options.propagation_policy = options.propagation_policy;
    defer_deletion(call, std::move(doc), plan);
    return {};
  }
  plan.op = erase_op(call.resource, *plan.replaces);
  plan.document = std::move(doc);
  return {};
}

namespace {

Result<void> finish_remove(Call& call, const Write& write, Plan& plan) {
  const ObjectPtr old = object_of(plan.replaces);
  Value doc = api::next_version(old->root());
  if (doc.empty()) {
    plan.replaces = salvage_record(call.resource, *plan.replaces);
    doc = object_of(plan.replaces)->root();
  }
  return finish_deletion(call, std::move(doc), write.delete_options, plan);
}

}  // namespace

void warn_of_orphans(const api::Resource& resource, const DeleteOptions& options,
                     const WriteContext& context) {
  if (!strategy_of(resource).warns_of_orphans || !options.propagation_policy.empty()) return;
  context.warn(
      "child pods are preserved by default when jobs are deleted; set "
      "propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress "
      "this warning");
}

Result<void> draft_remove(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& target = write.target;
  const api::Resource& served = *target.resource;
  if (!served.allows(api::kDelete)) return errors::method_not_allowed(served, "delete");
  warn_of_orphans(served, write.delete_options, context);
  auto item = find_replaced(core, target, plan);
  if (!item) {
    if (item.error().code != Code::not_found) return item.error();
    return errors::not_found(served, target.name);
  }
  plan.operation = Operation::remove;
  plan.replaces = std::move(*item);
  plan.finish = finish_remove;
  return {};
}

Result<DeleteOptions> parse_delete_options(const Value& document) {
  DeleteOptions out;
  if (document.is_null()) return out;
  if (!document.is_object()) return bad_request("DeleteOptions must be a JSON object");
  Value decoded = document;
  const api::Type* type = api::find_type("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions");
  SKIFF_CHECK(api::decode(*type, decoded, nullptr));
  const api::metav1::DeleteOptions options(decoded);
  const auto& kind = options.kind();
  if (!kind.empty() && kind != "DeleteOptions") {
    return bad_request("the body of a delete must be DeleteOptions, not " + kind);
  }
  api::FieldErrors problems;
  if (options.has_grace_period_seconds()) out.grace_period_seconds = options.grace_period_seconds();
  out.dry_run = !options.dry_run().empty();
  if (!std::ranges::all_of(options.dry_run(), [](const auto& value) { return value == "All"; }))
    problems.not_supported("dryRun", options.dry_run().json(), {"All"});
  out.propagation_policy = options.propagation_policy().str();
  if (options.has_orphan_dependents() && options.has_propagation_policy()) {
    problems.invalid("propagationPolicy", out.propagation_policy,
                     "orphanDependents and deletionPropagation cannot be both set");
  } else if (options.has_orphan_dependents()) {
    out.propagation_policy = options.orphan_dependents() ? "Orphan" : "Background";
  } else if (const std::string& p = out.propagation_policy; options.has_propagation_policy() &&
                                                            p != "Orphan" && p != "Background" &&
                                                            p != "Foreground") {
    problems.not_supported("propagationPolicy", p, {"Background", "Foreground", "Orphan"});
  }
  if (!problems.empty()) return problems.to_error("meta.k8s.io", "DeleteOptions", "");
  const auto preconditions = options.preconditions();
  out.uid = preconditions.uid();
  out.resource_version = preconditions.resource_version();
  if ((preconditions.has_uid() && out.uid.empty()) ||
      (preconditions.has_resource_version() && out.resource_version.empty())) {
    return Error{Code::conflict, "no object matches an empty UID or resourceVersion precondition"};
  }
  // A deletion of a collection copies them for each object.
  constexpr std::size_t kMaxPreconditionBytes = 1024;
  if (out.uid.size() + out.resource_version.size() > kMaxPreconditionBytes) {
    return Error{Code::conflict,
                 "no object matches such a long UID or resourceVersion precondition"};
  }
  return out;
}

}  // namespace skiff::registry
