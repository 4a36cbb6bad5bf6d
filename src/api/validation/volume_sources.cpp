// Validates the volume sources that pods and PersistentVolumes have in common.
#include "formats/openapi.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void check_host_directory(FieldErrors& errors, const Path& path, const Value& source) {
  check_no_parent(errors, child(path, "path"), corev1::HostPathVolumeSource(source).path());
}

void check_nfs(FieldErrors& errors, const Path& path, const Value& source) {
  const std::string& exported = corev1::NFSVolumeSource(source).path();
  if (!exported.empty() && !exported.starts_with('/'))
    errors.invalid(child(path, "path"), exported, "must be an absolute path");
}

void check_git_repo(FieldErrors& errors, const Path& path, const Value& source) {
  check_relative_path(errors, child(path, "directory"),
                      corev1::GitRepoVolumeSource(source).directory());
}

// Sources in pods, and some others, refer to a Secret by name only.
void check_secret_name(FieldErrors& errors, const Path& path, const Value& source) {
  const corev1::SecretReference secret(source["secretRef"]);
  if (secret.is_set() && secret.name().empty()) errors.required(child(path, "secretRef.name"));
}

void check_secret_reference(FieldErrors& errors, const Path& path, const Value& source) {
  check_secret_name(errors, path, source);
  const corev1::SecretReference secret(source["secretRef"]);
  if (secret.is_set() && secret.namespace_().empty())
    errors.required(child(path, "secretRef.namespace"));
}

// RFC 3720, section 3.2.6.3, and RFC 3980.
void check_iscsi_name(FieldErrors& errors, const Path& path, const std::string& name) {
  static const std::string kForms = R"(^(iqn\.\d{4}-\d{2}\.[[:alnum:].-]+:[^,;*&$|\s]+|)"
                                    R"(eui.[[:alnum:]]{16}|naa.[[:alnum:]]{32})$)";
  if (!matches_regex(kForms, name))
    errors.invalid(path, name, "must be an iSCSI name in iqn, eui or naa format");
}

void check_iscsi(FieldErrors& errors, const Path& path, const Value& source) {
  const corev1::ISCSIVolumeSource iscsi(source);
  if (!iscsi.iqn().empty()) check_iscsi_name(errors, child(path, "iqn"), iscsi.iqn());
  if (iscsi.has_initiator_name())
    check_iscsi_name(errors, child(path, "initiatorName"), iscsi.initiator_name());
  if ((iscsi.chap_auth_discovery() || iscsi.chap_auth_session()) && !iscsi.has_secret_ref())
    errors.required(child(path, "secretRef"));
}

void check_persistent_iscsi(FieldErrors& errors, const Path& path, const Value& source) {
  check_iscsi(errors, path, source);
  check_secret_name(errors, path, source);
}

void check_fibre_channel(FieldErrors& errors, const Path& path, const Value& source) {
  constexpr std::int64_t kMaxLun = 255;
  const corev1::FCVolumeSource fc(source);
  const bool has_targets = !source["targetWWNs"].empty();
  if (has_targets == !fc.wwids().empty())
    errors.required(child(path, "targetWWNs"), "exactly one of targetWWNs and wwids must be set");
  if (!has_targets) return;
  if (!fc.has_lun()) errors.required(child(path, "lun"), "when targetWWNs is set");
  if (fc.lun() < 0 || fc.lun() > kMaxLun)
    errors.invalid(child(path, "lun"), fc.lun(), range_text(0, kMaxLun));
}

void check_flocker(FieldErrors& errors, const Path& path, const Value& source) {
  const corev1::FlockerVolumeSource flocker(source);
  if (flocker.dataset_name().empty() == flocker.dataset_uuid().empty())
    errors.required(path, "exactly one of datasetName and datasetUUID must be set");
  if (flocker.dataset_name().find('/') != std::string::npos)
    errors.invalid(child(path, "datasetName"), flocker.dataset_name(), "must not contain '/'");
}

void check_flex_volume(FieldErrors& errors, const Path& path, const Value& source) {
  for (const Member& option : corev1::FlexVolumeSource(source).options().members()) {
    const std::string domain = "." + lower(option.name.substr(0, option.name.find('/')));
    if (domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io"))
      errors.invalid(key(child(path, "options"), option.name), option.name,
                     "the domains kubernetes.io and k8s.io are reserved");
  }
}

void check_azure_disk(FieldErrors& errors, const Path& path, const Value& source) {
  const corev1::AzureDiskVolumeSource disk(source);
  const std::string prefix =
      disk.kind() == corev1::AzureDataDiskKind::kManaged ? "/subscriptions/" : "https://";
  if (!disk.disk_uri().empty() && !disk.disk_uri().starts_with(prefix))
    errors.invalid(child(path, "diskURI"), disk.disk_uri(), "must start with " + prefix);
}

void check_azure_file(FieldErrors& errors, const Path& path, const Value& source) {
  const corev1::AzureFilePersistentVolumeSource file(source);
  if (file.has_secret_namespace() && file.secret_namespace().empty())
    errors.required(child(path, "secretNamespace"));
}

void check_quobyte(FieldErrors& errors, const Path& path, const Value& source) {
  constexpr std::size_t kMaxTenant = 64;
  const corev1::QuobyteVolumeSource quobyte(source);
  check_max_bytes(errors, child(path, "tenant"), quobyte.tenant(), kMaxTenant);
  const std::string address = R"((\[[^\],]*\]|[^:,]*):[^:,]*)";
  if (!quobyte.registry().empty() &&
      !matches_regex("^" + address + "(," + address + ")*$", quobyte.registry()))
    errors.invalid(child(path, "registry"), quobyte.registry(),
                   "must be a comma-separated list of host:port pairs");
}

constexpr PartRule kVolumeSourceRules[] = {
    {"io.k8s.api.core.v1.HostPathVolumeSource", check_host_directory},
    {"io.k8s.api.core.v1.LocalVolumeSource", check_host_directory},
    {"io.k8s.api.core.v1.NFSVolumeSource", check_nfs},
    {"io.k8s.api.core.v1.GitRepoVolumeSource", check_git_repo},
    {"io.k8s.api.core.v1.CinderVolumeSource", check_secret_name},
    {"io.k8s.api.core.v1.CinderPersistentVolumeSource", check_secret_reference},
    {"io.k8s.api.core.v1.StorageOSVolumeSource", check_secret_name},
    {"io.k8s.api.core.v1.StorageOSPersistentVolumeSource", check_secret_reference},
    {"io.k8s.api.core.v1.ISCSIVolumeSource", check_iscsi},
    {"io.k8s.api.core.v1.ISCSIPersistentVolumeSource", check_persistent_iscsi},
    {"io.k8s.api.core.v1.FCVolumeSource", check_fibre_channel},
    {"io.k8s.api.core.v1.FlockerVolumeSource", check_flocker},
    {"io.k8s.api.core.v1.FlexVolumeSource", check_flex_volume},
    {"io.k8s.api.core.v1.FlexPersistentVolumeSource", check_flex_volume},
    {"io.k8s.api.core.v1.AzureDiskVolumeSource", check_azure_disk},
    {"io.k8s.api.core.v1.AzureFilePersistentVolumeSource", check_azure_file},
    {"io.k8s.api.core.v1.QuobyteVolumeSource", check_quobyte},
};

}  // namespace

std::span<const PartRule> volume_source_part_rules() { return kVolumeSourceRules; }

}  // namespace skiff::api
