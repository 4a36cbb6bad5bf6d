#include "skiff/program/membership/ca_renewal.hpp"

#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/membership/cluster_pki.hpp"

namespace skiff::membership {
namespace {

// Nothing for an operator's CA. The guide to rotation creates those named skiff-ca-TIME.
std::optional<WallTime> ca_renewal_time(const pki::Certificate& ca) {
  const std::string name = ca.subject().common_name;
  const bool generated =
      name == "skiff-ca" || name.starts_with("skiff-ca-") || name == "skiff-front-proxy-ca";
  if (!generated || !pki::is_self_signed(ca)) return std::nullopt;
  return pki::authority_renewal_time(ca);
}

}  // namespace

std::optional<std::string> renew_ca_if_due(const Env& env, const pki::KeyPair& pair,
                                           const std::string& path) {
  const auto ca = pki::CertificateAuthority::load(pair);
  const auto due = ca ? ca_renewal_time(ca->certificate()) : std::nullopt;
  if (!due || env.clock->wall() < *due) return std::nullopt;
  const auto original =
      pki::Certificate::from_pem(pki::authority_versions(ca->certificate(), pair.certificate_pem));
  const pki::Certificate renewed = pki::renew_authority(*env.clock, *env.random, *ca);
  const std::string text = renewed.to_pem() + original.value().to_pem();
  log::info("membership", "renewed a CA certificate",
            {{"path", path}, {"expires", format_time(renewed.not_after())}});
  if (const Result<void> saved = daemon::write_protected(path, text); !saved) {
    log::error("membership", "failed to save the renewed CA certificate; using it from memory",
               {{"error", saved.error()}});
  }
  return text;
}

Task<void> wait_for_ca_renewal(Env env, std::string data_dir, Identity identity) {
  constexpr std::uint64_t kSpreadMinutes = 30 * 24 * 60;
  const std::chrono::minutes delay(env.random->below(kSpreadMinutes));
  WallTime first = WallTime::max();
  for (const std::string* pem : {&identity.published_ca_pem, &identity.front_proxy_ca_pem}) {
    const auto ca = pki::Certificate::from_pem(*pem);
    if (const auto due = ca ? ca_renewal_time(*ca) : std::nullopt)
      first = std::min<WallTime>(first, *due + delay);
  }
  Signal never(env.executor);
  while (first == WallTime::max()) co_await never.wait();
  for (;;) {
    co_await env.clock->sleep_until_wall(first);
    const auto loaded =
        co_await env.blocking->run([&] { return ClusterPki::load(data_dir + "/pki"); });
    if (loaded) co_return;
    log::error("membership", "failed to renew the CA certificate: the server would not start again",
               {{"error", loaded.error()}});
    co_await env.clock->sleep_for(1h);
  }
}

}  // namespace skiff::membership
