// kubectl scale and rollout.
#include <cstdio>
#include <set>

#include "describe/description.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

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

Result<Progress> progress_of_deployment(const api::Object& d) {
  const Value& status = d["status"];
  const std::string& name = d.name();
  const Value& progressing = api::find_condition(status, "Progressing");
  if (progressing["reason"].as_string() == "ProgressDeadlineExceeded") {
    return bad_request("deployment \"" + name + "\" exceeded its progress deadline");
  }
  const std::string waiting = "Waiting for deployment \"" + name + "\" rollout to finish: ";
  const std::int64_t wanted = d["spec"]["replicas"].as_int(1);
  const std::int64_t updated = status["updatedReplicas"].as_int();
  const std::int64_t all = status["replicas"].as_int();
  const std::int64_t available = status["availableReplicas"].as_int();
  if (updated < wanted) {
    return Progress{waiting + std::to_string(updated) + " out of " + std::to_string(wanted) +
                        " new replicas have been updated...",
                    false};
  }
  if (all > updated) {
    return Progress{
        waiting + std::to_string(all - updated) + " old replicas are pending termination...",
        false};
  }
  if (available < updated) {
    return Progress{waiting + std::to_string(available) + " of " + std::to_string(updated) +
                        " updated replicas are available...",
                    false};
  }
  return Progress{"deployment \"" + name + "\" successfully rolled out", true};
}

Progress progress_of_daemon_set(const api::Object& d) {
  const Value& status = d["status"];
  const std::string waiting = "Waiting for daemon set \"" + d.name() + "\" rollout to finish: ";
  const std::int64_t wanted = status["desiredNumberScheduled"].as_int();
  const std::int64_t updated = status["updatedNumberScheduled"].as_int();
  const std::int64_t available = status["numberAvailable"].as_int();
  if (updated < wanted) {
    return {waiting + std::to_string(updated) + " out of " + std::to_string(wanted) +
                " new pods have been updated...",
            false};
  }
  if (available < wanted) {
    return {waiting + std::to_string(available) + " of " + std::to_string(wanted) +
                " updated pods are available...",
            false};
  }
  return {"daemon set \"" + d.name() + "\" successfully rolled out", true};
}

Progress progress_of_stateful_set(const api::Object& d) {
  const Value& status = d["status"];
  const std::int64_t wanted = d["spec"]["replicas"].as_int(1);
  const std::int64_t ready = status["readyReplicas"].as_int();
  const std::int64_t updated = status["updatedReplicas"].as_int();
  const std::string& revision = status["updateRevision"].as_string();
  if (ready < wanted) {
    return {"Waiting for " + std::to_string(wanted - ready) + " pods to be ready...", false};
  }
  const std::int64_t kept = d["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_int();
  if (d["spec"]["updateStrategy"]["rollingUpdate"].has("partition")) {
    if (updated < wanted - kept) {
      return {"Waiting for partitioned roll out to finish: " + std::to_string(updated) +
                  " out of " + std::to_string(wanted - kept) + " new pods have been updated...",
              false};
    }
    return {"partitioned roll out complete: " + std::to_string(updated) +
                " new pods have been updated...",
            true};
  }
  if (revision != status["currentRevision"].as_string()) {
    return {"waiting for statefulset rolling update to complete " + std::to_string(updated) +
                " pods at revision " + revision + "...",
            false};
  }
  return {"statefulset rolling update complete " +
              std::to_string(status["currentReplicas"].as_int()) + " pods at revision " + revision +
              "...",
          true};
}

Result<Progress> progress_of(const api::Object& d) {
  const std::string& kind = d.kind();
  if (d["status"]["observedGeneration"].as_int() < d.generation()) {
    const char* what = kind == "DaemonSet"     ? "daemon set"
                       : kind == "StatefulSet" ? "statefulset"
                                               : "deployment";
    return Progress{std::string("Waiting for ") + what + " spec update to be observed...", false};
  }
  if (kind == "DaemonSet") return progress_of_daemon_set(d);
  if (kind == "StatefulSet") return progress_of_stateful_set(d);
  return progress_of_deployment(d);
}

Task<Result<int>> status(Session* s, Named named) {
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  SKIFF_CO_TRY(const Duration limit, parse_duration(s->request.timeout));
  const TimePoint end = limit > Duration(0) ? s->env.clock->now() + limit : TimePoint::max();
  std::string reported;
  for (;;) {
    SKIFF_CO_TRY(const ObjectPtr object, co_await s->client.get(ref));
    SKIFF_CO_TRY(const Progress progress, progress_of(*object));
    if (progress.text != reported) std::printf("%s\n", progress.text.c_str());
    reported = progress.text;
    std::fflush(stdout);
    if (progress.done) co_return 0;
    if (s->env.clock->now() >= end) co_return bad_request("timed out waiting for the condition");
    if (!s->request.wait) co_return 0;
    co_await s->env.clock->sleep_for(100ms);
  }
}

// A Deployment's ReplicaSets, the others' ControllerRevisions: by their numbers.
using RolloutRevision = std::map<std::int64_t, ObjectPtr>;

Task<Result<RolloutRevision>> revisions_of(Session* s, ObjectPtr workload) {
  const client::ListOptions all;
  client::Ref ref = kReplicaSets.in(s->ns);
  if (workload->kind() != "Deployment") ref.resource = "controllerrevisions";
  SKIFF_CO_TRY(const auto list, co_await s->client.list(ref, all));
  RolloutRevision out;
  for (const ObjectPtr& one : list.items) {
    const Value* owner = api::controller_of(one->root());
    if (owner == nullptr || (*owner)["uid"].as_string() != workload->uid()) continue;
    out[(*one)["revision"].as_int(std::atoll(one->annotations()[kRevision].as_string().c_str()))] =
        one;
  }
  co_return out;
}

Value template_of(const api::Object& past) {
  Value out = (past.root().has("data") ? past["data"] : past.root())["spec"]["template"];
  out.erase("$patch");
  if (Value* labels = out.member("metadata").find("labels")) labels->erase("pod-template-hash");
  return out;
}

Task<Result<int>> history(Session* s, Named named) {
  SKIFF_CO_TRY(const ObjectPtr d, co_await s->client.get(s->ref_of(*named.resource, named.name)));
  SKIFF_CO_TRY(const RolloutRevision past, co_await revisions_of(s, d));
  if (const std::int64_t wanted = s->request.options.number("revision"); wanted != 0) {
    if (!past.contains(wanted)) co_return bad_request("unable to find the specified revision");
    const api::Object& one = *past.at(wanted);
    Description out;
    describe_template(out, (one.root().has("data") ? one["data"] : one.root())["spec"]["template"]);
    fmt::print("{} with revision #{}\n{}\n", display_name(*named.resource, named.name), wanted,
               out.take());
    co_return 0;
  }
  std::printf("%s \nREVISION  CHANGE-CAUSE\n", display_name(*named.resource, named.name).c_str());
  for (const auto& [number, one] : past) {
    std::printf("%-9s %s\n", std::to_string(number).c_str(),
                std::string(one->annotations()[kChangeCause].as_string_or("<none>")).c_str());
  }
  std::printf("\n");
  co_return 0;
}

Task<Result<int>> rollout_undo(Session* s, Named named) {
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  SKIFF_CO_TRY(const ObjectPtr d, co_await s->client.get(ref));
  SKIFF_CO_TRY(const RolloutRevision past, co_await revisions_of(s, d));
  const std::int64_t want = s->request.to_revision;
  const auto target = want == 0 && past.size() >= 2 ? std::prev(past.end(), 2) : past.find(want);
  if (target == past.end()) {
    co_return bad_request(
        want == 0 ? "no rollout history found for " + std::string(named.resource->singular) +
                        " \"" + named.name + "\""
                  : "unable to find specified revision " + std::to_string(want) + " in history");
  }
  Value operation = Value::object();
  operation.set("op", "replace");
  operation.set("path", "/spec/template");
  operation.set("value", template_of(*target->second));
  Value operations = Value::array();
  operations.push_back(std::move(operation));
  if (s->request.dry_run != "client") {
    const client::WriteOptions options = write_options(*s);
    SKIFF_CO_CHECK(
        co_await s->client.patch(ref, api::PatchType::json, std::move(operations), options));
  }
  report(*s, *named.resource, d->root(), "rolled back");
  co_return 0;
}

// restart, pause, resume: one merge patch each.
Task<Result<int>> patch_rollout(Session* s, Named named, std::string what) {
  const bool dry = s->request.dry_run == "client" || s->request.dry_run == "server";
  if (dry) co_return bad_request("rollout " + what + " does not support --dry-run");
  Value patch = Value::object();
  if (what == "restart") {
    patch.member("spec")
        .member("template")
        .member("metadata")
        .member("annotations")
        .set("kubectl.kubernetes.io/restartedAt", format_time(s->env.clock->wall()));
  } else {
    patch.member("spec").set("paused", what == "pause" ? Value(true) : Value());
  }
  const client::Ref ref = s->ref_of(*named.resource, named.name);
  SKIFF_CO_CHECK(co_await s->client.patch(ref, api::PatchType::merge, std::move(patch)));
  const char* done = what == "restart" ? "restarted" : what == "pause" ? "paused" : "resumed";
  std::printf("%s %s\n", display_name(*named.resource, named.name).c_str(), done);
  co_return 0;
}

Task<Result<int>> roll(Session* s, Named named, const std::string& what) {
  if (what == "status") return status(s, std::move(named));
  if (what == "history") return history(s, std::move(named));
  if (what == "undo") return rollout_undo(s, std::move(named));
  return patch_rollout(s, std::move(named), what);
}

}  // namespace

Task<Result<int>> run_rollout(Session* s) {
  static const std::set<std::string> kCommands = {"history", "pause",  "restart",
                                                  "resume",  "status", "undo"};
  std::vector<std::string> words = s->request.words;
  if (words.empty() || !kCommands.contains(words.front())) {
    co_return bad_request("expected rollout history|pause|restart|resume|status|undo");
  }
  const std::string what = words.front();
  words.erase(words.begin());
  if (words.empty() && s->request.files.empty())
    co_return bad_request("required resource not specified");
  s->request.all = true;  // a type without a name
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, std::move(words)));
  if (targets.empty()) std::fprintf(stderr, "No resources found in %s namespace.\n", s->ns.c_str());
  for (const Target& t : targets) {
    const api::Resource& r = *t.resource;
    const bool pauses = what == "pause" || what == "resume";
    const bool can = r.is("apps", "deployments") ||
                     (!pauses && (r.is("apps", "daemonsets") || r.is("apps", "statefulsets")));
    if (!can) co_return bad_request(std::string(r.plural) + " do not support rollout " + what);
    s->ns = t.ref.ns;
    Named named{t.resource, t.ref.name};
    SKIFF_CO_CHECK(co_await roll(s, std::move(named), what));
  }
  co_return 0;
}

Task<Result<int>> run_scale(Session* s) {
  if (s->request.replicas < 0) {
    co_return bad_request(
        "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.words));
  const std::int64_t current = s->request.options.number("current-replicas");
  for (const Target& t : targets) {
    const std::int64_t now = (*t.object)["spec"]["replicas"].as_int();
    if (current >= 0 && current != now) {
      co_return bad_request("Expected replicas to be " + std::to_string(current) + ", was " +
                            std::to_string(now));
    }
    Value patch = Value::object();
    patch.member("spec").set("replicas", s->request.replicas);
    if (s->request.dry_run != "client") {
      const client::Ref ref = t.ref.sub("scale");
      const client::WriteOptions options = write_options(*s);
      SKIFF_CO_CHECK(
          co_await s->client.patch(ref, api::PatchType::merge, std::move(patch), options));
    }
    report(*s, *t.resource, t.object->root(), "scaled");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
