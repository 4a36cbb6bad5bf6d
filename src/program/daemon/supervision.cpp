#include "skiff/program/daemon/supervision.hpp"

#include "fault_injection.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/merge_patch.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::daemon {
namespace {

constexpr std::size_t kMaxQueuedIncidents = 100;
constexpr std::size_t kMaxPublishedWarnings = 20;
constexpr Duration kQuarantinePoll = 2s;
constexpr Duration kCrashWarningPeriod = 1h;
constexpr std::string_view kDiskAdvice = "; check the disk";  // ends the cause of an abort
constexpr const char* kQuarantineAnnotation = "skiff.io/quarantine";

std::optional<client::Ref> ref_of_subject(const Subject& subject) {
  std::vector<std::string> parts = split_nonempty<std::string>(subject.resource, "/");
  if (parts.size() == 2) parts.insert(parts.begin(), "");
  if (parts.size() != 3) return std::nullopt;
  return client::Ref{parts[0], parts[1], parts[2], subject.ns, subject.name};
}

// "deployments.apps", as kubectl accepts it.
std::string qualified_resource(const client::Ref& ref) {
  return ref.group.empty() ? ref.resource : ref.resource + "." + ref.group;
}

std::string describe_subject(const Subject& subject) {
  const auto ref = ref_of_subject(subject);
  if (ref && subject.name.empty()) {
    return "every other object of " + qualified_resource(*ref) +
           (subject.ns.empty() ? "" : " in the namespace " + subject.ns);
  }
  return (ref ? qualified_resource(*ref) : "key") + " " +
         api::NamespacedName{subject.ns, subject.name}.to_string();
}

// The problem that `suspect` has, or is suspected of.
std::string describe_suspect(const Suspect& suspect, const std::string& node, bool is_paused) {
  if (suspect.ns.empty()) {
    return fmt::format("requests ({}) are refused on {}: skiff died while it served them",
                       suspect.object, node);
  }
  return fmt::format(
      "namespace {} is {} on {}: skiff died while it worked on it{}", suspect.ns,
      is_paused ? "paused" : "a suspect", node,
      suspect.object.empty() ? "" : ", mostly on " + std::string(trim(suspect.object)));
}

}  // namespace

Supervision::Supervision(Env env, const std::string& data_dir, std::string node_name)
    : supervisor_(env),
      data_dir_(data_dir),
      history_(data_dir),
      retry_became_due_(env.executor),
      node_name_(std::move(node_name)),
      started_(env.clock->now()),
      crash_report_(history_.archive_latest(env.clock->wall())),
      incident_added_(env.executor) {
  supervisor_.on_incident([this](const Subject& s, std::string_view reason, std::string message) {
    enqueue({s, std::string(reason), s.component + ": " + message});
  });
  if (!crash_report_.empty()) {
    enqueue({{}, "Crashed", "skiff crashed and was restarted; the report is " + crash_report_});
  }
  for (const Subject& subject : history_.quarantined()) {
    log::error("process", "quarantining an object that crashed skiff repeatedly",
               {{"object", describe_subject(subject)}, {"component", subject.component}});
    supervisor_.quarantine(subject);
    if (subject.name.empty()) continue;
    enqueue({subject, "Quarantined",
             subject.component + ": skipping the object, which crashed skiff repeatedly"});
  }
}

void Supervision::start(TaskGroup& group, client::Client& client, bool annotate_node) {
  client_ = &client;
  events_ = std::make_unique<client::EventRecorder>(env(), client, "skiff", node_name_);
  report_paused_namespaces();
  start_fault_injection(&supervisor_, group);
  supervise(env(), "incident-reporter", group, [this, annotate_node](TaskGroup& tasks) {
    events_->start(tasks);
    tasks.spawn("incidents", record_incidents());
    tasks.spawn("quarantine", watch_quarantine(annotate_node));
    if (loop_->is_on_probation()) tasks.spawn("crash loop", watch_crash_loop());
  });
}

void Supervision::stop_restarting() {
  supervisor_.stop_restarting();
  if (loop_) loop_->end_run();
}

// Without a webhook or a policy, the API server would admit what that denies.
bool Supervision::lacks_admission_object() const {
  return std::ranges::any_of(supervisor_.quarantined(), [](const Subject& s) {
    return s.operation == kLoadOperation && s.resource.starts_with("admissionregistration.k8s.io/");
  });
}

void Supervision::begin_run() {
  std::optional<CrashReport> report;
  if (!crash_report_.empty()) report = parse_crash_report(files::read_or_empty(crash_report_));
  const auto least =
      lacks_admission_object() ? Restriction::administrators_only : Restriction::none;
  const CrashLoopState& state = loop_.emplace(data_dir_, report, started_, least).state();
  load_injected_faults(&supervisor_);
  if (report && report->cause.ends_with(kDiskAdvice)) {  // no bug
    const std::string cause = report->cause.substr(0, report->cause.size() - kDiskAdvice.size());
    report_repair(data_dir_, "a temporary file", "skiff " + cause + ", and restarted without it");
    crash_report_.clear();
  }
  if (!state.is_reduced()) return;
  supervisor_.pause([state](const Activity::View& work) { return state.skips(work); });
  for (const auto& [problem, advice] : crash_loop_warnings()) {
    log::error("process", problem, {{"advice", advice}});
    warn_about_node("CrashLoop", problem);
  }
}

void Supervision::report_paused_namespaces() {
  if (is_api_only()) return;
  const CrashLoopState& state = loop_->state();
  for (const Suspect& suspect : state.paused) {
    if (suspect.ns.empty()) continue;
    api::Document<api::corev1::Namespace> ns;
    ns.edit().metadata().set_name(suspect.ns).set_namespace(suspect.ns);  // where the Event goes
    events_->event(ns.json(), "Warning", "NamespacePaused",
                   "skiff on " + node_name_ + " died repeatedly while it worked on this " +
                       "namespace, and leaves it alone for " +
                       api::format_go_duration(state.pause()));
  }
}

Task<void> Supervision::watch_crash_loop() {
  if (!loop_->state().is_reduced()) {
    co_await env().clock->sleep_for(loop_->state().probation());
    co_return loop_->end_probation();
  }
  co_await race(env().clock->sleep_for(loop_->state().pause()), wait_suspects_deleted());
  request_retry();
}

void Supervision::request_retry() {
  retry_due_ = true;
  retry_became_due_.notify_all();
}

Task<void> Supervision::wait_suspects_deleted() {
  if (lacks_admission_object()) {
    while (lacks_admission_object()) co_await env().clock->sleep_for(kQuarantinePoll);
    co_return;
  }
  const std::vector<Suspect>& paused = loop_->state().paused;
  if (std::ranges::count(paused, "", &Suspect::ns) > 0)  // a client cannot be deleted
    co_return co_await env().clock->sleep_for(loop_->state().pause());
  for (bool deleted = false; !deleted;) {
    co_await env().clock->sleep_for(kQuarantinePoll);
    deleted = !paused.empty();
    for (const Suspect& suspect : paused) {
      const auto ns = co_await client_->get(client::resources::kNamespaces.at("", suspect.ns));
      const bool is_agent = !ns && ns.error().code == Code::forbidden;
      if (is_agent) co_await env().clock->sleep_for(loop_->state().pause());
      deleted = deleted && !ns && ns.error().code == Code::not_found;
    }
  }
}

Task<void> Supervision::wait_for_retry() {
  while (!retry_due_) co_await retry_became_due_.wait();
  log::info("process", "restarting to resume what was paused");
  loop_->prepare_retry();
}

cmdutil::StatusWarnings Supervision::crash_loop_warnings() const {
  cmdutil::StatusWarnings out;
  if (!loop_ || !loop_->state().is_reduced()) return out;
  const std::string retry = "; skiff tries again " +
                            api::format_go_duration(loop_->state().pause()) +
                            " after its start, or when you restart it";
  if (is_api_only()) {
    out.push_back({node_name_ + " runs no kubelet, proxy, controller or scheduler, because " +
                       "skiff died repeatedly; its pods keep running",
                   "delete large or new objects, or raise the memory limit" + retry});
  }
  if (restriction() >= Restriction::administrators_only) {
    out.push_back({node_name_ + " serves only administrators" +
                       (restriction() == Restriction::no_extensions
                            ? ", without custom resources, aggregated APIs, webhooks and policies"
                            : ""),
                   "delete what is named here or was created last, and stop new clients" + retry});
  }
  for (const Suspect& suspect : loop_->state().paused) {
    out.push_back({describe_suspect(suspect, node_name_, !is_api_only()),
                   (suspect.ns.empty()
                        ? "stop the client that sends them, or remove its permissions"
                        : "look for large or new objects in it, and delete them or the namespace") +
                       retry});
  }
  return out;
}

void Supervision::enqueue(Incident incident) {
  if (incidents_.size() >= kMaxQueuedIncidents) return;  // it is in the log and the metrics
  incidents_.push_back(std::move(incident));
  incident_added_.notify_all();
}

// An Event is about the object if that can be read, and otherwise about this node.
Task<void> Supervision::record_incidents() {
  for (;;) {
    while (incidents_.empty()) co_await incident_added_.wait();
    Incident incident = std::move(incidents_.front());
    incidents_.pop_front();
    if (const auto ref = ref_of_subject(incident.subject)) {
      const auto object = co_await client_->get(*ref);
      if (object) {
        events_->event(**object, "Warning", incident.reason, std::move(incident.message));
        continue;
      }
    }
    if (!incident.subject.name.empty()) {
      incident.message += " (" + describe_subject(incident.subject) + ")";
    }
    api::Document<api::corev1::Node> node;
    // kubectl describe looks for a node's Events under its name as UID, as kubelets write them.
    node.edit().metadata().set_name(node_name_).set_uid(node_name_);
    events_->event(node.json(), "Warning", incident.reason, std::move(incident.message));
  }
}

Task<void> Supervision::watch_quarantine(bool annotate_node) {
  std::optional<std::size_t> published;
  for (;;) {
    const std::vector<Subject> subjects = supervisor_.quarantined();
    if (annotate_node && published != subjects.size()) {
      if (co_await publish_quarantine()) published = subjects.size();
    }
    if (subjects.empty() && (!annotate_node || published == 0U)) co_return;
    for (const Subject& subject : subjects) co_await release_if_deleted(subject);
    co_await env().clock->sleep_for(kQuarantinePoll);
  }
}

Task<void> Supervision::release_if_deleted(Subject subject) {
  const auto ref = ref_of_subject(subject);
  if (!ref) co_return;
  if (subject.name.empty()) {
    const auto is_cause = [&](const Subject& s) {
      return !s.name.empty() && whole_namespace(s) == subject;
    };
    if (std::ranges::any_of(supervisor_.quarantined(), is_cause)) co_return;
    supervisor_.release(subject);
    if (subject.operation == kLoadOperation) request_retry();  // which loads the other objects
    co_return;
  }
  const auto object = co_await client_->get(*ref);
  // A node may not read a pod that is no longer bound to it.
  const bool gone =
      !object && (object.error().code == Code::not_found ||
                  (object.error().code == Code::forbidden && ref->resource == "pods"));
  const bool knows_uid = subject.operation != kLoadOperation;
  if (object ? !knows_uid || (*object)->uid() == subject.uid : !gone) co_return;
  log::info("process", "quarantined object deleted", {{"object", describe_subject(subject)}});
  supervisor_.release(subject);
  const Result<void> written =
      co_await env().blocking->run([this, &subject] { return history_.forget(subject); });
  if (written) co_return;
  log::warn("process", "failed to write the quarantine list", {{"error", written.error()}});
}

Task<bool> Supervision::publish_quarantine() {
  const client::Ref ref = client::resources::kNodes.at("", node_name_);
  const auto node = co_await client_->get(ref);
  cmdutil::StatusWarnings warnings = quarantine_warnings();
  if (!node) co_return warnings.empty() && node.error().code == Code::not_found;
  if (warnings.size() > kMaxPublishedWarnings) warnings.resize(kMaxPublishedWarnings);
  const std::string text = warnings.empty() ? "" : api::record_json(warnings);
  if ((*node)->annotations()[kQuarantineAnnotation].as_string() == text) co_return true;
  api::Value patch = api::Value::object();
  api::patch_annotation(api::edit<api::corev1::Node>(patch).metadata(), kQuarantineAnnotation,
                        text);
  const auto patched = co_await client_->patch(ref, api::PatchType::merge, std::move(patch));
  co_return patched.has_value();
}

Result<void> Supervision::check() const {
  if (restriction() >= Restriction::administrators_only)
    return unavailable("serving only administrators, because skiff died repeatedly");
  std::vector<std::string> names;
  for (const Supervisor::Failure& failure : supervisor_.failures()) {
    names.push_back(failure.component);
  }
  if (names.empty()) return {};
  return unavailable("restarting " + join(names, ", "));
}

cmdutil::StatusWarnings Supervision::quarantine_warnings() const {
  cmdutil::StatusWarnings out = crash_loop_warnings();
  for (const Subject& subject : supervisor_.quarantined()) {
    std::string advice = "upgrade skiff, or remove " + history_.counts_path() + " and restart it";
    const auto ref = ref_of_subject(subject);
    if (ref && subject.name.empty()) {
      out.push_back(
          {describe_subject(subject) + " is quarantined: several crashed " + subject.component +
               " on " + node_name_,
           "delete the objects that are named here, and all others like them; or " + advice});
      continue;
    }
    if (ref) {
      // Nothing would stop the containers and confirm a graceful deletion.
      const bool force =
          subject.component == "kubelet" && ref->resource == "pods" && subject.operation != "sync";
      // Its custom resources are not served, so nothing can delete them first.
      const bool has_finalizer =
          subject.operation == kLoadOperation && ref->resource == "customresourcedefinitions";
      advice = "skiff kubectl delete " + qualified_resource(*ref) + " " + subject.name +
               (subject.ns.empty() ? "" : " -n " + subject.ns) + (force ? " --force" : "") +
               (has_finalizer ? " --wait=false, and then remove its finalizers" : "") + "; or " +
               advice;
    }
    out.push_back({describe_subject(subject) + " is quarantined: it crashed " + subject.component +
                       " on " + node_name_ + " repeatedly",
                   std::move(advice)});
  }
  return out;
}

cmdutil::StatusWarnings Supervision::warnings() const {
  cmdutil::StatusWarnings out = quarantine_warnings();
  for (const Supervisor::Failure& failure : supervisor_.failures()) {
    out.push_back({failure.component + " on " + node_name_ + " failed: " + failure.error,
                   "it restarts automatically; report this as a bug"});
  }
  if (!crash_report_.empty() && env().clock->now() - started_ < kCrashWarningPeriod) {
    out.push_back({"server " + node_name_ + " was restarted after a crash",
                   "report this as a bug, with " + crash_report_});
  }
  return out;
}

}  // namespace skiff::daemon
