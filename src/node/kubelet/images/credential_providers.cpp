#include "images/credential_providers.hpp"

#include <algorithm>

#include "common/api_types.hpp"
#include "common/config_fields.hpp"
#include "common/token.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/kubeletconfig.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/value.hpp"
#include "skiff/api/views/authentication.hpp"
#include "skiff/api/views/kubeletconfig.hpp"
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

}  // namespace skiff::kubelet
