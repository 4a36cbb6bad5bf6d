#include "manifests.hpp"

#include <algorithm>

#include "skiff/api/applied_nulls.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/linux/directory_watcher.hpp"

namespace skiff::manifests {
namespace {

using api::ObjectPtr;
using api::Value;
using api::k3sv1::Addon;

constexpr const char* kManager = "skiff-manifests";
constexpr const char* kPruneAnnotation = "skiff.io/prune";
constexpr const char* kNamespace = "kube-system";
const client::Ref kAddons{"k3s.cattle.io", "v1", "addons", kNamespace};

constexpr Duration kDebounceDelay = 50ms;  // editors write in several steps
constexpr Duration kInitialRetry = 200ms;
constexpr Duration kResyncPeriod = 15s;  // as in k3s
constexpr Duration kPruneDelay = 30s;    // for which no file may have changed
constexpr Duration kPollPeriod = 60s;    // fallback without inotify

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

// Whether a manifest owns one of the object's fields.
bool is_applied_by_us(const registry::ItemPtr& item) {
  const api::ObjectPtr object = registry::object_of(item);
  return std::ranges::any_of(object->managed_entries().items(), [](const api::Value& entry) {
    return api::metav1::ManagedFieldsEntry(entry).manager() == kManager;
  });
}

std::string summarize_objects(const std::vector<ManifestObject>& objects) {
  const std::size_t more = objects.size() - 1;
  return objects.front().to_string() + (more == 0 ? "" : fmt::format(" and {} more", more));
}

// The error of a value with the wrong type ends with that value, and an Addon's status and Events
// have more readers than a Secret.
std::string describe_failure(const ManifestObject& object, std::string_view error) {
  if (object.kind == "Secret") error = error.substr(0, error.find(", got &"));
  return fmt::format("{}: {}", object.to_string(), error);
}

// Whether deleting an object of this kind can delete data. What the controller of a custom resource
// deletes is unknown: for a HelmChart, it is a release with its claims.
bool may_hold_data(const api::Resource& resource) {
  return resource.custom != nullptr || resource.is("", "namespaces") ||
         resource.is("", "persistentvolumeclaims") || resource.is("", "persistentvolumes") ||
         resource.is("apiextensions.k8s.io", "customresourcedefinitions");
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
  sys::DirectoryWatcher watcher(env_);
  std::vector<std::string> watched;
  Backoff backoff(kInitialRetry, kResyncPeriod);
  for (;;) {
    ManifestFiles scan_result = co_await env_.blocking->run(
        [directories = options_.directories] { return read_manifests(directories); });
    if (options_.ignored) {
      std::erase_if(scan_result.files, [&](const auto& f) { return options_.ignored(f.path); });
    }
    const bool watching = watcher.watch(scan_result.directories);
    // Rescan to find files that were created in a new directory before it was watched.
    if (scan_result.directories != watched) {
      watched = scan_result.directories;
      continue;
    }
    const bool missing = scan_result.directories.size() < options_.directories.size();
    const bool must_poll = scan_result.has_links || missing || !watching;
    const bool in_sync = co_await sync_files(std::move(scan_result));
    std::optional<Duration> limit;
    if (must_poll) limit = kPollPeriod;
    if (!addons_.empty()) limit = kResyncPeriod;
    if (!in_sync) limit = backoff.next();
    if (in_sync) backoff.reset();
    if (co_await watcher.changed(limit)) co_await env_.clock->sleep_for(kDebounceDelay);
  }
}

Task<void> ManifestController::save_record(const ManifestRecord* record) {
  if (options_.record.empty()) co_return;
  const Result<void> written = co_await env_.blocking->run(
      [path = options_.record, copy = *record] { return copy.write(path); });
  if (!written)
    log::warn("manifests", "failed to save the list of applied manifests",
              {{"error", written.error()}});
}

Task<bool> ManifestController::sync_files(ManifestFiles scan_result) {
  const ManifestRecord before =
      co_await env_.blocking->run([path = options_.record] { return ManifestRecord::read(path); });
  const std::vector<std::string> removed = removed_manifests(before, scan_result);
  if (scan_result.files.empty() && removed.empty()) {
    addons_.clear();
    versions_.clear();
    co_return true;
  }
  Result<void> ready = co_await create_addon_crd();
  if (ready) ready = co_await read_addons();
  if (!ready) {
    log::debug("manifests", "manifests cannot be applied yet", {{"error", ready.error()}});
    co_return false;
  }
  // Record the files before applying them, so that they are known after a crash.
  ManifestRecord record = before;
  for (const ManifestFile& file : scan_result.files) record.applied[file.name] = file.path;
  if (!(record == before)) co_await save_record(&record);

  const ManifestRecord applying = record;

  update_versions(scan_result);
  bool in_sync = true;
  for (const ManifestFile& file : scan_result.files) {
    const Result<void> synced = co_await sync_file(&file);
    if (!synced) {
      log::warn("manifests", "failed to sync a manifest",
                {{"file", file.path}, {"error", synced.error()}});
    }
    in_sync = in_sync && synced && versions_.at(file.name).done;
  }
  for (const std::string& name : removed) {
    const Result<bool> gone = co_await sync_missing_file(name);
    if (gone && *gone) record.applied.erase(name);
    if (gone) continue;
    log::warn("manifests", "failed to update the Addon of a missing manifest",
              {{"addon", name}, {"error", gone.error()}});
    in_sync = false;
  }
  if (!(record == applying)) co_await save_record(&record);
  co_return in_sync;
}

void ManifestController::update_versions(const ManifestFiles& scan_result) {
  auto earlier = std::exchange(versions_, {});
  desired_.clear();
  for (const ManifestFile& file : scan_result.files) {
    Version& version = versions_[file.name];
    auto known = earlier.extract(file.name);
    if (known && known.mapped().checksum == file.checksum &&
        known.mapped().read_error == file.read_error) {
      version = std::move(known.mapped());
    } else {
      changed_at_ = env_.clock->now();
      version.checksum = file.checksum;
      version.read_error = file.read_error;
      if (!file.read_error.empty()) continue;
      const auto documents = parse_manifest(file.text);
      if (!documents) version.parse_error = documents.error().message;
      if (!documents) continue;
      for (const Value& document : *documents)
        version.objects.push_back(ManifestObject::of(document));
    }
    for (const ManifestObject& object : version.objects)
      desired_.insert(with_namespace(object).identity());
  }
  if (!earlier.empty()) changed_at_ = env_.clock->now();
}

// The Addon CRD is created on demand, because most clusters have no manifests.
Task<Result<void>> ManifestController::create_addon_crd() {
  if (!registry_.catalog().find("k3s.cattle.io", "v1", "addons")) {
    Value definition = *api::parse_yaml(kDefinition);
    const client::Ref at = client::resources::kCustomResourceDefinitions;
    SKIFF_CO_CHECK(
        ignore_error(Code::already_exists, co_await client_.create(at, std::move(definition))));
    // The CRD is established by a controller, possibly on another server.
    if (!registry_.catalog().find("k3s.cattle.io", "v1", "addons")) {
      co_return Error{Code::unavailable, "the Addon CRD is not established yet"};
    }
  }
  co_return Result<void>();
}

Task<Result<void>> ManifestController::read_addons() {
  SKIFF_CO_TRY(const client::List list, co_await client_.list(kAddons, {}));
  addons_.clear();
  for (const ObjectPtr& addon : list.items) addons_.emplace(addon->name(), api::Ptr<Addon>(addon));
  co_return Result<void>();
}

api::ResourcePtr ManifestController::resource_of(const ManifestObject& object) const {
  const auto gv = api::GroupVersion::parse(object.api_version);
  if (!gv) return {};
  return registry_.catalog().find_kind(gv->group, gv->version, object.kind);
}

ManifestObject ManifestController::with_namespace(ManifestObject object) const {
  const api::ResourcePtr resource = resource_of(object);
  if (!resource) return object;
  if (!resource->namespaced) object.ns.clear();
  if (resource->namespaced && object.ns.empty()) object.ns = "default";
  return object;
}

ManifestController::Objects ManifestController::objects_of(
    api::ListView<api::k3sv1::ObjectReference> references) const {
  Objects out;
  for (const auto reference : references) {
    out.push_back(with_namespace(ManifestObject::from_reference(reference)));
  }
  return out;
}

// Applies a file once after startup and after each change, and in between only what is missing.
Task<Result<void>> ManifestController::sync_file(const ManifestFile* file) {
  Version& version = versions_.at(file->name);
  const auto addon = addons_.find(file->name);
  const bool known = version.done && addon != addons_.end();
  Outcome outcome;
  // The Addon may be that of a missing file with the same name, whose objects stay.
  if (addon != addons_.end() && addon->second->spec().source() == file->path) {
    outcome.objects = objects_of(addon->second->status().objects());
    outcome.removed = objects_of(addon->second->status().removed_objects());
  }
  if (!version.usable()) {
    if (known) co_return Result<void>();
    outcome.reason = version.read_error.empty() ? "ParseManifestFailed" : "ReadManifestFailed";
    outcome.message = version.read_error + version.parse_error;
    SKIFF_CO_CHECK(co_await update_addon(file, std::move(outcome)));
    version.done = true;
    co_return Result<void>();
  }
  std::set<std::string> missing;
  if (known) {
    SKIFF_CO_TRY(missing, co_await find_missing(version.objects));
    if (missing.empty() && outcome.removed.empty()) co_return Result<void>();
  }
  Objects earlier = std::move(outcome.removed);
  earlier.insert(earlier.end(), outcome.objects.begin(), outcome.objects.end());
  version.done = false;
  outcome.message = version.warnings;
  if (!known || !missing.empty()) {
    SKIFF_CO_TRY(std::vector<Value> documents, parse_manifest(file->text));
    outcome = co_await apply_objects(std::move(documents), std::move(missing));
    version.warnings = outcome.message;
  }
  // An object may have been moved to a file that is still being written.
  const bool prunes =
      outcome.reason.empty() && env_.clock->now() - changed_at_ >= kPruneDelay &&
      std::ranges::all_of(versions_, [](const auto& v) { return v.second.usable(); });
  SKIFF_CO_TRY(const Objects still_present, co_await find_removed(std::move(earlier)));
  outcome.removed.clear();
  for (const ManifestObject& object : still_present) {
    Result<bool> deleted = false;
    if (prunes) deleted = co_await prune(object);
    if (!deleted || !*deleted) outcome.removed.push_back(object);
    if (deleted) continue;
    outcome.reason = "PruneFailed";
    outcome.message = object.to_string() + ": " + deleted.error().message;
  }
  const bool applied = outcome.reason.empty();
  if (applied && !outcome.removed.empty()) {
    outcome.message += outcome.message.empty() ? "" : "; ";
    outcome.message +=
        "removed from the file but not deleted: " + summarize_objects(outcome.removed);
  }
  SKIFF_CO_CHECK(co_await update_addon(file, std::move(outcome)));
  version.done = applied;  // another manifest or a user may fix a failure
  co_return Result<void>();
}

Task<Result<registry::ItemPtr>> ManifestController::fetch(ManifestObject object) {
  registry::Target target{resource_of(object), object.ns, object.name, ""};
  if (!target.resource) co_return registry::ItemPtr();
  Result<registry::ItemPtr> item =
      co_await registry_.fetch(std::move(target), registry::ListOptions());
  if (!item && item.error().code == Code::not_found) co_return registry::ItemPtr();
  co_return item;
}

Task<Result<std::set<std::string>>> ManifestController::find_missing(Objects objects) {
  std::set<std::string> out;
  for (ManifestObject& object : objects) {
    object = with_namespace(object);
    // These end, and are then deleted by their controllers. They must not run again.
    const api::ResourcePtr resource = resource_of(object);
    if (resource && (resource->is("batch", "jobs") || resource->is("", "pods"))) continue;
    SKIFF_CO_TRY(const registry::ItemPtr item, co_await fetch(object));
    if (item) continue;
    log::info("manifests", "an object of a manifest is missing", {{"object", object.to_string()}});
    out.insert(object.identity());
  }
  co_return out;
}

Task<ManifestController::Outcome> ManifestController::apply_objects(std::vector<Value> documents,
                                                                    std::set<std::string> only) {
  Outcome out;
  std::vector<std::string> warnings;
  std::size_t failed = 0;
  for (Value& document : documents) {
    const ManifestObject object = with_namespace(ManifestObject::of(document));
    out.objects.push_back(object);
    desired_.insert(object.identity());  // its kind may have been unknown a moment ago
    if (!only.empty() && !only.contains(object.identity())) continue;
    const Result<void> applied = co_await apply_object(std::move(document), &warnings);
    if (applied) continue;
    if (failed++ == 0) out.message = describe_failure(object, applied.error().message);
  }
  if (failed != 0) {
    out.reason = "ApplyManifestFailed";
    if (failed > 1) out.message += fmt::format(" (and {} more)", failed - 1);
    co_return out;
  }
  for (const std::string& warning : warnings) {
    out.message += (out.message.empty() ? "warning: " : "; ") + warning;
  }
  co_return out;
}

Task<Result<void>> ManifestController::apply_object(Value document,
                                                    std::vector<std::string>* warnings) {
  const ManifestObject object = with_namespace(ManifestObject::of(document));
  registry::Target target;
  target.resource = resource_of(object);
  if (!target.resource) {
    co_return Error{Code::not_found, "no matches for kind \"" + object.kind + "\" in version \"" +
                                         object.api_version + "\""};
  }
  target.ns = object.ns;
  target.name = object.name;
  if (!object.ns.empty()) {
    api::edit<api::metav1::PartialObjectMetadata>(document).metadata().set_namespace(object.ns);
  }
  api::drop_invalid_nulls(*target.resource->type, document);  // k3s accepts them: it does not apply
  registry::WriteContext context;
  context.force = true;
  context.user = std::make_shared<const registry::User>(
      registry::User{.name = kManager, .groups = {"system:masters", "system:authenticated"}});
  context.manager = kManager;
  context.field_validation = registry::FieldValidation::warn;
  context.warnings = warnings;
  const auto written = co_await registry_.patch(std::move(target), api::PatchType::apply,
                                                std::move(document), std::move(context));
  if (!written) co_return written.error();
  if (registry::object_of(written->item)->deleting()) {
    co_return Error{Code::conflict, "it is being deleted, and will be created again afterwards"};
  }
  co_return Result<void>();
}

Task<Result<ManifestController::Objects>> ManifestController::find_removed(Objects objects) {
  Objects out;
  for (const ManifestObject& object : objects) {
    if (desired_.contains(object.identity())) continue;
    SKIFF_CO_TRY(const registry::ItemPtr item, co_await fetch(object));
    if (item && is_applied_by_us(item)) out.push_back(object);
  }
  co_return out;
}

Task<Result<bool>> ManifestController::prune(ManifestObject object) {
  const api::ResourcePtr resource = resource_of(object);
  if (!resource || may_hold_data(*resource)) co_return false;
  // It may be in a file that is skipped or missing, or on another server.
  for (const auto& [name, addon] : addons_) {
    if (versions_.contains(name)) continue;
    for (const ManifestObject& other : objects_of(addon->status().objects())) {
      if (other.identity() == object.identity()) co_return false;
    }
  }
  SKIFF_CO_TRY(const registry::ItemPtr item, co_await fetch(object));
  if (!item || !is_applied_by_us(item)) co_return false;
  const ObjectPtr present = registry::object_of(item);
  if (present->annotations()[kPruneAnnotation].as_string() != "true") co_return false;
  SKIFF_CO_TRY(const bool owner, co_await owns_storage(present->uid()));
  if (owner) co_return false;
  client::DeleteOptions options;
  options.propagation_policy = "Background";
  options.uid = present->uid();
  const client::Ref at{std::string(resource->group), std::string(resource->version),
                       std::string(resource->plural), object.ns, object.name};
  SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await client_.remove(at, options)));
  log::info("manifests", "deleted object that was removed from its manifest",
            {{"object", object.to_string()}});
  co_return true;
}

// Whether the garbage collector would delete a claim, a volume or a namespace with the object
// `uid`, as it does the claims of a StatefulSet with persistentVolumeClaimRetentionPolicy Delete.
Task<Result<bool>> ManifestController::owns_storage(std::string uid) {
  using namespace client::resources;
  const client::Ref storage_resources[] = {kPersistentVolumeClaims, kPersistentVolumes,
                                           kNamespaces};
  const client::ListOptions all;
  std::vector<ObjectPtr> dependents;
  for (const client::Ref& resource : storage_resources) {
    SKIFF_CO_TRY(const client::List list, co_await client_.list(resource, all));
    dependents.insert(dependents.end(), list.items.begin(), list.items.end());
  }
  std::set<std::string> visited;
  while (!dependents.empty()) {
    const ObjectPtr dependent = std::move(dependents.back());
    dependents.pop_back();
    const auto owners = api::metav1::ObjectMeta(dependent->metadata()).owner_references();
    for (const auto owner : owners) {
      if (owner.uid() == uid) co_return true;
      if (!visited.insert(owner.uid()).second) continue;
      const ManifestObject named{owner.api_version(), owner.kind(), dependent->ns(), owner.name()};
      const ManifestObject object = with_namespace(named);
      SKIFF_CO_TRY(const registry::ItemPtr item, co_await fetch(object));
      if (item) dependents.push_back(registry::object_of(item));
    }
  }
  co_return false;
}

Task<Result<bool>> ManifestController::sync_missing_file(std::string name) {
  const auto known = addons_.find(name);
  if (known == addons_.end()) co_return true;
  ManifestFile file;
  file.name = name;
  const api::Ptr<Addon> addon = known->second;
  file.path = addon->spec().source();
  Outcome outcome{objects_of(addon->status().objects()),
                  objects_of(addon->status().removed_objects()), "ManifestMissing", ""};
  Objects objects = outcome.objects;
  objects.insert(objects.end(), outcome.removed.begin(), outcome.removed.end());
  SKIFF_CO_TRY(const Objects still_present, co_await find_removed(std::move(objects)));
  if (!still_present.empty()) {
    outcome.message = "the file is missing; not deleted: " + summarize_objects(still_present);
    SKIFF_CO_CHECK(co_await update_addon(&file, std::move(outcome)));
    co_return false;
  }
  const auto removed = co_await client_.remove(kAddons.at(kNamespace, name));
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  addons_.erase(name);
  log::info("manifests", "manifest removed", {{"file", file.path}});
  co_return true;
}

// Writes the Addon, and an Event where something has changed.
Task<Result<void>> ManifestController::update_addon(const ManifestFile* file, Outcome outcome) {
  const auto known = addons_.find(file->name);
  const api::Ptr<Addon> before = known == addons_.end() ? api::Ptr<Addon>() : known->second;
  const bool ok = outcome.reason.empty();
  const char* applied = ok ? "True" : "False";
  const std::string reason = ok ? "AppliedManifest" : outcome.reason;
  const auto last = before->status().conditions()[0];
  api::Document<Addon> next;
  const auto addon = next.edit().set_api_version("k3s.cattle.io/v1").set_kind("Addon");
  addon.set_metadata(before->metadata()).metadata().set_name(file->name).set_namespace(kNamespace);
  addon.spec().set_source(file->path).set_checksum(file->checksum);
  const auto status = addon.status();
  status.conditions()
      .add()
      .set_type("Applied")
      .set_status(applied)
      .set_reason(reason)
      .set_message(outcome.message)
      .set_last_transition_time(
          api::transition_time(last.json(), applied, format_time(env_.clock->wall())));
  status.objects().reset();
  for (const ManifestObject& object : outcome.objects) status.objects().add(object.to_reference());
  for (const ManifestObject& object : outcome.removed)
    status.removed_objects().add(object.to_reference());
  const bool same_spec = before->spec() == next->spec();
  if (same_spec && before->status() == next->status()) co_return Result<void>();
  const bool changed = !same_spec || last.status() != applied || last.message() != outcome.message;
  auto write = before
                   ? client_.update(kAddons.at(kNamespace, file->name), std::move(next).release())
                   : client_.create(kAddons, std::move(next).release());
  SKIFF_CO_TRY(const ObjectPtr written, co_await std::move(write));
  addons_.insert_or_assign(file->name, api::Ptr<Addon>(written));
  if (!changed) co_return Result<void>();
  const std::string what = ok ? "Applied manifest at " : "Manifest at ";
  const std::string detail = outcome.message.empty() ? "" : ": " + outcome.message;
  events_.event(*written, ok ? "Normal" : "Warning", reason, what + file->path + detail);
  log::write(
      ok ? log::Level::info : log::Level::warn, "manifests",
      ok ? "manifest applied" : "failed to apply manifest",
      {{"file", file->path}, {"objects", outcome.objects.size()}, {"error", outcome.message}});
  co_return Result<void>();
}

}  // namespace skiff::manifests
