// kubectl cordon, uncordon and drain.

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/policy.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

using PodsByReason = std::map<std::string, std::vector<std::string>>;  // "ns/name"

std::string reasons_text(const PodsByReason& pods) {
  std::vector<std::string> parts;
  for (const auto& [reason, names] : pods) parts.push_back(reason + ": " + join(names, ", "));
  return join(parts, "; ");
}

struct PodVerdict {
  enum class Action : std::uint8_t { evict, skip, block };
  Action action = Action::evict;
  std::string reason = "";  // an error for `block`, else an optional warning
};

Task<PodVerdict> judge_pod(Session* s, ObjectPtr object) {
  using enum PodVerdict::Action;
  const Options& o = s->request.options;
  const api::corev1::Pod pod(object->root());
  if (pod.annotations().contains("kubernetes.io/config.mirror")) co_return PodVerdict{skip};
  if (api::is_pod_terminal(pod)) co_return PodVerdict{evict};
  const auto owner = api::controller_of(pod);
  if (owner.kind() == "DaemonSet" && owner.api_version().starts_with("apps/")) {
    const auto set =
        co_await s->client.get(client::resources::kDaemonSets.at(pod.ns(), owner.name()));
    if (set && o.ignore_daemonsets) co_return PodVerdict{skip, "ignoring DaemonSet-managed Pods"};
    if (set) {
      co_return PodVerdict{
          block, "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)"};
    }
    if (set.error().code != Code::not_found || !o.force)
      co_return PodVerdict{block, set.error().message};
  }
  if (!o.delete_emptydir_data &&
      std::ranges::any_of(pod.spec().volumes(), &api::corev1::Volume::has_empty_dir)) {
    co_return PodVerdict{
        block, "cannot delete Pods with local storage (use --delete-emptydir-data to override)"};
  }
  if (owner.is_set()) co_return PodVerdict{evict};
  if (o.force) co_return PodVerdict{evict, "deleting Pods that declare no controller"};
  co_return PodVerdict{block,
                       "cannot delete Pods that declare no controller (use --force to override)"};
}

Task<Result<void>> evict_pod(Session* s, ObjectPtr pod) {
  const Request& r = s->request;
  const client::Ref ref = client::resources::kPods.at(pod->key());
  const Target target{resource_of(*s, pod->root()), ref.sub("eviction")};
  api::Document<api::policyv1::Eviction> eviction;
  eviction.edit().metadata().set_name(ref.name).set_namespace(ref.ns);
  if (r.grace_period >= 0)
    eviction.edit().delete_options().set_grace_period_seconds(r.grace_period);
  for (;;) {
    print_out("evicting pod {}/{}{}\n", ref.ns, ref.name, dry_run_suffix(r));
    const auto result = co_await send_write(s, target, creation_of(eviction.json()));
    const Error& error = result.error();
    // The pods of a terminating namespace cannot be evicted, but are about to be deleted.
    if (result || error.code == Code::not_found || has_cause(error, "NamespaceTerminating")) break;
    if (error.code != Code::too_many_requests) co_return error;
    print_err("error when evicting pods/\"{}\" -n \"{}\" (will retry after 5s): {}\n", ref.name,
              ref.ns, error.message);
    co_await s->env.clock->sleep_for(5s);
  }
  if (r.dry_run != DryRun::none) co_return Result<void>();
  SKIFF_CO_CHECK(co_await wait_for_deletion(s, ref, pod->uid(), TimePoint::max()));
  print_out("pod/{} evicted\n", ref.name);
  co_return Result<void>();
}

Task<void> evict_in_time(Session* s, ObjectPtr pod, PodsByReason* failures) {
  const auto result =
      co_await race_for(evict_pod(s, pod), s->env.clock->sleep_until(s->deadline()));
  if (result && *result) co_return;
  const std::string reason =
      result ? result->error().message : "drain did not complete within the timeout";
  (*failures)[reason].push_back(pod->key().to_string());
}

Task<Result<void>> drain_node(Session* s, std::string node) {
  client::ListOptions options = api::select_by_node(node);
  options.label_selector = s->request.options.pod_selector;
  SKIFF_CO_TRY(const auto pods, co_await s->client.list(client::resources::kPods, options));
  std::vector<ObjectPtr> to_evict;
  PodsByReason failures;
  PodsByReason warnings;
  for (const ObjectPtr& pod : pods.items) {
    const auto [action, reason] = co_await judge_pod(s, pod);
    if (action == PodVerdict::Action::evict) to_evict.push_back(pod);
    PodsByReason& notes = action == PodVerdict::Action::block ? failures : warnings;
    if (!reason.empty()) notes[reason].push_back(pod->key().to_string());
  }
  if (!failures.empty()) co_return bad_request(reasons_text(failures));
  if (!warnings.empty()) s->warn(reasons_text(warnings));
  TaskGroup group(s->env.executor);
  for (const ObjectPtr& pod : to_evict) group.spawn("evict", evict_in_time(s, pod, &failures));
  co_await group.join();
  if (!failures.empty()) co_return bad_request(reasons_text(failures));
  co_return Result<void>();
}

// Returns the nodes that are now as asked. Changes none if one of them is missing.
Task<Result<std::vector<Target>>> set_schedulable(Session* s, bool schedulable) {
  SKIFF_CO_TRY(const auto nodes, co_await find_targets_of(s, "nodes", s->request.arguments));
  std::vector<Target> out;
  if (s->failed) co_return out;
  const std::string operation = schedulable ? "uncordoned" : "cordoned";
  for (const Target& node : nodes) {
    api::Value next = node.object->root();
    api::edit<api::corev1::Node>(next).spec().set_unschedulable(api::omit_empty(!schedulable));
    SKIFF_CO_TRY(const WriteRequest patch,
                 patch_between(*node.resource, node.object->root(), next));
    if (patch.object.empty()) {
      print_result(*s, next, "already " + operation);
    } else if (!s->check(co_await write_and_print(s, node, patch, operation))) {
      continue;
    }
    out.push_back(node);
  }
  co_return out;
}

}  // namespace

Task<Result<int>> run_cordon_or_uncordon(Session* s) {
  SKIFF_CO_CHECK(co_await set_schedulable(s, s->request.verb == "uncordon"));
  co_return 0;
}

Task<Result<int>> run_drain(Session* s) {
  SKIFF_CO_CHECK(api::LabelSelector::parse(s->request.options.pod_selector));
  SKIFF_CO_TRY(const auto nodes, co_await set_schedulable(s, false));
  for (const Target& node : nodes) {
    const Result<void> drained = co_await drain_node(s, node.ref.name);
    const std::string context = "unable to drain node \"" + node.ref.name + "\" due to error";
    if (s->check(annotate(drained, context))) print_result(*s, node.object->root(), "drained");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
