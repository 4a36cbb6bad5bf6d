#include "write/managed_fields.hpp"

#include "core/errors.hpp"
#include "read/read.hpp"
#include "skiff/api/apply.hpp"
#include "skiff/api/scale_managers.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/version.hpp"
#include "skiff/api/wellknown/local_path_class.hpp"
#include "skiff/lib/base/offload.hpp"
#include "storage/conversion.hpp"
#include "storage/custom_versions.hpp"
#include "storage/keys.hpp"
#include "write/manager_versions.hpp"

namespace skiff::registry {
namespace {

// Before 1.36, upstream's list for three kinds did not match what it resets.
bool status_ignores_metadata(const api::Resource& r) {
  constexpr api::Releases kResetsMetadataOfAllKinds = api::Releases::since(36);
  if (kResetsMetadataOfAllKinds.in_effect()) return status_preserves_metadata(r);
  if (r.custom || r.is("networking.k8s.io", "servicecidrs")) return false;
  return status_preserves_metadata(r) || r.is("apiextensions.k8s.io", "customresourcedefinitions");
}

// Fields that this request cannot set. They are reset to their old values and gain no owner.
std::vector<std::string_view> ignored_fields(const api::Resource& r, std::string_view subresource) {
  const bool is_csr = r.is("certificates.k8s.io", "certificatesigningrequests");
  if (subresource == "approval") return {"spec", "status.certificate"};
  if (subresource == "resize" || subresource == "ephemeralcontainers")
    return {"metadata", "status"};
  if (subresource != "status") {
    std::vector<std::string_view> out;
    if (r.subresource("status")) out.push_back("status");
    if (is_csr) out.push_back("spec");
    return out;
  }
  std::vector<std::string_view> out{"spec"};
  if (is_csr) out.push_back("status.conditions");
  if (status_ignores_metadata(r)) out.push_back("metadata");
  if (r.is("apps", "deployments")) out.push_back("metadata.labels");
  if (r.is("", "pods")) {
    out.push_back("metadata.deletionTimestamp");
    out.push_back("metadata.ownerReferences");
  }
  return out;
}

// In-process components default to the manager names of their upstream counterparts.
std::string_view manager_of(const WriteContext& context) {
  if (!context.manager.empty()) return context.manager;
  if (!context.user) return "kube-apiserver";
  const std::string_view user = context.user->name;
  if (user.starts_with("system:node:")) return "kubelet";
  if (user.starts_with("system:serviceaccount:kube-system:")) {
    const bool in_server = user.ends_with(":customresourcedefinition-controller") ||
                           user.ends_with(":apiservice-controller");
    return in_server ? "kube-apiserver" : "kube-controller-manager";
  }
  constexpr std::string_view kSystem = "system:kube-";
  return user.starts_with(kSystem) ? user.substr(kSystem.size() - 5) : std::string_view();
}

// Applying upstream's manifests takes over built-in objects without conflicts.
bool replaces_builtin(const Extensions& extensions, const api::Resource& r, const Value* live,
                      const Value& config) {
  if (live == nullptr) return false;
  if (r.is("storage.k8s.io", "storageclasses"))
    return wellknown::replaces_local_path_class(*live, config);
  return std::ranges::any_of(extensions.replaceable,
                             [&](const ReplaceableRule& rule) { return rule(r, *live); });
}

// An api::FieldWrite with the data that it points to.
struct FieldWriteState {
  FieldWriteState(const Core& core, const Target& target, const WriteContext& context, Plan& plan)
      : api_version(api::api_version_of(*target.resource)),
        now(core.now()),
        ignored(ignored_fields(*target.resource, target.subresource)),
        versions(target, plan) {
    write.type = target.resource->type;
    write.kind = target.resource->kind;
    write.api_version = api_version;
    write.manager = manager_of(context);
    write.subresource = target.subresource;
    write.now = now;
    write.ignored = ignored;
    write.keep_given = context.keep_managed_fields;
    write.versions = &versions;
  }
  FieldWriteState(const FieldWriteState&) = delete;
  FieldWriteState& operator=(const FieldWriteState&) = delete;

  std::string api_version;
  std::string now;
  std::vector<std::string_view> ignored;
  ManagerVersions versions;
  api::FieldWrite write;
};

// The existing object in its served form, which may be put into `converted`; null if there is none.
const Value* live_document(const api::Resource& served, const Plan& plan, Value& converted) {
  if (!plan.decoded) return nullptr;
  if (!keys::converts(served)) return &plan.decoded->root();
  converted = plan.decoded->root();
  to_served(served, converted);
  return &converted;
}

std::string_view managed_fields_before(const Plan& plan) {
  return plan.replaces ? object_of(plan.replaces)->managed_fields() : "";
}

// As upstream, scaling records no time.
api::FieldWrite scale_write(const Target& target, const WriteContext& context) {
  api::FieldWrite write;
  write.type = target.resource->subresource("scale")->type;
  write.kind = "Scale";
  write.api_version = "autoscaling/v1";
  write.manager = manager_of(context);
  write.subresource = target.subresource;
  return write;
}

api::ReplicasPaths replicas_paths(const api::Resource& served) {
  return [&served](std::string_view api_version) -> const std::vector<std::string>* {
    if (!served.custom)
      return api_version == api::api_version_of(served) ? &replicas_path(served) : nullptr;
    const api::Resource* version = find_version(served, api_version);
    return version ? &replicas_path(*version) : nullptr;
  };
}

Result<void> set_scale_managers(const api::Resource& served, std::string_view of_scale,
                                Plan& plan) {
  SKIFF_TRY(plan.managed_fields,
            api::with_managers_of_scale(managed_fields_before(plan), of_scale,
                                        api::api_version_of(served), replicas_paths(served)));
  return {};
}

}  // namespace

bool status_preserves_metadata(const api::Resource& r) {
  return r.group == "resource.k8s.io" || r.group == "storage.k8s.io" ||
         r.group == "flowcontrol.apiserver.k8s.io" || r.group == "apiregistration.k8s.io" ||
         r.is("networking.k8s.io", "servicecidrs") || r.group == "admissionregistration.k8s.io" ||
         r.is("certificates.k8s.io", "podcertificaterequests") ||
         r.group == "storagemigration.k8s.io" || r.custom;
}

Value take_managed_fields(Value& doc) {
  Value* metadata = doc.find("metadata");
  Value* list = metadata ? metadata->find("managedFields") : nullptr;
  if (!list) return {};
  Value taken = std::move(*list);
  metadata->erase("managedFields");
  return taken;
}

Result<void> track_fields(const Core& core, const Target& target, const WriteContext& context,
                          const Value& given, Plan& plan) {
  if (const auto complete = strategy_of(*target.resource).before_tracking) complete(plan.document);
  const FieldWriteState writer(core, target, context, plan);
  std::optional<std::string> tracked;
  std::optional<Error> failure;
  SKIFF_CHECK(offload([&] {
    Value converted;
    tracked = api::track_fields(writer.write, live_document(*target.resource, plan, converted),
                                managed_fields_before(plan), given, plan.document, &failure);
  }));
  if (failure && failure->reason == api::kConvertFirst) return *failure;
  if (failure && !plan.dry_run) {
    log::warn(
        "registry", "failed to update managedFields; the write clears them",
        {{"key", keys::of(*target.resource, target.ns, api::object_meta(plan.document).name())},
         {"error", *failure}});
  }
  plan.managed_fields = std::move(tracked);
  return {};
}

Result<void> track_unstored_fields(const Core& core, const Target& target,
                                   const WriteContext& context, Value& doc) {
  const api::Subresource* sub = target.resource->subresource(target.subresource);
  const std::string api_version(api::metav1::TypeMeta(doc).api_version().view()), now = core.now();
  api::FieldWrite write;
  write.type = sub ? sub->type : target.resource->type;
  write.api_version = api_version;
  write.manager = manager_of(context);
  write.subresource = target.subresource;
  write.now = now;
  return offload([&]() -> Result<void> {
    const Value given = take_managed_fields(doc);
    const std::string tracked = api::track_fields(write, nullptr, "", given, doc).value_or("");
    if (tracked.empty()) return {};
    SKIFF_TRY(const Value list, api::parse_stored_json(tracked));
    edit_metadata(doc).set_managed_fields(api::ListView<api::metav1::ManagedFieldsEntry>(list));
    return {};
  });
}

Result<void> apply_configuration(const Core& core, const Target& target,
                                 const WriteContext& context, const Value& config, Plan& plan) {
  const FieldWriteState writer(core, target, context, plan);
  const api::String& uid = api::object_meta(config).uid();
  if (!plan.replaces && !uid.empty()) {
    return errors::conflict(*target.resource, target.name,
                            "uid mismatch: the provided object specified uid " + uid +
                                ", and no existing object was found");
  }
  return offload([&]() -> Result<void> {
    Value converted;
    const Value* current = live_document(*target.resource, plan, converted);
    const bool force = context.force ||
                       replaces_builtin(core.options.extensions, *target.resource, current, config);
    SKIFF_TRY(api::Applied applied,
              api::apply_configuration(writer.write, current, managed_fields_before(plan), config,
                                       force));
    plan.document = std::move(applied.document);
    plan.managed_fields = std::move(applied.managed_fields);
    return {};
  });
}

Result<void> track_scale(const Target& target, const WriteContext& context, Plan& plan) {
  const api::Resource& served = *target.resource;
  const ObjectPtr live = object_of(scale_of(served, plan.replaces));
  return offload([&]() -> Result<void> {
    SKIFF_TRY(const std::string before,
              api::managers_of_scale(managed_fields_before(plan), replicas_paths(served)));
    const auto after = api::track_fields(scale_write(target, context), &live->root(), before,
                                         Value(), plan.document);
    return after ? set_scale_managers(served, *after, plan) : Result<void>();
  });
}

Result<void> apply_to_scale(const Target& target, const WriteContext& context, const Value& config,
                            Plan& plan) {
  const api::Resource& served = *target.resource;
  const ObjectPtr live = object_of(scale_of(served, plan.replaces));
  return offload([&]() -> Result<void> {
    SKIFF_TRY(const std::string before,
              api::managers_of_scale(managed_fields_before(plan), replicas_paths(served)));
    SKIFF_TRY(api::Applied applied,
              api::apply_configuration(scale_write(target, context), &live->root(), before, config,
                                       context.force));
    plan.document = std::move(applied.document);
    return set_scale_managers(served, applied.managed_fields, plan);
  });
}

std::string_view managed_fields_after(const Plan& plan) {
  if (plan.managed_fields) return *plan.managed_fields;
  return managed_fields_before(plan);
}

}  // namespace skiff::registry
