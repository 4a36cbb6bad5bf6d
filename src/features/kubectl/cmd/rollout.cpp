// kubectl scale and rollout.

#include "describe/description.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

namespace appsv1 = api::appsv1;
using api::ObjectPtr;
using api::Value;
using client::resources::kReplicaSets;

constexpr const char* kRevision = "deployment.kubernetes.io/revision";
constexpr const char* kChangeCause = "kubernetes.io/change-cause";

// The status of a rollout in kubectl's wording, and whether it has finished.
struct Progress {
  std::string text;
  bool done = false;
};

Result<Progress> progress_of_deployment(appsv1::Deployment d) {
  const auto status = d.status();
  const auto& name = d.name();
  if (api::find_condition(status, "Progressing").reason() == "ProgressDeadlineExceeded") {
    return bad_request("deployment \"" + name + "\" exceeded its progress deadline");
  }
  const std::string waiting = "Waiting for deployment \"" + name + "\" rollout to finish: ";
  const std::int64_t desired = d.spec().has_replicas() ? d.spec().replicas() : 1;
  const std::int64_t updated = status.updated_replicas();
  const std::int64_t total = status.replicas();
  const std::int64_t available = status.available_replicas();
  if (updated < desired) {
    return Progress{
        fmt::format("{}{} out of {} new replicas have been updated...", waiting, updated, desired)};
  }
  if (total > updated) {
    return Progress{
        fmt::format("{}{} old replicas are pending termination...", waiting, total - updated)};
  }
  if (available < updated) {
    return Progress{
        fmt::format("{}{} of {} updated replicas are available...", waiting, available, updated)};
  }
  return Progress{"deployment \"" + name + "\" successfully rolled out", true};
}

Progress progress_of_daemon_set(appsv1::DaemonSet d) {
  const auto status = d.status();
  const std::string waiting = "Waiting for daemon set \"" + d.name() + "\" rollout to finish: ";
  const std::int64_t desired = status.desired_number_scheduled();
  const std::int64_t updated = status.updated_number_scheduled();
  const std::int64_t available = status.number_available();
  if (updated < desired) {
    return {fmt::format("{}{} out of {} new pods have been updated...", waiting, updated, desired)};
  }
  if (available < desired) {
    return {fmt::format("{}{} of {} updated pods are available...", waiting, available, desired)};
  }
  return {"daemon set \"" + d.name() + "\" successfully rolled out", true};
}

Progress progress_of_stateful_set(appsv1::StatefulSet d) {
  const auto status = d.status();
  const std::int64_t desired = d.spec().has_replicas() ? d.spec().replicas() : 1;
  const std::int64_t ready = status.ready_replicas();
  const std::int64_t updated = status.updated_replicas();
  const auto& revision = status.update_revision();
  if (ready < desired) {
    return {fmt::format("Waiting for {} pods to be ready...", desired - ready)};
  }
  if (const auto rolling = d.spec().update_strategy().rolling_update(); rolling.has_partition()) {
    const std::int64_t partition = rolling.partition();
    if (updated < desired - partition) {
      return {
          fmt::format("Waiting for partitioned roll out to finish: {} out of {} new pods have "
                      "been updated...",
                      updated, desired - partition)};
    }
    return {fmt::format("partitioned roll out complete: {} new pods have been updated...", updated),
            true};
  }
  if (revision != status.current_revision()) {
    return {
        fmt::format("waiting for statefulset rolling update to complete {} pods at revision {}...",
                    updated, revision)};
  }
  return {fmt::format("statefulset rolling update complete {} pods at revision {}...",
                      status.current_replicas(), revision),
          true};
}

Result<Progress> progress_of(const api::Object& workload) {
  const auto unobserved = [](auto view) {
    return view.status().observed_generation() < view.generation();
  };
  const auto waiting = [](const std::string& kind) {
    return Progress{"Waiting for " + kind + " spec update to be observed..."};
  };
  if (workload.kind() == "DaemonSet") {
    const appsv1::DaemonSet set(workload.root());
    return unobserved(set) ? waiting("daemon set") : progress_of_daemon_set(set);
  }
  if (workload.kind() == "StatefulSet") {
    const appsv1::StatefulSet set(workload.root());
    return unobserved(set) ? waiting("statefulset") : progress_of_stateful_set(set);
  }
  const appsv1::Deployment deployment(workload.root());
  if (unobserved(deployment)) return waiting("deployment");
  return progress_of_deployment(deployment);
}

Task<Result<int>> rollout_status(Session* s, NamedResource named) {
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  const TimePoint deadline = s->deadline();
  std::string last_message;
  for (;;) {
    SKIFF_CO_TRY(const ObjectPtr object, co_await s->client.get(ref));
    SKIFF_CO_TRY(const Progress progress, progress_of(*object));
    if (progress.text != last_message) print_out("{}\n", progress.text);
    last_message = progress.text;
    if (progress.done) co_return 0;
    if (s->env.clock->now() >= deadline)
      co_return bad_request("timed out waiting for the condition");
    if (!s->request.wait) co_return 0;
    co_await s->env.clock->sleep_for(100ms);
  }
}

// The ReplicaSets of a Deployment, or the ControllerRevisions of another workload, by revision.
using Revisions = std::map<std::int64_t, ObjectPtr>;

Task<Result<Revisions>> revisions_of(Session* s, ObjectPtr workload) {
  client::Ref ref = kReplicaSets.in(s->ns);
  const bool is_deployment = workload->kind() == "Deployment";
  if (!is_deployment) ref.resource = "controllerrevisions";
  SKIFF_CO_TRY(const auto list, co_await s->client.list(ref, {}));
  Revisions out;
  for (const ObjectPtr& revision : list.items) {
    const api::ObjectView view(revision->root());
    const auto owner = api::controller_of(view);
    if (!owner.is_set() || owner.uid() != workload->uid()) continue;
    const std::int64_t number = is_deployment
                                    ? std::atoll(std::string(view.annotations()[kRevision]).c_str())
                                    : appsv1::ControllerRevision(revision->root()).revision();
    out[number] = revision;
  }
  co_return out;
}

// The data of a ControllerRevision is a patch with the template at the same path as in a
// ReplicaSet.
api::corev1::PodTemplateSpec template_of(const api::Object& revision) {
  const Value& data = appsv1::ControllerRevision(revision.root()).data();
  return appsv1::ReplicaSet(data.is_null() ? revision.root() : data).spec().template_();
}

Value template_to_restore(const api::Object& revision) {
  Value out = template_of(revision).json();
  out.erase("$patch");
  api::edit<api::corev1::PodTemplateSpec>(out).metadata().labels().erase("pod-template-hash");
  return out;
}

Task<Result<int>> rollout_history(Session* s, NamedResource named) {
  SKIFF_CO_TRY(const ObjectPtr workload,
               co_await s->client.get(s->ref_of(*named.resource, named.name)));
  SKIFF_CO_TRY(const Revisions revisions, co_await revisions_of(s, workload));
  if (const std::int64_t requested = s->request.options.revision; requested != 0) {
    if (!revisions.contains(requested))
      co_return bad_request("unable to find the specified revision");
    Description out;
    describe_template(out, template_of(*revisions.at(requested)));
    print_out("{} with revision #{}\n{}\n", display_name(*named.resource, named.name), requested,
              out.take());
    co_return 0;
  }
  print_out("{} \nREVISION  CHANGE-CAUSE\n", display_name(*named.resource, named.name));
  for (const auto& [number, revision] : revisions) {
    print_out("{:<9} {}\n", number, revision->annotations()[kChangeCause].as_string_or("<none>"));
  }
  print_out("\n");
  co_return 0;
}

Task<Result<int>> rollout_undo(Session* s, NamedResource named) {
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  SKIFF_CO_TRY(const ObjectPtr workload, co_await s->client.get(ref));
  SKIFF_CO_TRY(const Revisions revisions, co_await revisions_of(s, workload));
  const std::int64_t to_revision = s->request.to_revision;
  const auto target = to_revision == 0 && revisions.size() >= 2 ? std::prev(revisions.end(), 2)
                                                                : revisions.find(to_revision);
  if (target == revisions.end()) {
    co_return bad_request(
        to_revision == 0
            ? "no rollout history found for " + std::string(named.resource->singular) + " \"" +
                  named.name + "\""
            : fmt::format("unable to find specified revision {} in history", to_revision));
  }
  Value operations = Value::array();
  operations.push_back(Value::object({{"op", "replace"},
                                      {"path", "/spec/template"},
                                      {"value", template_to_restore(*target->second)}}));
  if (s->request.dry_run != DryRun::client) {
    const client::WriteOptions options = write_options(*s);
    SKIFF_CO_CHECK(
        co_await s->client.patch(ref, api::PatchType::json, std::move(operations), options));
  }
  print_result(*s, *named.resource, workload->root(), "rolled back");
  co_return 0;
}

// restart, pause, resume: one merge patch each.
Task<Result<int>> patch_rollout(Session* s, NamedResource named, std::string subcommand) {
  const bool dry_run = s->request.dry_run != DryRun::none;
  if (dry_run) co_return bad_request("rollout " + subcommand + " does not support --dry-run");
  Value patch = Value::object();
  if (subcommand == "restart") {
    const auto metadata = api::edit<appsv1::Deployment>(patch).spec().template_().metadata();
    metadata.annotations().set("kubectl.kubernetes.io/restartedAt",
                               format_time(s->env.clock->wall()));
  } else if (subcommand == "pause") {
    api::edit<appsv1::Deployment>(patch).spec().set_paused(true);
  } else {
    // A merge patch removes a field by setting it to null, which an editor cannot do.
    patch.member("spec").set("paused", Value());
  }
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  SKIFF_CO_CHECK(co_await s->client.patch(ref, api::PatchType::merge, std::move(patch)));
  const char* operation = subcommand == "restart" ? "restarted"
                          : subcommand == "pause" ? "paused"
                                                  : "resumed";
  print_out("{} {}\n", display_name(*named.resource, named.name), operation);
  co_return 0;
}

Task<Result<int>> run_rollout_subcommand(Session* s, NamedResource named,
                                         const std::string& subcommand) {
  if (subcommand == "status") return rollout_status(s, std::move(named));
  if (subcommand == "history") return rollout_history(s, std::move(named));
  if (subcommand == "undo") return rollout_undo(s, std::move(named));
  return patch_rollout(s, std::move(named), subcommand);
}

}  // namespace

Task<Result<int>> run_rollout(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  if (arguments.empty() || !lists_verb("history pause restart resume status undo", arguments[0])) {
    co_return bad_request("expected rollout history|pause|restart|resume|status|undo");
  }
  const std::string subcommand = arguments.front();
  arguments.erase(arguments.begin());
  if (arguments.empty() && s->request.files.empty())
    co_return bad_request("required resource not specified");
  s->request.all = true;  // a type without a name
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, std::move(arguments)));
  if (targets.empty()) print_err("No resources found in {} namespace.\n", s->ns);
  for (const Target& t : targets) {
    const api::Resource& r = *t.resource;
    const bool pauses = subcommand == "pause" || subcommand == "resume";
    const bool supported =
        r.is("apps", "deployments") ||
        (!pauses && (r.is("apps", "daemonsets") || r.is("apps", "statefulsets")));
    if (!supported)
      co_return bad_request(std::string(r.plural) + " do not support rollout " + subcommand);
    s->ns = t.ref.ns;
    SKIFF_CO_CHECK(
        co_await run_rollout_subcommand(s, NamedResource{t.resource, t.ref.name}, subcommand));
  }
  co_return 0;
}

Task<Result<int>> run_scale(Session* s) {
  if (s->request.replicas < 0) {
    co_return bad_request(
        "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  const std::int64_t expected = s->request.options.current_replicas;
  for (const Target& t : targets) {
    // The built-in kinds that can be scaled have this field where a Scale has it.
    const std::int64_t actual = api::autoscalingv1::Scale(t.object->root()).spec().replicas();
    if (expected >= 0 && expected != actual) {
      co_return bad_request(fmt::format("Expected replicas to be {}, was {}", expected, actual));
    }
    Value patch = Value::object();
    api::edit<api::autoscalingv1::Scale>(patch).spec().set_replicas(s->request.replicas);
    if (s->request.dry_run != DryRun::client) {
      const client::Ref ref = t.ref.sub("scale");
      const client::WriteOptions options = write_options(*s);
      SKIFF_CO_CHECK(
          co_await s->client.patch(ref, api::PatchType::merge, std::move(patch), options));
    }
    print_result(*s, *t.resource, t.object->root(), "scaled");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
