#include "lost_objects.hpp"

#include <algorithm>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/apiregistration.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/membership/lost_state.hpp"

namespace skiff::backup {
namespace {

using membership::describe_key;
using membership::kLastRestoreKey;
using AnyObject = api::metav1::PartialObjectMetadata;

constexpr std::string_view kNodeKeys = "/core/nodes/";
constexpr std::string_view kVolumeKeys = "/core/persistentvolumes/";
constexpr std::string_view kClaimKeys = "/core/persistentvolumeclaims/";
constexpr std::string_view kApiServiceKeys = "/apiregistration.k8s.io/apiservices/";
constexpr std::string_view kSecretKeys = "/core/secrets/";

// Null for one of skiff's own records.
api::Value stored_object(const store::Record& record) {
  Result<api::Value> parsed = api::parse_stored_json(record.item->value);
  return parsed && !AnyObject(*parsed).uid().empty() ? std::move(*parsed) : api::Value();
}

void write_new_version(ClusterState& state, store::Record& record, api::Value object) {
  api::edit<AnyObject>(object).metadata().set_resource_version(fmt::to_string(++state.revision));
  set_value(record, api::to_json(object));
  auto item = std::make_shared<store::Item>(*record.item);
  item->modified = state.revision;
  record.item = std::move(item);
}

struct Inventory {
  explicit Inventory(const ClusterState& state) {
    for (const store::Record& record : state.records) {
      keys.insert(record.item->key);
      const api::Value object = stored_object(record);
      uids.insert(AnyObject(object).uid());
      const auto spec = api::apiregistrationv1::APIService(object).spec();
      if (record.item->key.starts_with(kApiServiceKeys) && spec.has_service())
        aggregated_groups.insert(spec.group());
    }
  }

  bool lacks(api::metav1::OwnerReference owner) const {
    const auto version = api::GroupVersion::parse(owner.api_version());
    return !uids.contains(owner.uid()) &&
           !(version && aggregated_groups.contains(std::string(version->group)));
  }

  std::set<std::string> keys, uids;
  std::set<std::string> aggregated_groups;  // another server stores their objects
};

// Returns what it has done, or "".
std::string remove_lost_owners(api::Value& object, const Inventory& inventory) {
  api::Value lost = api::Value::array();
  std::vector<std::string> names;
  for (const auto owner : AnyObject(object).metadata().owner_references()) {
    if (!inventory.lacks(owner)) continue;
    lost.push_back(owner.json());
    names.push_back(fmt::format("{} {}", owner.kind(), owner.name()));
  }
  if (names.empty()) return "";
  const auto metadata = api::edit<AnyObject>(object).metadata();
  metadata.owner_references().erase_if([&](auto owner) { return inventory.lacks(owner); });
  metadata.annotations().set(wellknown::kLostOwners, api::to_json(lost));
  return "kept without its owner " + join(names, ", ");
}

// The claim of a released volume was really deleted, but a lost write may have rescued the volume.
std::string reserve_volume(api::Value& object, const Inventory& inventory) {
  const api::corev1::PersistentVolume volume(object);
  const auto claim = volume.spec().claim_ref();
  if (claim.uid().empty() || inventory.uids.contains(claim.uid())) return "";
  const bool released =
      volume.status().phase() == "Released" || volume.status().phase() == "Failed";
  const std::string policy(volume.spec().persistent_volume_reclaim_policy().str());
  if (released && policy == "Retain") return "";
  std::string done = "retained";
  if (!released) done += fmt::format(" for a new claim {}/{}", claim.namespace_(), claim.name());
  const auto edit = api::edit<api::corev1::PersistentVolume>(object);
  edit.metadata().annotations().set(wellknown::kFormerReclaimPolicy, policy);
  edit.spec().set_persistent_volume_reclaim_policy(
      api::corev1::PersistentVolumeReclaimPolicy::kRetain);
  if (!released) edit.spec().claim_ref().clear_uid();
  return done;
}

bool is_token_secret(std::string_view key, const api::Value& object) {
  return key.starts_with(kSecretKeys) &&
         api::corev1::Secret(object).type() == "kubernetes.io/service-account-token";
}

// The token is valid only for the lost UID. Without both, the Secret gets one of the new account.
std::string reserve_token(api::Value& object, const Inventory& inventory) {
  constexpr const char* kAccountUid = "kubernetes.io/service-account.uid";
  const std::string uid = AnyObject(object).annotations()[kAccountUid];
  if (uid.empty() || inventory.uids.contains(uid)) return "";
  const auto edit = api::edit<api::corev1::Secret>(object);
  edit.metadata().annotations().erase(kAccountUid);
  edit.data().erase("token");
  return "gets a new token when its ServiceAccount exists";
}

struct Dependency {
  template <class T>
  static Dependency on(const std::string& ns, std::string name) {
    std::string key =
        fmt::format("/core/{}/{}{}{}", T::kResource.resource, ns, ns.empty() ? "" : "/", name);
    return {T::kResource.kind, std::move(name), std::move(key)};
  }
  std::string_view kind;
  std::string name, key;
};

// The objects for whose absence a controller deletes this one, other than its owners. See
// "Salvage" in docs/internals/store.md.
std::vector<Dependency> dependencies(std::string_view key, const api::Value& object) {
  namespace core = api::corev1;
  const AnyObject self(object);
  if (key.starts_with("/core/pods/"))
    return {Dependency::on<core::Node>("", core::Pod(object).spec().node_name())};
  if (key.starts_with("/storage.k8s.io/volumeattachments/")) {
    const api::storagev1::VolumeAttachment attachment(object);
    return {Dependency::on<core::Node>("", attachment.spec().node_name())};
  }
  if (key.starts_with("/core/endpoints/"))
    return {Dependency::on<core::Service>(self.ns(), self.name())};
  if (key.starts_with("/discovery.k8s.io/endpointslices/") &&
      self.labels()["endpointslice.kubernetes.io/managed-by"] ==
          "endpointslicemirroring-controller.k8s.io") {
    const std::string service = self.labels()["kubernetes.io/service-name"];
    return {Dependency::on<core::Endpoints>(self.ns(), service),
            Dependency::on<core::Service>(self.ns(), service)};
  }
  if (!is_token_secret(key, object)) return {};
  const std::string account = self.annotations()["kubernetes.io/service-account.name"];
  return {Dependency::on<core::ServiceAccount>(self.ns(), account)};
}

std::string mark_lost_dependency(std::string_view key, api::Value& object,
                                 const Inventory& inventory) {
  for (const Dependency& needed : dependencies(key, object)) {
    if (needed.name.empty() || inventory.keys.contains(needed.key)) continue;
    api::edit<AnyObject>(object).metadata().annotations().set(
        wellknown::kLostDependency, fmt::format("{}/{}", needed.kind, needed.name));
    return fmt::format("kept without its {} {}", needed.kind, needed.name);
  }
  return "";
}

// The keys of objects without which this one is of no use.
std::vector<std::string> needed_keys(std::string_view key, const api::Value& object) {
  std::vector<std::string> out;
  if (const auto& ns = AnyObject(object).ns(); !ns.empty()) out.push_back("/core/namespaces/" + ns);
  const auto& volume = api::corev1::PersistentVolumeClaim(object).spec().volume_name();
  if (key.starts_with(kClaimKeys) && !volume.empty())
    out.push_back(fmt::format("{}{}", kVolumeKeys, volume));
  key.remove_prefix(1);
  const std::string_view group = next_token(key, '/');
  const std::string_view plural = next_token(key, '/');
  const auto is_in_group = [&](const api::Resource& r) { return r.group == group; };
  if (group.find('.') != std::string_view::npos &&
      std::ranges::none_of(api::resources(), is_in_group))
    out.push_back(
        fmt::format("/apiextensions.k8s.io/customresourcedefinitions/{}.{}", plural, group));
  return out;
}

class RestoreAnnouncer final : public registry::AdmissionPlugin {
 public:
  explicit RestoreAnnouncer(const store::Store& store) : store_(store) {}

  bool handles(const api::Resource& stored) const override {
    return stored.group.empty() && stored.kind == api::corev1::Node::kResource.kind;
  }
  Result<void> mutate(const registry::AdmissionRequest& request) override {
    if (request.old != nullptr) return {};
    const Result<store::ItemPtr> last = store_.get(kLastRestoreKey);
    if (!last) return ignore_error(Code::not_found, last);
    const auto metadata = api::edit<AnyObject>(*request.object).metadata();
    metadata.annotations().set(wellknown::kStateRestored, std::string((*last)->value));
    return {};
  }

 private:
  const store::Store& store_;
};

}  // namespace

std::shared_ptr<registry::AdmissionPlugin> make_restore_announcer(const store::Store& store) {
  return std::make_shared<RestoreAnnouncer>(store);
}

void announce_restore(ClusterState& state) {
  const std::string restore = fmt::to_string(state.revision);
  std::erase_if(state.records, [](const auto& r) { return r.item->key == kLastRestoreKey; });
  auto last = std::make_shared<store::Item>();
  last->key = kLastRestoreKey;
  last->value = restore;
  last->created = last->modified = ++state.revision;
  state.records.emplace_back().item = std::move(last);
  for (store::Record& record : state.records) {
    if (!record.item->key.starts_with(kNodeKeys)) continue;
    api::Value node = stored_object(record);
    if (node.is_null()) continue;
    api::edit<AnyObject>(node).metadata().annotations().set(wellknown::kStateRestored, restore);
    write_new_version(state, record, std::move(node));
  }
}

std::vector<std::string> protect_dependents(ClusterState& state) {
  const Inventory inventory(state);
  std::vector<std::string> lines;
  std::set<std::string> missing;
  for (store::Record& record : state.records) {
    api::Value object = stored_object(record);
    if (object.is_null()) continue;
    const std::string key = record.item->key;
    for (std::string& needed : needed_keys(key, object)) {
      if (!inventory.keys.contains(needed)) missing.insert(std::move(needed));
    }
    const std::size_t before = lines.size();
    for (const std::string& done :
         {remove_lost_owners(object, inventory), mark_lost_dependency(key, object, inventory),
          is_token_secret(key, object) ? reserve_token(object, inventory) : std::string(),
          key.starts_with(kVolumeKeys) ? reserve_volume(object, inventory) : std::string()}) {
      if (!done.empty()) lines.push_back(fmt::format("{}: {}", describe_key(key), done));
    }
    if (lines.size() != before) write_new_version(state, record, std::move(object));
  }
  for (const std::string& key : missing)
    lines.push_back(describe_key(key) + ": missing; create it again for the objects that need it");
  return lines;
}

}  // namespace skiff::backup
