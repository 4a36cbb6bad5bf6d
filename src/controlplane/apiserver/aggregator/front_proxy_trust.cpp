#include "aggregator/front_proxy_trust.hpp"

#include "common/system_config_map.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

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
  const auto data = [trust = std::move(trust)](const Value& current, WallTime now) {
    return with_trust(current, trust, now);
  };
  return sync_system_config_map(env, registry, "extension-apiserver-authentication", data);
}

}  // namespace skiff::apiserver
