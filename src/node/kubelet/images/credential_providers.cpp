#include "images/credential_providers.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "common/api_types.hpp"
#include "common/config_fields.hpp"
#include "common/token.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/kubeletconfig.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/value.hpp"
#include "skiff/api/views/authentication.hpp"
#include "skiff/api/views/kubeletconfig.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::kubelet {
namespace {

using api::kubeletconfigv1::CredentialProviderResponse;

constexpr std::int64_t kTokenSeconds = 3600;

// Joins the parts of a cache key with newlines.
std::string key_of(std::initializer_list<std::string_view> parts) {
  std::string key;
  for (const std::string_view part : parts) key.append(part) += '\n';
  return key;
}

std::string registry_of(const std::string& image) { return image.substr(0, image.find('/')); }

// Returns the cache scope of the response, or "" if it specifies none.
std::string scope_of(CredentialProviderResponse response, const std::string& image) {
  const auto& type = response.cache_key_type();
  if (type == "Image") return image;
  if (type == "Registry") return registry_of(image);
  return type == "Global" ? "*" : "";
}

Result<Value> read_response(const CredentialProvider& provider, const sys::ProgramResult& result) {
  if (result.status != 0) {
    return unavailable(fmt::format("exited with status {}: {}", result.status, result.errors));
  }
  // Unparsable output may contain credentials, so keep it out of the error.
  auto response = api::parse_json(result.output);
  if (!response || CredentialProviderResponse(*response).kind() != "CredentialProviderResponse") {
    return invalid("printed no CredentialProviderResponse");
  }
  const std::string version = CredentialProviderResponse(*response).api_version();
  if (version != provider.api_version) {
    return invalid("returned apiVersion " + version + " instead of " + provider.api_version);
  }
  return response;
}

}  // namespace

Task<runtime::Keyring> CredentialProviders::credentials(PodPtr pod, std::string image) {
  runtime::Keyring all;
  for (const CredentialProvider& provider : providers_) {
    const auto matches = [&](const std::string& p) { return runtime::image_matches(p, image); };
    const auto& patterns = provider.match_images;
    if (std::ranges::none_of(patterns, matches)) continue;
    const auto keys = co_await credentials_from(&provider, pod, image);
    if (keys) {
      all.add(*keys);
    } else {
      log::error("kubelet", "image credential provider failed",
                 {{"provider", provider.name},
                  {"image", image},
                  {"pod", format_pod(*pod)},
                  {"error", keys.error()}});
    }
  }
  co_return all;
}

Task<Result<std::optional<CredentialProviders::Account>>> CredentialProviders::account_for(
    const CredentialProvider* provider, PodPtr pod) {
  Account out;
  if (provider->token_audience.empty()) co_return out;
  const auto& name = pod->spec().service_account_name();
  if (name.empty()) {  // static pods
    if (provider->requires_service_account) co_return std::nullopt;
    co_return out;
  }
  const client::Resource<corev1::ServiceAccount> accounts(client_);
  SKIFF_CO_TRY(const auto account, co_await accounts.get(api::NamespacedName{pod->ns(), name}));
  out.annotations = Value::object();
  for (const auto& [key, required] : provider->annotations) {
    if (account->annotations().contains(key)) {
      out.annotations.set(key, account->annotations()[key]);
    } else if (required) {
      co_return std::nullopt;
    }
  }
  SKIFF_CO_TRY(const TokenRequestPtr response,
               co_await request_token(&client_, pod, provider->token_audience, kTokenSeconds));
  out.token = response->status().token();
  out.key = key_of({pod->ns(), name, account->uid(), api::to_json(out.annotations)});
  out.owner = "ServiceAccount:" + account->uid();
  // Credentials cached per token apply only to this pod.
  if (provider->cached_by_token) out.key += pod->uid();
  co_return out;
}

const CredentialProviders::CacheEntry* CredentialProviders::find_cached(
    const CredentialProvider& provider, const std::string& image, const std::string& account) {
  std::erase_if(cache_, [now = env_.clock->now()](const auto& k) { return k.second.until <= now; });
  for (const std::string& scope : {image, registry_of(image), std::string("*")}) {
    const auto found = cache_.find(key_of({provider.name, account, scope}));
    if (found != cache_.end()) return &found->second;
  }
  return nullptr;
}

Task<Result<runtime::Keyring>> CredentialProviders::credentials_from(
    const CredentialProvider* provider, PodPtr pod, std::string image) {
  SKIFF_CO_TRY(const std::optional<Account> found, co_await account_for(provider, pod));
  if (!found) co_return runtime::Keyring();
  const Account& account = *found;
  if (const CacheEntry* entry = find_cached(*provider, image, account.key)) co_return entry->keys;

  Document<api::kubeletconfigv1::CredentialProviderRequest> request;
  request.edit()
      .set_kind("CredentialProviderRequest")
      .set_image(image)
      .set_api_version(provider->api_version);
  if (!account.token.empty()) {
    request.edit().set_service_account_token(account.token);
    request.edit().set_service_account_annotations(api::MapView<std::string>(account.annotations));
  }
  sys::Program program;
  program.argv = {provider->program};
  program.argv.insert(program.argv.end(), provider->arguments.begin(), provider->arguments.end());
  program.environment = provider->environment;
  program.input = api::to_json(request.json());
  // The program's own limit does not cover one that cannot be loaded or killed.
  SKIFF_CO_TRY(
      const sys::ProgramResult result,
      co_await plugins_.run(key_of({provider->name, account.key, image}), program.timeout + 10s,
                            [program] { return sys::run_program(program); }));
  SKIFF_CO_TRY(const Value document, read_response(*provider, result));
  const CredentialProviderResponse response(document);
  const std::string scope = scope_of(response, image);
  if (scope.empty()) {
    co_return invalid("returned an invalid cacheKeyType (expected Image, Registry or Global)");
  }
  for (const auto [pattern, auth] : response.auth()) {
    const bool is_token = !account.token.empty() && auth.password() == account.token;
    if (is_token && !provider->cached_by_token) {
      co_return invalid(
          "returned the ServiceAccount token as a password, which requires cacheType Token");
    }
  }
  CacheEntry entry;
  SKIFF_CO_CHECK(entry.keys.add_docker_cfg(api::to_json(response.auth().json()), account.owner));
  Duration lifetime = provider->default_cache_duration;
  if (response.has_cache_duration()) {
    SKIFF_CO_TRY(lifetime, parse_duration("cacheDuration", response.cache_duration()));
  }
  if (lifetime > Duration::zero()) {
    entry.until = env_.clock->now() + lifetime;
    cache_[key_of({provider->name, account.key, scope})] = entry;
  }
  co_return entry.keys;
}

namespace {

constexpr std::string_view kGroup = "credentialprovider.kubelet.k8s.io/";

Result<void> check_known(const std::string& field, const Value& value,
                         std::initializer_list<std::string_view> known) {
  for (const auto& [name, ignored] : value.members()) {
    if (std::ranges::find(known, name) == known.end()) {
      return field_error(field, "unknown field \"" + std::string(name) + "\"");
    }
  }
  return {};
}

Result<void> read_token_attributes(const std::string& field,
                                   api::kubeletconfigv1::ServiceAccountTokenAttributes value,
                                   CredentialProvider& out) {
  SKIFF_CHECK(check_known(
      field, value.json(),
      {"serviceAccountTokenAudience", "requireServiceAccount", "cacheType",
       "requiredServiceAccountAnnotationKeys", "optionalServiceAccountAnnotationKeys"}));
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
  SKIFF_CHECK(check_known(field, value.json(),
                          {"name", "matchImages", "defaultCacheDuration", "apiVersion", "args",
                           "env", "tokenAttributes"}));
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
    SKIFF_TRY(const std::string text, files::read(file));
    SKIFF_TRY(const auto document, annotate(api::parse_yaml(text), file));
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
