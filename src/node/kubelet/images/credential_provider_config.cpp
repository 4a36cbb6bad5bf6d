// Reads and validates CredentialProviderConfig files (kubelet.config.k8s.io/v1).
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "common/api_types.hpp"
#include "common/config_fields.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/kubeletconfig.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::string_view kGroup = "credentialprovider.kubelet.k8s.io/";

Result<void> read_token_attributes(const std::string& field,
                                   api::kubeletconfigv1::ServiceAccountTokenAttributes value,
                                   CredentialProvider& out) {
  out.token_audience = value.service_account_token_audience();
  if (out.token_audience.empty())
    return field_error(field + ".serviceAccountTokenAudience", "is required");
  if (!value.require_service_account().is_bool()) {
    return field_error(field + ".requireServiceAccount", "is required");
  }
  if (!out.api_version.ends_with("/v1")) {
    return field_error(field, "is only supported for " + std::string(kGroup) + "v1");
  }
  out.requires_service_account = value.require_service_account().as_bool();
  const auto& cache_type = value.cache_type();
  if (cache_type != "ServiceAccount" && cache_type != "Token") {
    return field_error(field + ".cacheType", "expected ServiceAccount or Token");
  }
  out.cached_by_token = cache_type == "Token";
  for (const bool required : {true, false}) {
    const char* name =
        required ? "requiredServiceAccountAnnotationKeys" : "optionalServiceAccountAnnotationKeys";
    const auto keys = required ? value.required_service_account_annotation_keys()
                               : value.optional_service_account_annotation_keys();
    for (const auto& key : keys) {
      if (out.annotations.emplace(key, required).second) continue;
      return field_error(field + "." + name, "\"" + key + "\" is duplicated");
    }
    if (required && !out.requires_service_account && !out.annotations.empty()) {
      return field_error(field + "." + name, "needs requireServiceAccount");
    }
  }
  return {};
}

Result<void> read_program(const std::string& field, api::kubeletconfigv1::CredentialProvider value,
                          const std::string& bin_dir, CredentialProvider& out) {
  out.name = value.name();
  if (out.name.empty() || out.name == "." || out.name == ".." ||
      out.name.find_first_of("/ ") != std::string::npos) {
    return field_error(field + ".name", "expected the name of a file in " + bin_dir);
  }
  out.program = bin_dir + "/" + out.name;
  if (::access(out.program.c_str(), X_OK) != 0) {
    return field_error(field + ".name", errno_error(errno, out.program).message);
  }
  out.arguments = api::to_vector(value.args());
  for (const auto variable : value.env()) {
    out.environment.push_back(variable.name() + "=" + variable.value());
  }
  return {};
}

Result<CredentialProvider> read_provider(const std::string& field,
                                         api::kubeletconfigv1::CredentialProvider value,
                                         const std::string& bin_dir) {
  CredentialProvider out;
  SKIFF_CHECK(read_program(field, value, bin_dir, out));
  out.api_version = value.api_version();
  const std::set<std::string> versions = {"v1", "v1beta1", "v1alpha1"};
  if (!out.api_version.starts_with(kGroup) ||
      !versions.contains(out.api_version.substr(kGroup.size()))) {
    return field_error(field + ".apiVersion", "expected " + std::string(kGroup) + "v1");
  }
  out.match_images = api::to_vector(value.match_images());
  if (out.match_images.empty())
    return field_error(field + ".matchImages", "at least one is required");
  SKIFF_TRY(out.default_cache_duration,
            parse_duration(field + ".defaultCacheDuration", value.default_cache_duration()));
  if (value.token_attributes().json().is_object()) {
    SKIFF_CHECK(read_token_attributes(field + ".tokenAttributes", value.token_attributes(), out));
  }
  return out;
}

Result<std::vector<std::string>> config_files(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_directory(path, ec)) return std::vector{path};
  std::vector<std::string> files;
  for (const auto& entry : std::filesystem::directory_iterator(path, ec)) {
    const std::string extension = entry.path().extension();
    if (extension == ".yaml" || extension == ".yml" || extension == ".json")
      files.push_back(entry.path());
  }
  std::ranges::sort(files);
  if (files.empty()) return Error{Code::not_found, path + ": no configuration files found"};
  return files;
}

}  // namespace

Result<std::vector<CredentialProvider>> read_credential_providers(const std::string& path,
                                                                  const std::string& bin_dir) {
  std::vector<CredentialProvider> out;
  SKIFF_TRY(const std::vector<std::string> files, config_files(path));
  for (const std::string& file : files) {
    SKIFF_TRY(const Value document, api::read_config_file(file, api::credential_provider_format()));
    const api::kubeletconfigv1::CredentialProviderConfig config(document);
    const auto& version = config.api_version();
    if (config.kind() != "CredentialProviderConfig" ||
        !version.starts_with("kubelet.config.k8s.io/v1")) {
      return field_error(file, "expected a CredentialProviderConfig of kubelet.config.k8s.io/v1");
    }
    std::size_t index = 0;
    for (const auto value : config.providers()) {
      const std::string field = fmt::format("providers[{}]", index++);
      SKIFF_TRY(auto provider, annotate(read_provider(field, value, bin_dir), file));
      const auto same = [&](const CredentialProvider& p) { return p.name == provider.name; };
      if (std::ranges::any_of(out, same)) {
        return field_error(file, "duplicate provider name \"" + provider.name + "\"");
      }
      out.push_back(std::move(provider));
    }
  }
  if (out.empty()) return field_error(path, "providers: at least one is required");
  return out;
}

}  // namespace skiff::kubelet
