// Validates the storage-backed volume sources of pods and PersistentVolumes.
#include "formats/openapi.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// `source` is a HostPathVolumeSource or a LocalVolumeSource.
template <class Source>
void check_host_directory(FieldErrors& errors, const Path& path, Source source) {
  check_no_backsteps(errors, child(path, "path"), source.path());
}

void check_nfs(FieldErrors& errors, const Path& path, corev1::NFSVolumeSource nfs) {
  if (!nfs.path().empty() && !nfs.path().starts_with('/'))
    errors.invalid(child(path, "path"), nfs.path(), "must be an absolute path");
}

void check_git_repo(FieldErrors& errors, const Path& path, corev1::GitRepoVolumeSource repo) {
  check_relative_path(errors, child(path, "directory"), repo.directory());
}

// Sources in pods, and some others, refer to a Secret by name only.
template <class Source>
void check_secret_name(FieldErrors& errors, const Path& path, Source source) {
  if (source.has_secret_ref() && source.secret_ref().name().empty())
    errors.required(child(path, "secretRef.name"));
}

template <class Source>
void check_secret_reference(FieldErrors& errors, const Path& path, Source source) {
  check_secret_name(errors, path, source);
  if (source.has_secret_ref() && source.secret_ref().namespace_().empty())
    errors.required(child(path, "secretRef.namespace"));
}

// RFC 3720, section 3.2.6.3, and RFC 3980.
void check_iscsi_name(FieldErrors& errors, const Path& path, std::string_view name) {
  static const std::string kForms = R"(^(iqn\.\d{4}-\d{2}\.[[:alnum:].-]+:[^,;*&$|\s]+|)"
                                    R"(eui.[[:alnum:]]{16}|naa.[[:alnum:]]{32})$)";
  if (!matches_regex(kForms, name))
    errors.invalid(path, name, "must be an iSCSI name in iqn, eui or naa format");
}

template <class Source>
void check_iscsi(FieldErrors& errors, const Path& path, Source iscsi) {
  if (!iscsi.iqn().empty()) check_iscsi_name(errors, child(path, "iqn"), iscsi.iqn());
  if (iscsi.has_initiator_name())
    check_iscsi_name(errors, child(path, "initiatorName"), iscsi.initiator_name());
  if ((iscsi.chap_auth_discovery() || iscsi.chap_auth_session()) && !iscsi.has_secret_ref())
    errors.required(child(path, "secretRef"));
}

void check_persistent_iscsi(FieldErrors& errors, const Path& path,
                            corev1::ISCSIPersistentVolumeSource source) {
  check_iscsi(errors, path, source);
  check_secret_name(errors, path, source);
}

void check_fibre_channel(FieldErrors& errors, const Path& path, corev1::FCVolumeSource fc) {
  constexpr std::int64_t kMaxLun = 255;
  const bool has_targets = !fc.target_wwns().empty();
  if (has_targets == !fc.wwids().empty())
    errors.required(child(path, "targetWWNs"), "exactly one of targetWWNs and wwids must be set");
  if (!has_targets) return;
  if (!fc.has_lun()) errors.required(child(path, "lun"), "when targetWWNs is set");
  if (fc.lun() < 0 || fc.lun() > kMaxLun)
    errors.invalid(child(path, "lun"), fc.lun(), range_text(0, kMaxLun));
}

void check_flocker(FieldErrors& errors, const Path& path, corev1::FlockerVolumeSource flocker) {
  if (flocker.dataset_name().empty() == flocker.dataset_uuid().empty())
    errors.required(path, "exactly one of datasetName and datasetUUID must be set");
  if (flocker.dataset_name().find('/') != std::string::npos)
    errors.invalid(child(path, "datasetName"), flocker.dataset_name(), "must not contain '/'");
}

template <class Source>
void check_flex_volume(FieldErrors& errors, const Path& path, Source source) {
  for (const auto [option, value] : source.options()) {
    const std::string domain = "." + lower(option.substr(0, option.find('/')));
    if (domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io"))
      errors.invalid(key(child(path, "options"), option), option,
                     "the domains kubernetes.io and k8s.io are reserved");
  }
}

void check_azure_disk(FieldErrors& errors, const Path& path, corev1::AzureDiskVolumeSource disk) {
  const std::string prefix =
      disk.kind() == corev1::AzureDataDiskKind::kManaged ? "/subscriptions/" : "https://";
  if (!disk.disk_uri().empty() && !disk.disk_uri().starts_with(prefix))
    errors.invalid(child(path, "diskURI"), disk.disk_uri(), "must start with " + prefix);
}

void check_azure_file(FieldErrors& errors, const Path& path,
                      corev1::AzureFilePersistentVolumeSource file) {
  if (file.has_secret_namespace() && file.secret_namespace().empty())
    errors.required(child(path, "secretNamespace"));
}

void check_quobyte(FieldErrors& errors, const Path& path, corev1::QuobyteVolumeSource quobyte) {
  constexpr std::size_t kMaxTenant = 64;
  check_max_bytes(errors, child(path, "tenant"), quobyte.tenant(), kMaxTenant);
  const std::string address = R"((\[[^\],]*\]|[^:,]*):[^:,]*)";
  if (!quobyte.registry().empty() &&
      !matches_regex("^" + address + "(," + address + ")*$", quobyte.registry()))
    errors.invalid(child(path, "registry"), quobyte.registry(),
                   "must be a comma-separated list of host:port pairs");
}

}  // namespace

constexpr StructRules kVolumeSourceRules = {
    {"io.k8s.api.core.v1.HostPathVolumeSource",
     with_view<check_host_directory<corev1::HostPathVolumeSource>>},
    {"io.k8s.api.core.v1.LocalVolumeSource",
     with_view<check_host_directory<corev1::LocalVolumeSource>>},
    {"io.k8s.api.core.v1.NFSVolumeSource", with_view<check_nfs>},
    {"io.k8s.api.core.v1.GitRepoVolumeSource", with_view<check_git_repo>},
    {"io.k8s.api.core.v1.CinderVolumeSource",
     with_view<check_secret_name<corev1::CinderVolumeSource>>},
    {"io.k8s.api.core.v1.CinderPersistentVolumeSource",
     with_view<check_secret_reference<corev1::CinderPersistentVolumeSource>>},
    {"io.k8s.api.core.v1.StorageOSVolumeSource",
     with_view<check_secret_name<corev1::StorageOSVolumeSource>>},
    {"io.k8s.api.core.v1.StorageOSPersistentVolumeSource",
     with_view<check_secret_reference<corev1::StorageOSPersistentVolumeSource>>},
    {"io.k8s.api.core.v1.ISCSIVolumeSource", with_view<check_iscsi<corev1::ISCSIVolumeSource>>},
    {"io.k8s.api.core.v1.ISCSIPersistentVolumeSource", with_view<check_persistent_iscsi>},
    {"io.k8s.api.core.v1.FCVolumeSource", with_view<check_fibre_channel>},
    {"io.k8s.api.core.v1.FlockerVolumeSource", with_view<check_flocker>},
    {"io.k8s.api.core.v1.FlexVolumeSource", with_view<check_flex_volume<corev1::FlexVolumeSource>>},
    {"io.k8s.api.core.v1.FlexPersistentVolumeSource",
     with_view<check_flex_volume<corev1::FlexPersistentVolumeSource>>},
    {"io.k8s.api.core.v1.AzureDiskVolumeSource", with_view<check_azure_disk>},
    {"io.k8s.api.core.v1.AzureFilePersistentVolumeSource", with_view<check_azure_file>},
    {"io.k8s.api.core.v1.QuobyteVolumeSource", with_view<check_quobyte>},
};

}  // namespace skiff::api
