#include "objects.hpp"

#include <algorithm>
#include <map>

#include "skiff/api/codec.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/controlplane/apiserver/protobuf_body.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::migrate {
namespace {

using api::Value;
using Crd = api::apiextensionsv1::CustomResourceDefinition;

bool is_left_out(std::string_view key) {
  constexpr std::string_view kNames[] = {
      "events", "health", "masterleases", "peerserverleases", "podcertificaterequests", "ranges"};
  key.remove_prefix(kRegistryPrefix.size());
  return std::ranges::count(kNames, next_token(key, '/')) != 0;
}

void move_member(Value& from, std::string_view name, Value& to, std::string_view new_name) {
  Value* member = from.find(name);
  if (!member) return;
  Value value = std::move(*member);
  from.erase(name);
  to.set(new_name, std::move(value));
}

// kube-apiserver stores CRDs as apiextensions.k8s.io/v1beta1, which no server serves any more, and
// which therefore has no views. That version has a setting once if it is the same in all versions.
void convert_stored_crd(Value& spec) {
  if (!spec.is_object()) return;
  Value common = Value::object();
  move_member(spec, "validation", common, "schema");
  for (const char* name : {"subresources", "additionalPrinterColumns", "selectableFields"}) {
    move_member(spec, name, common, name);
  }
  spec.erase("version");
  if (!spec["versions"].is_array()) return;
  for (Value& version : spec.member("versions").mutable_items()) {
    if (!version.is_object()) continue;
    for (const api::Member& setting : common.members()) {
      if (!version.has(setting.name)) version.set(setting.name, setting.value);
    }
    if (Value* columns = version.find("additionalPrinterColumns"); columns && columns->is_array()) {
      for (Value& column : columns->mutable_items()) {
        move_member(column, "JSONPath", column, "jsonPath");
      }
    }
  }
  if (Value* conversion = spec.find("conversion")) {
    Value webhook = Value::object();
    move_member(*conversion, "webhookClientConfig", webhook, "clientConfig");
    move_member(*conversion, "conversionReviewVersions", webhook, "conversionReviewVersions");
    if (!webhook.empty()) conversion->set("webhook", std::move(webhook));
  }
}

// kube-apiserver stores a kind in its beta version for a release after it has become stable, and
// an object stays in that version until it is changed. These have the protobuf messages of v1.
struct BetaKinds {
  std::string_view api_version;
  std::string_view kinds;
};
constexpr BetaKinds kSameAsStable[] = {
    {"admissionregistration.k8s.io/v1beta1",
     "MutatingAdmissionPolicy MutatingAdmissionPolicyBinding ValidatingAdmissionPolicy "
     "ValidatingAdmissionPolicyBinding"},
    {"batch/v1beta1", "CronJob"},
    {"certificates.k8s.io/v1beta1", "ClusterTrustBundle"},
    {"flowcontrol.apiserver.k8s.io/v1beta1", "FlowSchema PriorityLevelConfiguration"},
    {"flowcontrol.apiserver.k8s.io/v1beta2", "FlowSchema PriorityLevelConfiguration"},
    {"flowcontrol.apiserver.k8s.io/v1beta3", "FlowSchema PriorityLevelConfiguration"},
    {"networking.k8s.io/v1beta1", "IPAddress ServiceCIDR"},
    {"resource.k8s.io/v1beta2",
     "DeviceClass DeviceTaintRule ResourceClaim ResourceClaimTemplate ResourceSlice"},
    {"storage.k8s.io/v1beta1", "CSIDriver CSINode CSIStorageCapacity VolumeAttributesClass"},
    {"storagemigration.k8s.io/v1beta1", "StorageVersionMigration"},
};

// The magic number and the type with which a stored object begins. Each length fits in one byte.
std::string protobuf_prefix(std::string_view api_version, std::string_view kind) {
  const auto field = [](char tag, std::string_view content) {
    return std::string{tag, static_cast<char>(content.size())} + std::string(content);
  };
  return std::string("k8s\0", 4) + field(0x0a, field(0x0a, api_version) + field(0x12, kind));
}

std::string stable_version(std::string_view api_version) {
  return std::string(api_version.substr(0, api_version.find('/'))) + "/v1";
}

Result<Value> parse_protobuf(std::string_view value) {
  Result<Value> parsed = apiserver::protobuf::parse_body(value);
  if (parsed) return parsed;
  for (const auto& [version, kinds] : kSameAsStable) {
    for (const std::string_view kind : split(kinds, ' ')) {
      const std::string prefix = protobuf_prefix(version, kind);
      if (!value.starts_with(prefix)) continue;
      return apiserver::protobuf::parse_body(protobuf_prefix(stable_version(version), kind) +
                                             std::string(value.substr(prefix.size())));
    }
  }
  return parsed;
}

Result<Value> parse_stored(std::string_view value) {
  if (!value.starts_with('{')) return parse_protobuf(value);
  SKIFF_TRY(Value document, api::parse_json(value, {.max_bytes = SIZE_MAX}));
  const std::string version = api::metav1::PartialObjectMetadata(document).api_version();
  const bool is_crd = version == "apiextensions.k8s.io/v1beta1";
  if (is_crd) convert_stored_crd(document.member("spec"));
  // The two versions of APIService have the same fields.
  if (is_crd || version == "apiregistration.k8s.io/v1beta1") {
    api::edit<api::metav1::PartialObjectMetadata>(document).set_api_version(
        stable_version(version));
  }
  return document;
}

Result<Object> decode_object(std::string_view key, std::string_view value) {
  Object out;
  SKIFF_TRY(out.document, parse_stored(value));
  const std::string api_version = out.view().api_version();
  SKIFF_TRY(const auto version, api::GroupVersion::parse(api_version));
  if (out.view().name().empty()) return invalid("it is not an API object");
  out.group = version.group;
  out.built_in = api::find_kind(version.group, version.version, out.view().kind());
  if (!out.built_in) {  // /registry/GROUP/PLURAL/[NAMESPACE/]NAME
    key.remove_prefix(kRegistryPrefix.size());
    if (next_token(key, '/') != out.group) return invalid("skiff does not serve " + api_version);
    out.plural = next_token(key, '/');
    return out;
  }
  out.plural = out.built_in->plural;
  std::vector<std::string> unknown;
  SKIFF_CHECK(api::decode(*out.built_in->type, out.document, &unknown));
  if (!unknown.empty()) return invalid(unknown.front());
  api::apply_defaults(*out.built_in, out.document);
  return out;
}

}  // namespace

api::NamespacedName Object::applied_for(std::string_view group_version_kind) const {
  const auto annotations = view().annotations();
  if (annotations["objectset.rio.cattle.io/owner-gvk"] != group_version_kind) return {};
  const auto& ns = annotations["objectset.rio.cattle.io/owner-namespace"];
  return {ns.empty() ? view().ns() : ns, annotations["objectset.rio.cattle.io/owner-name"]};
}

std::string Object::to_string() const { return view().kind() + " " + view().key().to_string(); }

Result<DecodedObjects> decode_objects(Datastore datastore, const Decryption& decryption) {
  DecodedObjects out;
  std::vector<std::pair<std::string, Object>> custom;
  for (auto& [key, stored] : datastore.values) {
    if (is_left_out(key)) continue;
    const Result<std::string> value = decryption.decrypt(key, std::move(stored));
    if (!value) return annotate(value.error(), "failed to decrypt " + key);
    Result<Object> object = decode_object(key, *value);
    if (!object) {
      out.unsupported.push_back(key + ": " + object.error().message);
    } else if (object->built_in) {
      out.objects.push_back(std::move(*object));
    } else {
      custom.emplace_back(key, std::move(*object));
    }
  }
  std::set<std::string> definitions;
  for (const Object& object : out.objects) {
    if (object.is<Crd>()) definitions.insert(object.view().name());
  }
  for (auto& [key, object] : custom) {
    if (!definitions.contains(object.plural + "." + object.group)) {
      out.unsupported.push_back(key + ": it has no CustomResourceDefinition");
      continue;
    }
    out.objects.push_back(std::move(object));
  }
  return out;
}

std::vector<store::Record> to_records(std::vector<Object> objects, store::Revision after) {
  // Objects that are older than their CRD are pruned and defaulted when they are read.
  std::ranges::stable_partition(objects, [](const Object& object) { return !object.is<Crd>(); });
  std::vector<store::Record> records;
  for (Object& object : objects) {
    api::Resource custom;
    custom.group = object.group;
    custom.plural = object.plural;
    custom.namespaced = !object.view().ns().empty();
    const api::Resource& resource = object.built_in ? *object.built_in : custom;
    store::Record& record = records.emplace_back();
    record.item = registry::imported_item(resource, std::move(object.document), ++after);
    record.is_volatile = resource.is_volatile;
  }
  return records;
}

}  // namespace skiff::migrate
