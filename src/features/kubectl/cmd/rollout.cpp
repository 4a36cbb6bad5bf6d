// kubectl rollout.

#include "skiff/features/kubectl/rollout.hpp"

#include "describe/description.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace appsv1 = api::appsv1;
using api::ObjectPtr;
using api::Value;
using client::resources::kReplicaSets;

constexpr const char* kRevision = "deployment.kubernetes.io/revision";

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

Result<Progress> progress_of(const api::Object& workload, std::int64_t revision) {
  // A StatefulSet has this field in the same place.
  if (appsv1::DaemonSet(workload.root()).spec().update_strategy().type() ==
      appsv1::DaemonSetUpdateStrategyType::kOnDelete) {
    return bad_request("rollout status needs the update strategy RollingUpdate");
  }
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
  const std::string running = deployment.annotations()[kRevision];
  if (revision > 0 && parse_integer(running) != revision) {
    return bad_request(fmt::format("the current revision is {}, not {}", running, revision));
  }
  if (unobserved(deployment)) return waiting("deployment");
  return progress_of_deployment(deployment);
}

Task<Result<void>> rollout_status(Session* s, Target target) {
  std::string last_message;
  const auto check = [&](const ObjectPtr& object) -> Result<bool> {
    if (!object || object->uid() != target.object->uid())
      return bad_request("object has been deleted");
    SKIFF_TRY(const Progress progress, progress_of(*object, s->request.options.revision));
    if (progress.text != std::exchange(last_message, progress.text))
      print_out("{}\n", progress.text);
    return progress.done || !s->request.wait;
  };
  SKIFF_CO_CHECK(co_await wait_until(s, target.ref, s->deadline(), check));
  co_return Result<void>();
}

// The ReplicaSets of a Deployment, or the ControllerRevisions of another workload, by revision.
using Revisions = std::map<std::int64_t, ObjectPtr>;

Task<Result<Revisions>> revisions_of(client::Client* client, ObjectPtr workload) {
  client::Ref ref = kReplicaSets.in(workload->ns());
  const bool is_deployment = workload->kind() == "Deployment";
  if (!is_deployment) ref.resource = "controllerrevisions";
  SKIFF_CO_TRY(const auto list, co_await client->list(ref, {}));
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

std::string template_text(const api::Object& revision) {
  Description out;
  describe_template(out, template_of(revision));
  return out.take();
}

Task<Result<void>> rollout_history(Session* s, Target target) {
  SKIFF_CO_TRY(const Revisions revisions, co_await revisions_of(&s->client, target.object));
  const std::string name = display_name(*target.resource, target.ref.name);
  const std::int64_t requested = s->request.options.revision;
  if (requested != 0 && !revisions.contains(requested)) {
    co_return bad_request("unable to find the specified revision");
  }
  if (!s->request.output.empty()) {
    for (const auto& [number, revision] : revisions) {
      if (requested == 0 || number == requested) print_result(*s, revision->root(), "");
    }
  } else if (requested != 0) {
    print_out("{} with revision #{}\n{}\n", name, requested,
              template_text(*revisions.at(requested)));
  } else {
    print_out("{} \nREVISION  CHANGE-CAUSE\n", name);
    for (const auto& [number, revision] : revisions) {
      print_out("{:<9} {}\n", number, revision->annotations()[kChangeCause].as_string_or("<none>"));
    }
    print_out("\n");
  }
  co_return Result<void>();
}

// Those of the ReplicaSet, except for the ones that kubectl and the controller maintain.
Value annotations_to_restore(const api::Object& deployment, const api::Object& revision) {
  Value out = revision.annotations().is_object() ? revision.annotations() : Value::object();
  for (const char* key :
       {kLastApplied, kRevision, "deployment.kubernetes.io/revision-history",
        "deployment.kubernetes.io/desired-replicas", "deployment.kubernetes.io/max-replicas",
        "deprecated.deployment.rollback.to"}) {
    out.erase(key);
    if (const Value* current = deployment.annotations().find(key)) out.set(key, *current);
  }
  return out;
}

WriteRequest rollback_patch(const api::Object& workload, const api::Object& revision) {
  Value operations = Value::array();
  const auto set = [&](const char* path, const Value& value) {
    operations.push_back(Value::object({{"op", "add"}, {"path", path}, {"value", value}}));
  };
  set("/spec/template", template_to_restore(revision));
  if (workload.kind() == "Deployment") {
    set("/metadata/annotations", annotations_to_restore(workload, revision));
  }
  return patch_with(api::PatchType::json, std::move(operations));
}

// The one with `number`, or for 0 the previous one.
Task<Result<std::pair<std::int64_t, ObjectPtr>>> revision_to_restore(client::Client* client,
                                                                     ObjectPtr workload,
                                                                     std::int64_t number) {
  SKIFF_CO_TRY(const Revisions revisions, co_await revisions_of(client, workload));
  if (number == 0 && revisions.size() < 2) {
    co_return bad_request(fmt::format("no rollout history found for {} \"{}\"",
                                      lower(workload->kind()), workload->name()));
  }
  const auto found = number == 0 ? std::prev(revisions.end(), 2) : revisions.find(number);
  if (found == revisions.end()) {
    co_return bad_request(fmt::format("unable to find specified revision {} in history", number));
  }
  co_return std::pair(found->first, found->second);
}

Task<Result<void>> rollout_undo(Session* s, Target target) {
  const appsv1::Deployment workload(target.object->root());
  if (workload.annotations().contains(kLastApplied)) {
    s->warn(
        fmt::format("a rollback of {}/{} does not update {}, which the next apply compares with",
                    target.ref.resource, target.ref.name, kLastApplied));
  }
  const std::int64_t number = s->request.to_revision;
  std::string operation = "rolled back";
  if (s->request.dry_run == DryRun::client) {
    SKIFF_CO_TRY(const auto found, co_await revision_to_restore(&s->client, target.object, number));
    operation = template_text(*found.second);
  } else {
    SKIFF_CO_TRY(const Rollback rollback,
                 co_await plan_rollback(&s->client, target.object, number));
    if (rollback.patch) {
      SKIFF_CO_CHECK(co_await send_write(s, target, *rollback.patch));
    } else {
      operation =
          fmt::format("skipped rollback (current template already matches revision {})", number);
    }
  }
  print_result(*s, workload.json(), operation);
  co_return Result<void>();
}

// restart, pause and resume.
Task<Result<void>> patch_rollout(Session* s, Target target, std::string subcommand) {
  SKIFF_CO_TRY(const auto patch, plan_rollout_patch(*target.resource, *target.object, subcommand,
                                                    s->env.clock->wall()));
  const std::string operation = subcommand == "restart" ? "restarted" : subcommand + "d";
  co_return co_await write_and_print(s, target, patch, operation);
}

Task<Result<void>> run_rollout_subcommand(Session* s, Target target, std::string subcommand) {
  SKIFF_CO_CHECK(check_rollout_subcommand(*target.resource, subcommand));
  if (subcommand == "status") co_return co_await rollout_status(s, target);
  if (subcommand == "history") co_return co_await rollout_history(s, target);
  if (subcommand == "undo") co_return co_await rollout_undo(s, target);
  co_return co_await patch_rollout(s, target, subcommand);
}

}  // namespace

Result<void> check_rollout_subcommand(const api::Resource& r, std::string_view subcommand) {
  const bool is_set = r.is("apps", "daemonsets") || r.is("apps", "statefulsets");
  if (!r.is("apps", "deployments") && (!is_set || lists_verb("pause resume", subcommand))) {
    return bad_request(fmt::format("{} do not support rollout {}", r.plural, subcommand));
  }
  return {};
}

Result<WriteRequest> plan_rollout_patch(const api::Resource& resource, const api::Object& workload,
                                        const std::string& subcommand, WallTime now) {
  const std::string name = display_name(resource, workload.name());
  Value next = workload.root();
  const auto spec = api::edit<appsv1::Deployment>(next).spec();
  if (const bool paused = spec.view().paused(); paused != (subcommand == "resume")) {
    return bad_request(
        fmt::format("failed to {} {}: it is {}paused", subcommand, name, paused ? "" : "not "));
  }
  if (subcommand == "restart") {
    spec.template_().metadata().annotations().set("kubectl.kubernetes.io/restartedAt",
                                                  format_time(now));
  } else {
    spec.set_paused(api::omit_empty(subcommand == "pause"));
  }
  SKIFF_TRY(WriteRequest patch, patch_between(resource, workload.root(), next));
  if (patch.object.empty())
    return bad_request(name + " was already restarted in this second; try again");
  return patch;
}

Task<Result<Rollback>> plan_rollback(client::Client* client, ObjectPtr workload,
                                     std::int64_t to_revision) {
  SKIFF_CO_TRY(const auto found, co_await revision_to_restore(client, workload, to_revision));
  const auto spec = appsv1::Deployment(workload->root()).spec();
  if (spec.paused())
    co_return bad_request("the deployment is paused; run rollout resume before rollout undo");
  Rollback rollback{found.first, template_to_restore(*found.second), std::nullopt};
  if (rollback.pod_template != spec.template_().json())
    rollback.patch = rollback_patch(*workload, *found.second);
  co_return rollback;
}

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
  if (targets.empty() && !s->failed) print_err("No resources found in {} namespace.\n", s->ns);
  for (const Target& t : targets) s->check(co_await run_rollout_subcommand(s, t, subcommand));
  co_return 0;
}

}  // namespace skiff::kubectl
