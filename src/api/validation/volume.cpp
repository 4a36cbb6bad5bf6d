// Validates pod volumes.
#include <algorithm>
#include <set>

#include "skiff/api/quantity.hpp"
#include "validation/certificate.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::int64_t kMaxMode = 0777;
constexpr std::int64_t kMinTokenSeconds = 600;
constexpr std::int64_t kMaxTokenSeconds = std::int64_t{1} << 32U;

void validate_mode(FieldErrors& errors, const Path& path, std::int64_t mode) {
  if (mode >= 0 && mode <= kMaxMode) return;
  errors.invalid(path, mode, "must be a number between 0 and 0777 (octal), both inclusive");
}

// The kubelet keeps a volume's files in directories whose names start with "..".
void validate_file_path(FieldErrors& errors, const Path& path, std::string_view file) {
  check_relative_path(errors, path, file);
  if (file.starts_with("..") && !file.starts_with("../"))
    errors.invalid(path, file, "must not start with '..'");
}

// `path` is that of the volume source or projection that has the items.
void validate_items(FieldErrors& errors, const Path& path, ListView<corev1::KeyToPath> items) {
  for (const auto& [here, item] : elements(path, "items", items)) {
    validate_file_path(errors, child(here, "path"), item.path());
    validate_mode(errors, child(here, "mode"), item.mode());
  }
}

void validate_items(FieldErrors& errors, const Path& path,
                    ListView<corev1::DownwardAPIVolumeFile> items) {
  for (const auto& [here, item] : elements(path, "items", items)) {
    validate_file_path(errors, child(here, "path"), item.path());
    if (item.has_field_ref()) {
      validate_field_ref(errors, child(here, "fieldRef"), item.field_ref(), true);
      if (item.has_resource_field_ref())
        errors.invalid(here, "resource",
                       "fieldRef and resourceFieldRef can not be specified simultaneously");
    } else if (item.has_resource_field_ref()) {
      validate_resource_field_ref(errors, child(here, "resourceFieldRef"),
                                  item.resource_field_ref(), true);
    } else {
      errors.required(here, "one of fieldRef and resourceFieldRef is required");
    }
    validate_mode(errors, child(here, "mode"), item.mode());
  }
}

void validate_token(FieldErrors& errors, const Path& path,
                    corev1::ServiceAccountTokenProjection token) {
  const std::int64_t seconds = token.expiration_seconds();
  const Path here = child(path, "expirationSeconds");
  if (token.has_expiration_seconds() && seconds < kMinTokenSeconds)
    errors.invalid(here, seconds, "may not specify a duration less than 10 minutes");
  if (seconds > kMaxTokenSeconds)
    errors.invalid(here, seconds, "may not specify a duration larger than 2^32 seconds");
  validate_file_path(errors, child(path, "path"), token.path());
}

void validate_trust_bundle(FieldErrors& errors, const Path& path,
                           corev1::ClusterTrustBundleProjection bundle) {
  if (bundle.has_name() && bundle.has_signer_name()) {
    errors.invalid(path, bundle.json(), "only one of name and signerName may be set");
  } else if (bundle.has_name()) {
    const auto& name = bundle.name();
    std::string signer = name.find(':') == std::string::npos ? "" : name.substr(0, name.rfind(':'));
    std::ranges::replace(signer, ':', '/');
    add_errors(errors, child(path, "name"), name, trust_bundle_name_errors(name, signer));
    if (bundle.has_label_selector())
      errors.invalid(child(path, "labelSelector"), bundle.label_selector().json(),
                     "may not be set together with name");
  } else if (bundle.has_signer_name()) {
    check_signer_name(errors, child(path, "signerName"), bundle.signer_name());
  } else {
    errors.required(path, "name or signerName is required");
  }
  validate_file_path(errors, child(path, "path"), bundle.path());
}

// Returns the paths of its files.
std::vector<std::string_view> validate_pod_certificate(FieldErrors& errors, const Path& path,
                                                       corev1::PodCertificateProjection source) {
  check_signer_name(errors, child(path, "signerName"), source.signer_name());
  check_user_annotations(errors, child(path, "userAnnotations"), source.user_annotations());
  check_one_of(errors, child(path, "keyType"), source.key_type(),
               {"RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"});
  if (source.has_max_expiration_seconds())
    check_max_expiration(errors, child(path, "maxExpirationSeconds"),
                         source.max_expiration_seconds(), source.signer_name());
  std::vector<std::string_view> files;
  const auto add_file = [&](std::string_view field, std::string_view file) {
    if (file.empty()) return;
    validate_file_path(errors, child(path, field), file);
    files.emplace_back(file);
  };
  add_file("credentialBundlePath", source.credential_bundle_path());
  add_file("keyPath", source.key_path());
  add_file("certificateChainPath", source.certificate_chain_path());
  if (files.empty())
    errors.required(path, "credentialBundlePath, keyPath or certificateChainPath is required");
  return files;
}

void validate_projected(FieldErrors& errors, const Path& path,
                        corev1::ProjectedVolumeSource projected) {
  validate_mode(errors, child(path, "defaultMode"), projected.default_mode());
  std::set<std::string_view> files;
  const auto add_file = [&](std::string_view file) {
    if (!file.empty() && !files.insert(file).second)
      errors.invalid(path, file, "conflicting duplicate paths");
  };
  const auto validate_projection = [&](const Path& here, auto projection) {
    for (const auto item : projection.items()) add_file(item.path());
    if constexpr (requires { projection.name(); }) {
      if (projection.name().empty()) errors.required(child(here, "name"));
    }
    validate_items(errors, here, projection.items());
  };
  for (const auto& [source_path, source] : elements(path, "sources", projected.sources())) {
    std::size_t count = 0;
    for (const Member& m : source.json().members()) {
      const Path here = child(source_path, m.name);
      if (++count > 1)
        errors.forbidden(here, "may not specify more than 1 volume type");
      else if (is_field(m, source.secret()))
        validate_projection(here, source.secret());
      else if (is_field(m, source.config_map()))
        validate_projection(here, source.config_map());
      else if (is_field(m, source.downward_api()))
        validate_projection(here, source.downward_api());
      else if (is_field(m, source.service_account_token()))
        validate_token(errors, here, source.service_account_token());
      else if (is_field(m, source.cluster_trust_bundle()))
        validate_trust_bundle(errors, here, source.cluster_trust_bundle());
      else if (is_field(m, source.pod_certificate()))
        std::ranges::for_each(validate_pod_certificate(errors, here, source.pod_certificate()),
                              add_file);
    }
    add_file(source.cluster_trust_bundle().path());
  }
}

void validate_empty_dir(FieldErrors& errors, const Path& path,
                        corev1::EmptyDirVolumeSource source) {
  auto size = Quantity::parse(source.size_limit().as_string_or("0"));
  if (size && size->negative())
    errors.forbidden(child(path, "sizeLimit"), "SizeLimit field must be a valid resource quantity");
}

// Validates `source`, which is a member of `volume`.
void validate_source(FieldErrors& errors, const Path& path, corev1::Volume volume,
                     const Member& source) {
  const auto validate_files = [&](auto files) {
    validate_mode(errors, child(path, "defaultMode"), files.default_mode());
    validate_items(errors, path, files.items());
  };
  if (is_field(source, volume.empty_dir())) {
    validate_empty_dir(errors, path, volume.empty_dir());
  } else if (is_field(source, volume.projected())) {
    validate_projected(errors, path, volume.projected());
  } else if (is_field(source, volume.secret())) {
    if (volume.secret().secret_name().empty()) errors.required(child(path, "secretName"));
    validate_files(volume.secret());
  } else if (is_field(source, volume.config_map())) {
    if (volume.config_map().name().empty()) errors.required(child(path, "name"));
    validate_files(volume.config_map());
  } else if (is_field(source, volume.downward_api())) {
    validate_files(volume.downward_api());
  } else if (is_field(source, volume.ephemeral())) {
    const auto claim = volume.ephemeral().volume_claim_template();
    const Path here = child(path, "volumeClaimTemplate");
    if (!claim.is_set()) return errors.required(here);
    validate_claim_template_metadata(errors, child(here, "metadata"), claim.metadata());
    validate_claim_spec(errors, child(here, "spec"), claim.spec());
  }
}

}  // namespace

void validate_volumes(FieldErrors& errors, const Path& path, ListView<corev1::Volume> volumes) {
  std::set<std::string_view> names;
  for (const auto& [here, volume] : elements(path, volumes)) {
    std::size_t count = 0;
    for (const Member& m : volume.json().members()) {
      if (!m.value.is_object()) continue;  // every field but the name is a source
      if (++count > 1)
        errors.forbidden(child(here, m.name), "may not specify more than 1 volume type");
      else
        validate_source(errors, child(here, m.name), volume, m);
    }
    if (count == 0) errors.required(here, "must specify a volume type");
    if (!volume.name().empty() && !names.insert(volume.name()).second)
      errors.duplicate(child(here, "name"), volume.name());
  }
}

}  // namespace skiff::api
