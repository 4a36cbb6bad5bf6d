#include "aggregator/front_proxy_trust.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr const char* kNamespace = "kube-system";
constexpr const char* kName = "extension-apiserver-authentication";

// The unexpired certificates of both PEM bundles, each once and in canonical form. Merging `own`
// into the result must change nothing, because every write triggers another merge.
std::string merge_bundles(std::string_view published, std::string_view own, WallTime now) {
  std::string out;
  for (const std::string_view bundle : {published, own}) {
    for (const PemBlock& block : decode_pem(bundle)) {
      if (!block.is_certificate()) continue;
      const auto certificate = pki::Certificate::from_der(block.bytes);
      if (!certificate || certificate->not_after() < now) continue;
      const std::string pem = certificate->to_pem();
      if (out.find(pem) == std::string::npos) out += pem;
    }
  }
  return out;
}

registry::Target target(const std::string& name) {
  return {api::find_resource("", "v1", "configmaps"), kNamespace, name, ""};
}

Task<Result<void>> publish(registry::Registry* registry, const FrontProxyTrust* trust,
                           WallTime now) {
  registry::WriteContext context;
  context.user = std::make_shared<registry::User>(
      registry::User{.name = "system:apiserver", .groups = {"system:masters"}});
  const auto item = registry->get(target(kName));
  using api::corev1::ConfigMap;
  api::Document<ConfigMap> map;
  if (item) {
    map = api::Document<ConfigMap>(registry::object_of(*item)->root());
  } else {
    map.edit().metadata().set_name(kName).set_namespace(kNamespace);
  }
  const Value data = with_trust(map->data().json(), *trust, now);
  if (data == map->data().json()) co_return Result<void>();
  map.edit().set_data(api::MapView<std::string>(data));
  Value doc = std::move(map).release();
  if (item) {
    SKIFF_CO_CHECK(co_await registry->update(target(kName), std::move(doc), context));
  } else {
    SKIFF_CO_CHECK(co_await registry->create(target(""), std::move(doc), context));
  }
  co_return Result<void>();
}

}  // namespace

Value with_trust(const Value& data, const FrontProxyTrust& trust, WallTime now) {
  Value out = data.is_object() ? data : Value::object();
  const auto add = [&](const char* key, const std::string& pem) {
    if (!pem.empty()) out.set(key, merge_bundles(data[key].as_string(), pem, now));
  };
  add("client-ca-file", trust.client_ca_pem);
  add("requestheader-client-ca-file", trust.front_proxy_ca_pem);
  out.set("requestheader-allowed-names", R"(["front-proxy-client"])");
  out.set("requestheader-username-headers", R"(["X-Remote-User"])");
  out.set("requestheader-uid-headers", R"(["X-Remote-Uid"])");
  out.set("requestheader-group-headers", R"(["X-Remote-Group"])");
  out.set("requestheader-extra-headers-prefix", R"(["X-Remote-Extra-"])");
  return out;
}

Task<void> sync_front_proxy_trust(Env env, registry::Registry* registry, FrontProxyTrust trust) {
  store::KeyWatch watch(*env.clock, registry->store(),
                        std::string("/core/configmaps/") + kNamespace + "/" + kName);
  for (Backoff backoff(1s, 1min);;) {
    const auto done = co_await publish(registry, &trust, env.clock->wall());
    if (!done) {
      // Another server wrote first, or there is no leader.
      log::debug("apiserver", "failed to publish the front proxy CA; retrying",
                 {{"error", done.error()}});
      co_await env.clock->sleep_for(backoff.next());
      continue;
    }
    backoff.reset();
    co_await watch.changed();
  }
}

}  // namespace skiff::apiserver
