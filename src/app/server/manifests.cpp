#include "server/manifests.hpp"

#include <algorithm>

#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/linux/directory_watcher.hpp"
#include "skiff/registry/scan.hpp"

namespace skiff::app {
namespace {

using api::ObjectPtr;
using api::Value;

constexpr const char* kManager = "skiff-manifests";
constexpr const char* kNamespace = "kube-system";
const client::Ref kAddons{"k3s.cattle.io", "v1", "addons", kNamespace};

constexpr Duration kSettleDelay = 50ms;  // editors write in several steps
constexpr Duration kInitialRetry = 200ms;
constexpr Duration kLastRetry = 30s;
constexpr Duration kPollPeriod = 60s;  // fallback without inotify

constexpr const char* kDefinition = R"(
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: addons.k3s.cattle.io}
spec:
  group: k3s.cattle.io
  scope: Namespaced
  names: {plural: addons, singular: addon, kind: Addon, listKind: AddonList}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Source, type: string, jsonPath: .spec.source}
    - {name: Applied, type: string, jsonPath: '.status.conditions[?(@.type=="Applied")].status'}
    - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Applied")].message'}
    - {name: Checksum, type: string, jsonPath: .spec.checksum, priority: 10}
    schema:
      openAPIV3Schema:
        description: A file of a server's manifests directory, and what was applied from it.
        type: object
        properties:
          spec:
            description: The file and its checksum.
            type: object
            properties:
              source: {type: string, description: The path of the file.}
              checksum: {type: string, description: SHA-256 of the text that was applied last.}
          status:
            description: The Applied condition, and the objects that were applied from the file.
            type: object
            x-kubernetes-preserve-unknown-fields: true
)";

// Whether a manifest owns one of the object's fields. Takes the stored item, because components
// receive objects without managedFields.
bool is_applied_by_us(const registry::ItemPtr& item) {
  namespace scan = registry::scan;
  bool found = false;
  scan::elements(scan::find(item->value, {"metadata", "managedFields"}),
                 [&](std::string_view entry) {
                   found = scan::equals(scan::find(entry, {"manager"}), kManager);
                   return !found;
                 });
  return found;
}

const Value& applied_condition(const Value& addon) {
  return addon["status"]["conditions"][std::size_t{0}];
}

Value status_of(const std::vector<ManifestObject>& objects, Value condition) {
  Value list = Value::array();
  for (const ManifestObject& object : objects) list.push_back(object.to_record());
  Value status = Value::object();
  status.set("conditions", Value::array({std::move(condition)}));
  status.set("objects", std::move(list));
  return status;
}

}  // namespace

ManifestController::ManifestController(Env env, registry::Registry& registry, Options options)
    : env_(env),
      registry_(registry),
      options_(std::move(options)),
      direct_(registry, registry::master_user(kManager)),
      events_(env, client_, "manifests") {}

void ManifestController::start(TaskGroup& group) {
  events_.start(group);
  group.spawn("manifests", run());
}

Task<void> ManifestController::run() {
  sys::DirectoryWatcher notices(env_);
  std::vector<std::string> watched;
  Duration retry = kInitialRetry;
  for (;;) {
    auto read = [directories = options_.directories] { return read_manifests(directories); };
    ManifestFiles seen = co_await env_.blocking->run(std::move(read));
    const bool noticed = notices.watch(seen.directories);
    // Rescan to find files that were created in a new directory before it was watched.
    if (seen.directories != watched) {
      watched = seen.directories;
      continue;
    }
    const bool missing = seen.directories.size() < options_.directories.size();
    const bool blind = seen.has_links || missing || !noticed;
    const bool settled = co_await sync_files(std::move(seen));
    std::optional<Duration> limit;
    if (blind) limit = kPollPeriod;
    if (!settled) limit = retry;
    retry = settled ? kInitialRetry : std::min(retry * 2, kLastRetry);
    const bool changed = co_await notices.changed(limit);
    if (changed) co_await env_.clock->sleep_for(kSettleDelay);
  }
}

Task<void> ManifestController::keep(const ManifestRecord* record) {
  auto write = [path = options_.record, copy = *record] { return copy.write(path); };
  const Result<void> written = co_await env_.blocking->run(std::move(write));
  if (!written)
    log::warn("app", "failed to save the list of applied manifests", {{"error", written.error()}});
}

Task<bool> ManifestController::sync_files(ManifestFiles seen) {
  auto read = [path = options_.record] { return ManifestRecord::read(path); };
  const ManifestRecord before = co_await env_.blocking->run(std::move(read));
  const std::vector<std::string> removed = removed_manifests(before, seen);
  if (seen.files.empty() && removed.empty()) co_return true;
  Result<void> ready = co_await define_addons();
  if (ready) ready = co_await read_addons();
  if (!ready) {
    log::debug("app", "manifests cannot be applied yet", {{"error", ready.error()}});
    co_return false;
  }
  // Record the files before applying them, so that they are known after a crash.
  ManifestRecord record = before;
  for (const ManifestFile& file : seen.files) record.applied[file.name] = file.path;
  if (!(record == before)) co_await keep(&record);

  now_.clear();
  for (const ManifestFile& file : seen.files) {
    const auto documents = parse_manifest(file.text);
    if (!documents) continue;
    for (const Value& d : *documents) {
      now_[file.name].insert(placed(ManifestObject::of(d)).identity());
    }
  }
  bool settled = true;
  for (const ManifestFile& file : seen.files) {
    if (!co_await apply(&file)) settled = false;
  }
  for (const std::string& name : removed) {
    const Result<void> done = co_await remove_file(name);
    if (done) {
      record.applied.erase(name);
    } else {
      log::warn("app", "failed to delete the objects of a removed manifest",
                {{"addon", name}, {"error", done.error()}});
      settled = false;
    }
  }
  if (!removed.empty()) co_await keep(&record);
  co_return settled;
}

// The Addon CRD is created on demand, because most clusters have no manifests.
Task<Result<void>> ManifestController::define_addons() {
  if (defined_) co_return Result<void>();
  if (!registry_.catalog().find("k3s.cattle.io", "v1", "addons")) {
    Value definition = *api::parse_yaml(kDefinition);
    const client::Ref at = client::resources::kCustomResourceDefinitions;
    const auto created = co_await client_.create(at, std::move(definition));
    if (!created && created.error().code != Code::already_exists) co_return created.error();
    // The CRD is established by a controller, possibly on another server.
    if (!registry_.catalog().find("k3s.cattle.io", "v1", "addons")) {
      co_return Error{Code::unavailable, "the Addon CRD is not established yet"};
    }
  }
  defined_ = true;
  co_return Result<void>();
}

Task<Result<void>> ManifestController::read_addons() {
  const client::ListOptions all;
  SKIFF_CO_TRY(const client::List list, co_await client_.list(kAddons, all));
  addons_.clear();
  for (const ObjectPtr& addon : list.items) addons_.emplace(addon->name(), addon);
  co_return Result<void>();
}

ManifestObject ManifestController::placed(ManifestObject object) const {
  const auto gv = api::GroupVersion::parse(object.api_version);
  const auto resource =
      gv ? registry_.catalog().find_kind(gv->group, gv->version, object.kind) : api::ResourcePtr();
  if (!resource) return object;
  if (!resource->namespaced) object.ns.clear();
  if (resource->namespaced && object.ns.empty()) object.ns = "default";
  return object;
}

std::vector<ManifestObject> ManifestController::objects_of(const std::string& addon) const {
  std::vector<ManifestObject> out;
  const auto known = addons_.find(addon);
  if (known == addons_.end()) return out;
  for (const Value& record : (*known->second)["status"]["objects"].items()) {
    out.push_back(ManifestObject::from_record(record));
  }
  return out;
}

// An object that moves from one file to another stays.
std::set<std::string> ManifestController::wanted_by_others(const std::string& addon) const {
  std::set<std::string> out;
  for (const auto& [name, identities] : now_) {
    if (name != addon) out.insert(identities.begin(), identities.end());
  }
  for (const auto& [name, other] : addons_) {
    if (name == addon || now_.contains(name)) continue;
    for (const ManifestObject& object : objects_of(name)) out.insert(object.identity());
  }
  return out;
}

Task<bool> ManifestController::apply(const ManifestFile* file) {
  // Apply every file once after startup, and then only when it changes.
  const std::string state = file->name + " " + file->checksum + file->problem;
  if (settled_.contains(state) && addons_.contains(file->name)) co_return true;
  Outcome outcome;
  Result<std::vector<Value>> documents = Error{Code::not_found, file->problem};
  if (file->problem.empty()) documents = parse_manifest(file->text);
  if (documents) {
    outcome = co_await apply_objects(std::move(*documents));
    std::set<std::string> kept = wanted_by_others(file->name);
    kept.merge(std::set<std::string>(now_[file->name]));
    const Result<void> pruned = co_await prune(objects_of(file->name), &kept);
    if (!pruned && outcome.reason.empty()) {
      outcome.reason = "PruneFailed";
      outcome.message = pruned.error().message;
      outcome.may_recover = true;
    }
  } else {
    // Keep all objects of an unreadable file, so that a partial write deletes nothing.
    outcome.objects = objects_of(file->name);
    outcome.reason = file->problem.empty() ? "ParseManifestFailed" : "ReadManifestFailed";
    outcome.message = documents.error().message;
  }
  const bool settled = !outcome.may_recover;
  const Result<void> recorded = co_await note(file, std::move(outcome));
  if (!recorded) {
    log::warn("app", "failed to update Addon status",
              {{"file", file->path}, {"error", recorded.error()}});
    co_return false;
  }
  std::erase_if(settled_, [&](const std::string& s) { return s.starts_with(file->name + " "); });
  if (settled) settled_.insert(state);
  co_return settled;
}

Task<ManifestController::Outcome> ManifestController::apply_objects(std::vector<Value> documents) {
  Outcome out;
  std::vector<std::string> warnings;
  std::size_t failed = 0;
  for (Value& document : documents) {
    const ManifestObject object = placed(ManifestObject::of(document));
    out.objects.push_back(object);
    const Result<void> applied = co_await apply_object(std::move(document), &warnings);
    if (applied) continue;
    if (failed++ == 0) out.message = object.to_string() + ": " + applied.error().message;
  }
  if (failed != 0) {
    out.reason = "ApplyManifestFailed";
    out.may_recover = true;  // another manifest or a user may fix it
    if (failed > 1) out.message += " (and " + std::to_string(failed - 1) + " more)";
    co_return out;
  }
  for (const std::string& warning : warnings) {
    out.message += (out.message.empty() ? "warning: " : "; ") + warning;
  }
  co_return out;
}

Task<Result<void>> ManifestController::apply_object(Value document,
                                                    std::vector<std::string>* warnings) {
  const ManifestObject object = placed(ManifestObject::of(document));
  SKIFF_CO_TRY(const auto gv, api::GroupVersion::parse(object.api_version));
  registry::Target target;
  target.resource = registry_.catalog().find_kind(gv.group, gv.version, object.kind);
  if (!target.resource) {
    co_return Error{Code::not_found, "no matches for kind \"" + object.kind + "\" in version \"" +
                                         object.api_version + "\""};
  }
  target.ns = object.ns;
  target.name = object.name;
  if (!object.ns.empty()) document.member("metadata").set("namespace", object.ns);
  registry::WriteContext context;
  context.force = true;
  registry::User user;
  user.name = kManager;
  user.groups = {"system:masters", "system:authenticated"};
  context.user = std::make_shared<const registry::User>(std::move(user));
  context.manager = kManager;
  context.field_validation = registry::FieldValidation::warn;
  context.warnings = warnings;
  const auto written = co_await registry_.patch(std::move(target), api::PatchType::apply,
                                                std::move(document), std::move(context));
  if (!written) co_return written.error();
  co_return Result<void>();
}

Task<Result<void>> ManifestController::prune(std::vector<ManifestObject> objects,
                                             const std::set<std::string>* kept) {
  Result<void> out;
  // Delete in reverse order, so that namespaces and CRDs outlive their objects.
  for (auto object = objects.rbegin(); object != objects.rend(); ++object) {
    if (kept->contains(object->identity())) continue;
    ManifestObject one = *object;
    const Result<void> removed = co_await remove_object(std::move(one));
    if (!removed) out = annotate(removed.error(), object->to_string());
  }
  co_return out;
}

Task<Result<void>> ManifestController::remove_object(ManifestObject object) {
  SKIFF_CO_TRY(const auto gv, api::GroupVersion::parse(object.api_version));
  const auto resource = registry_.catalog().find_kind(gv.group, gv.version, object.kind);
  if (!resource) co_return Result<void>();  // went with its definition
  registry::Target target{resource, object.ns, object.name, ""};
  const auto present = co_await registry_.fetch(target, registry::ListOptions());
  if (!present && present.error().code == Code::not_found) co_return Result<void>();
  if (!present) co_return present.error();
  const ObjectPtr known = registry::object_of(*present);
  // Leave an object alone if another client has recreated it.
  if (known->deleting() || !is_applied_by_us(*present)) co_return Result<void>();
  client::DeleteOptions options;
  options.propagation_policy = "Background";
  options.uid = known->uid();
  const client::Ref at{gv.group,  gv.version,  std::string(resource->plural),
                       object.ns, object.name, ""};
  const auto removed = co_await client_.remove(at, options);
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  log::info("app", "deleted object that was removed from its manifest",
            {{"object", object.to_string()}});
  co_return Result<void>();
}

Task<Result<void>> ManifestController::remove_file(std::string name) {
  const auto known = addons_.find(name);
  if (known == addons_.end()) co_return Result<void>();
  const ObjectPtr addon = known->second;
  const std::set<std::string> kept = wanted_by_others(name);
  SKIFF_CO_CHECK(co_await prune(objects_of(name), &kept));
  const client::Ref at = kAddons.at(kNamespace, name);
  const auto removed = co_await client_.remove(at);
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  addons_.erase(name);
  std::erase_if(settled_, [&](const std::string& s) { return s.starts_with(name + " "); });
  log::info("app", "manifest removed", {{"file", (*addon)["spec"]["source"].as_string()}});
  co_return Result<void>();
}

// Writes the Addon, and an Event where something has changed.
Task<Result<void>> ManifestController::note(const ManifestFile* file, Outcome outcome) {
  const auto known = addons_.find(file->name);
  const Value none;
  const Value& before = known == addons_.end() ? none : known->second->root();
  const bool good = outcome.reason.empty();
  Value condition = Value::object({{"type", "Applied"}, {"status", good ? "True" : "False"}});
  condition.set("reason", good ? "AppliedManifest" : outcome.reason);
  condition.set("message", outcome.message);
  const Value& last = applied_condition(before);
  const bool same_status = last["status"] == condition["status"];
  condition.set("lastTransitionTime", api::transition_time(last, good ? "True" : "False",
                                                           format_time(env_.clock->wall())));
  Value next = Value::object({{"apiVersion", "k3s.cattle.io/v1"}, {"kind", "Addon"}});
  next.set("metadata", before["metadata"]);
  next.member("metadata").set("name", file->name);
  next.member("metadata").set("namespace", kNamespace);
  next.set("spec", Value::object({{"source", file->path}, {"checksum", file->checksum}}));
  const bool news = !(last["message"] == condition["message"]) || !same_status ||
                    !(before["spec"] == next["spec"]);
  next.set("status", status_of(outcome.objects, std::move(condition)));
  if (before["spec"] == next["spec"] && before["status"] == next["status"]) {
    co_return Result<void>();
  }
  const client::Ref at = before.is_null() ? kAddons : kAddons.at(kNamespace, file->name);
  Result<ObjectPtr> written = Error{};
  if (before.is_null()) {
    written = co_await client_.create(at, std::move(next));
  } else {
    written = co_await client_.update(at, std::move(next));
  }
  if (!written) co_return written.error();
  addons_.insert_or_assign(file->name, *written);
  if (!news) co_return Result<void>();
  const std::string what = good ? "Applied manifest at " : "Manifest at ";
  const std::string detail = outcome.message.empty() ? "" : ": " + outcome.message;
  events_.event(**written, good ? "Normal" : "Warning", good ? "AppliedManifest" : outcome.reason,
                what + file->path + detail);
  log::write(
      good ? log::Level::info : log::Level::warn, "app",
      good ? "manifest applied" : "failed to apply manifest",
      {{"file", file->path}, {"objects", outcome.objects.size()}, {"error", outcome.message}});
  co_return Result<void>();
}

}  // namespace skiff::app
