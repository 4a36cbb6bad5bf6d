#include "skiff/program/membership/certificates.hpp"

#include <algorithm>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/integrity.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/membership/ca_renewal.hpp"
#include "skiff/program/membership/cluster_pki.hpp"

namespace skiff::membership {
namespace {

using pki::Certificate;
using pki::CertificateAuthority;
using pki::KeyPair;
using pki::LeafOptions;

bool covers(const std::vector<std::string>& have, const std::vector<std::string>& want) {
  return std::ranges::all_of(want, [&](const std::string& name) { return contains(have, name); });
}

// Reuses the certificate on disk if it covers `wanted`, was issued by `ca` and is not due for
// renewal. Files that are missing or corrupt are replaced. A new pair is added to `issued`, which
// the caller saves.
Result<KeyPair> load_or_issue(const Env& env, const CertificateAuthority& ca,
                              const std::string& directory, const std::string& name,
                              LeafOptions wanted, std::map<std::string, KeyPair>& issued) {
  wanted.valid_from_epoch = true;
  const Result<KeyPair> stored = pki::load_key_pair(directory, name);
  if (!stored && stored.error().code != Code::not_found) {
    log::warn("membership", "reissuing an unusable certificate", {{"error", stored.error()}});
  }
  if (stored) {
    const Result<Certificate> certificate = Certificate::from_pem(stored->certificate_pem);
    const WallTime now = pki::plausible_time(env.clock->wall(), ca.certificate().not_before());
    if (certificate && certificate->subject() == wanted.subject &&
        covers(certificate->dns_names(), wanted.dns_names) &&
        covers(certificate->ip_addresses(), wanted.ip_addresses) && now < certificate->renew_at() &&
        pki::verify_chain(stored->certificate_pem, ca.certificate().to_pem(), now)) {
      return stored;
    }
  }
  SKIFF_TRY(KeyPair fresh, ca.issue(*env.clock, *env.random, wanted));
  issued.emplace(name, fresh);
  return fresh;
}

// Each server has its own front proxy CA and publishes it at startup, so it can be replaced.
Result<CertificateAuthority> load_or_create_front_proxy_ca(const Env& env,
                                                           const std::string& directory) {
  const auto load = [&]() -> Result<CertificateAuthority> {
    SKIFF_TRY(auto ca,
              CertificateAuthority::load_or_create(*env.clock, *env.random, directory,
                                                   "front-proxy-ca", "skiff-front-proxy-ca"));
    SKIFF_CHECK(pki::check_undamaged(ca.certificate()));
    const pki::KeyPair pair = ca.key_pair();
    const auto renewed = renew_ca_if_due(env, pair, directory + "/front-proxy-ca.crt");
    if (renewed) return CertificateAuthority::load({*renewed, pair.key_pem});
    return ca;
  };
  Result<CertificateAuthority> stored = load();
  if (stored) return stored;
  log::warn("membership", "replacing the unusable front proxy CA", {{"error", stored.error()}});
  for (const char* name : {"/front-proxy-ca.crt", "/front-proxy-ca.key"}) {
    SKIFF_CHECK(daemon::remove_protected(directory + name, stored.error()));
  }
  return load();
}

// A pair that fails does not stop the others; the first error is returned.
Result<void> save_issued(const std::string& directory,
                         const std::map<std::string, KeyPair>& issued) {
  Result<void> outcome;
  std::map<std::string, KeyPair> first;  // these replace nothing, and share their disk flushes
  for (const auto& [name, pair] : issued) {
    const std::string path = directory + "/" + name;
    if (!cmdutil::path_exists(path + ".crt") && !cmdutil::path_exists(path + ".key")) {
      first.emplace(name, pair);
    } else if (const Result<void> saved = daemon::write_protected_pair(directory, name, pair);
               outcome && !saved) {
      outcome = saved;
    }
  }
  const Result<void> saved = pki::save_replaceable_key_pairs(directory, first);
  return outcome ? saved : outcome;
}

LeafOptions client_leaf(std::string name, std::vector<std::string> organizations) {
  LeafOptions leaf;
  leaf.subject = {std::move(name), std::move(organizations)};
  leaf.client = true;
  return leaf;
}

// A server that listens on one address needs that address in its certificate.
void add_bind_address(const daemon::NodeOptions& node, LeafOptions& leaf) {
  if (node.binds_one_address()) leaf.ip_addresses.push_back(node.bind_address.to_string());
}

LeafOptions server_leaf(const daemon::NodeOptions& node, const CertificateOptions& options) {
  LeafOptions leaf;
  leaf.subject = {"kube-apiserver", {}};
  leaf.server = true;
  leaf.dns_names = {"localhost",
                    node.node_name,
                    "kubernetes",
                    "kubernetes.default",
                    "kubernetes.default.svc",
                    "kubernetes.default.svc." + node.cluster.domain};
  leaf.ip_addresses = {"127.0.0.1", "::1", node.node_ip(), node.second_node_ip(),
                       netlink::nth_address(node.cluster.service_cidr.list.front(), 1).to_string()};
  add_bind_address(node, leaf);
  if (node.advertise_address) leaf.ip_addresses.push_back(node.advertise_address->to_string());
  for (const auto& ip : node.external_ips) leaf.ip_addresses.push_back(ip.to_string());
  for (const std::string& name : options.tls_san) {
    (netlink::IpAddress::parse(name) ? leaf.ip_addresses : leaf.dns_names).push_back(name);
  }
  for (auto* list : {&leaf.dns_names, &leaf.ip_addresses}) {
    std::sort(list->begin(), list->end());
    list->erase(std::unique(list->begin(), list->end()), list->end());
    std::erase(*list, "");
  }
  return leaf;
}

Result<void> load_provided(const ProvidedIdentity& provided, Identity& identity) {
  if (!provided.certificate.empty()) {
    SKIFF_TRY(identity.server.certificate_pem, files::read(provided.certificate));
    SKIFF_TRY(identity.server.key_pem, files::read(provided.key));
  }
  if (!provided.client_ca.empty()) {
    SKIFF_TRY(const std::string pem, files::read(provided.client_ca));
    identity.client_ca_pem += pem;
  }
  if (!provided.service_account_key.empty()) {
    SKIFF_TRY(identity.service_account_key_pem, files::read(provided.service_account_key));
  }
  return {};
}

Result<Identity> identity_from(const std::shared_ptr<const ClusterPki>& cluster, const Env& env,
                               const daemon::NodeOptions& node, const CertificateOptions& options) {
  const std::string directory = node.data_dir + "/pki";
  const CertificateAuthority& ca = cluster->ca;
  Identity out;
  out.cluster_pki = cluster;
  out.ca_pem = cluster->ca_pem;
  out.published_ca_pem = cluster->published_ca_pem;
  out.service_account_key_pem = cluster->contents.at("service-account.key");
  out.other_service_account_keys = cluster->service_account_keys;
  out.permanent_id = cluster->permanent_id;
  out.client_ca_pem = out.ca_pem;
  SKIFF_TRY(out.cluster_id, pki::authority_id(out.ca_pem));
  std::map<std::string, KeyPair> issued;
  SKIFF_TRY(out.server,
            load_or_issue(env, ca, directory, "server", server_leaf(node, options), issued));
  out.server.certificate_pem += cluster->cross_certificates_pem;
  SKIFF_TRY(out.admin, load_or_issue(env, ca, directory, "admin",
                                     client_leaf("system:admin", {"system:masters"}), issued));
  SKIFF_TRY(out.kubelet_client,
            load_or_issue(env, ca, directory, "node-api-user",
                          client_leaf("kube-apiserver-kubelet-client", {}), issued));
  SKIFF_TRY(out.peer, load_or_issue(env, ca, directory, "peer",
                                    client_leaf(node.node_name, {"skiff:servers"}), issued));
  SKIFF_TRY(const CertificateAuthority proxy_ca, load_or_create_front_proxy_ca(env, directory));
  out.front_proxy_ca_pem = proxy_ca.certificate().to_pem();
  SKIFF_TRY(out.front_proxy, load_or_issue(env, proxy_ca, directory, "front-proxy-client",
                                           client_leaf("front-proxy-client", {}), issued));
  LeafOptions kubelet;
  kubelet.subject = {"system:node:" + node.node_name, {"system:nodes"}};
  kubelet.server = true;
  kubelet.dns_names = {node.node_name};
  kubelet.ip_addresses = {node.node_ip(), "127.0.0.1"};
  if (!node.second_node_ip().empty()) kubelet.ip_addresses.push_back(node.second_node_ip());
  add_bind_address(node, kubelet);
  SKIFF_TRY(out.kubelet, load_or_issue(env, ca, directory, "kubelet", kubelet, issued));
  // On a full or read-only disk, the certificates are used from memory and reissued at the next
  // start.
  if (const Result<void> saved = save_issued(directory, issued); !saved) {
    log::error("membership", "failed to save a certificate", {{"error", saved.error()}});
  }
  out.renew_at = WallTime::max();
  for (const KeyPair* pair :
       {&out.server, &out.admin, &out.kubelet_client, &out.peer, &out.front_proxy, &out.kubelet}) {
    SKIFF_TRY(const Certificate leaf, Certificate::from_pem(pair->certificate_pem));
    out.renew_at = std::min(out.renew_at, leaf.renew_at());
  }
  SKIFF_CHECK(load_provided(options.provided, out));
  return out;
}

}  // namespace

Result<Identity> load_or_create_identity(const Env& env, const daemon::NodeOptions& node,
                                         const CertificateOptions& options) {
  const std::string directory = node.data_dir + "/pki";
  SKIFF_TRY(auto cluster, ClusterPki::load_or_create(*env.clock, *env.random, directory));
  PkiFiles contents = cluster.contents;
  const pki::KeyPair ca{contents.at("ca.crt"), contents.at("ca.key")};
  if (auto renewed = renew_ca_if_due(env, ca, directory + "/ca.crt")) {
    contents["ca.crt"] = std::move(*renewed);
    SKIFF_TRY(cluster, ClusterPki::parse(std::move(contents), directory));
  }
  return identity_from(std::make_shared<const ClusterPki>(std::move(cluster)), env, node, options);
}

Task<void> rotate_identity(Env env, daemon::NodeOptions node, CertificateOptions options,
                           Identity current, std::function<void(const Identity&)> renewed) {
  constexpr Duration kRetryDelay = 10min;
  joining::count_renewal_errors(env, 0);
  for (WallTime renew_at = current.renew_at;;) {
    co_await env.clock->sleep_until_wall(renew_at);
    const WallTime now = env.clock->wall();
    const Result<Identity> fresh = co_await env.blocking->run(
        [&] { return identity_from(current.cluster_pki, env, node, options); });
    if (!fresh || fresh->renew_at <= now) {
      const std::string reason =
          fresh ? "the CA certificate is about to expire" : fresh.error().message;
      joining::count_renewal_errors(env, 1);
      log::error("membership", "failed to renew certificates; retrying", {{"error", reason}});
      co_await race(env.clock->sleep_for(kRetryDelay), env.clock->wait_for_wall_step());
      continue;
    }
    renew_at = fresh->renew_at;
    renewed(*fresh);
    log::info("membership", "certificates renewed", {{"next_renewal", format_time(renew_at)}});
  }
}

}  // namespace skiff::membership
