#include "kubeconfig_connection.hpp"

#include <algorithm>

#include "certificate_requests.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "skiff/program/agent/server_list.hpp"
#include "skiff/program/cmdutil/own_context.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/start_error.hpp"

namespace skiff::agent {
namespace {

using api::Value;
using client::ClusterAccess;
using pki::Certificate;

constexpr const char* kSelfSigner = "skiff-kubelet-ca";

// DATA_DIR/agent.json.
struct KubeconfigJoin {
  bool joined = false;
  std::string cluster_dns;

  void json_fields(api::JsonFields& f) {
    f("kubeconfig", joined);
    f("cluster-dns", cluster_dns);
  }
};

KubeconfigJoin read_join_record(const std::string& data_dir) {
  const auto record = api::read_record<KubeconfigJoin>(data_dir + "/agent.json");
  return record ? *record : KubeconfigJoin();
}

std::string kubeconfig_of(const ClusterAccess& access) {
  Value out;
  const auto config = api::edit<api::clientcmdv1::Config>(out);
  config.set_api_version("v1").set_kind("Config");
  const auto cluster = config.clusters().add().set_name("node").cluster();
  cluster.set_server(access.server)
      .set_certificate_authority_data(base64_encode(access.tls.ca_pem))
      .set_tls_server_name(api::omit_empty(access.tls.server_name));
  if (!access.proxy_url.empty()) cluster.json().set("proxy-url", access.proxy_url);
  config.users()
      .add()
      .set_name("node")
      .user()
      .set_client_certificate_data(base64_encode(access.tls.identity.certificate_pem))
      .set_client_key_data(base64_encode(access.tls.identity.key_pem));
  config.contexts().add().set_name("node").context().set_cluster("node").set_user("node");
  config.set_current_context("node");
  return api::to_yaml(out);
}

// The CAs that a connection with this bundle trusts.
Result<std::vector<Certificate>> trusted_in(const std::string& pem) {
  pki::TrustStore cas;
  SKIFF_CHECK(cas.add_pem(pem));
  return cas.certificates();
}

Result<void> check_access(const ClusterAccess& access) {
  if (!access.server.starts_with("https://") || access.tls.insecure_skip_verify ||
      !trusted_in(access.tls.ca_pem)) {
    return bad_request(
        "expected an https:// server with a certificate-authority, and no "
        "insecure-skip-tls-verify");
  }
  if (!access.tls.identity.empty()) return http::check_identity(access.tls.identity);
  if (access.token.empty()) return bad_request("expected a token or a client certificate");
  return {};
}

// Returns the client certificate if it is a node's. Fails if it is another node's.
Result<std::optional<Certificate>> node_certificate_in(const ClusterAccess& access,
                                                       const std::string& node_name) {
  const auto certificate = Certificate::from_pem(access.tls.identity.certificate_pem);
  const std::string user = certificate ? certificate->subject().common_name : "";
  const std::string prefix = node_user("");
  if (!user.starts_with(prefix)) return std::optional<Certificate>();
  if (user == node_user(node_name)) return std::optional(*certificate);
  return Error{Code::conflict, "the certificate belongs to the node " + user.substr(prefix.size()) +
                                   "; use that name as --node-name"};
}

// Tells a certificate that an administrator has put in the file from one that was rotated since.
bool replaces(const Certificate& offered, const Certificate& current, WallTime now) {
  if (current.renew_at() <= now) return offered.not_after() > current.not_after();
  return offered.renew_at() > now && offered.not_before() > current.not_before();
}

// A renewed CA certificate keeps its key, and a rotation passes through a bundle with both CAs.
bool share_a_ca(const std::string& one_pem, const std::string& other_pem) {
  const auto one = trusted_in(one_pem);
  const auto other = trusted_in(other_pem);
  if (!one || !other) return false;
  const auto key_id = [](const Certificate& c) { return c.public_key().id(); };
  return std::ranges::find_first_of(*one, *other, {}, key_id, key_id) != one->end();
}

// The CA of the API server's certificate may also serve others, so it is trusted for clients only
// if it has issued the node's own client certificate.
Result<std::string> client_ca_of(const ClusterAccess& access, const std::string& file,
                                 WallTime now) {
  if (!file.empty()) {
    const Result<std::string> pem = files::read(file);
    const auto parsed =
        pem ? pki::TrustStore().add_pem(*pem, pki::TrustStore::IfInvalid::fail) : pem.error();
    if (!parsed) return annotate(parsed.error(), "--client-ca-file");
    return pem;
  }
  const std::string& chain = access.tls.identity.certificate_pem;
  SKIFF_TRY(const Certificate own, Certificate::from_pem(chain));
  const WallTime when = std::max(own.not_before(), std::min<WallTime>(now, own.not_after() - 1s));
  if (pki::verify_chain(chain, access.tls.ca_pem, when)) {
    SKIFF_TRY(const auto cas, trusted_in(access.tls.ca_pem));
    std::string pem;
    for (const Certificate& ca : cas) pem += ca.to_pem();
    return pem;
  }
  return bad_request(
      "the CA in --kubeconfig has not issued the node's certificate; set --client-ca-file to the "
      "cluster's client CA");
}

}  // namespace

bool has_joined_with_kubeconfig(const std::string& data_dir) {
  return read_join_record(data_dir).joined;
}

Task<Result<std::string>> KubeconfigConnection::load() {
  if (cmdutil::path_exists(node_.data_dir + "/pki/ca.crt")) {
    co_return Error{Code::conflict, node_.data_dir +
                                        " belongs to a node of a skiff cluster: use another "
                                        "--data-dir with --kubeconfig"};
  }
  const std::string saved_path = node_.kubeconfig();
  if (has_joined_with_kubeconfig(node_.data_dir) && cmdutil::path_exists(saved_path)) {
    Result<ClusterAccess> saved =
        co_await client::load_kubeconfig(env_, saved_path, cmdutil::own_context(saved_path));
    const auto certificate = saved ? node_certificate_in(*saved, node_.node_name) : saved.error();
    if (!certificate) co_return annotate(certificate.error(), saved_path);
    if (*certificate) access_ = std::move(*saved);
    cluster_dns_ = read_join_record(node_.data_dir).cluster_dns;
  }
  saved_ = !access_.tls.identity.empty();
  SKIFF_CO_CHECK(co_await read_given_kubeconfig());
  co_return access_.server;
}

// The file is read again before each renewal, so that an administrator can replace an expired token
// or certificate. It may be deleted once the node has joined, as kubeadm does.
Task<Result<void>> KubeconfigConnection::read_given_kubeconfig() {
  const std::string path = options_.file;
  const auto current = Certificate::from_pem(access_.tls.identity.certificate_pem);
  bootstrap_.reset();
  if (current && !cmdutil::path_exists(path)) co_return Result<void>();
  Result<ClusterAccess> given = co_await client::load_kubeconfig(env_, path, "");
  const Result<void> usable = given ? check_access(*given) : given.error();
  const auto offered = usable ? node_certificate_in(*given, node_.node_name) : usable.error();
  if (!offered) co_return annotate(offered.error(), "--kubeconfig");
  if (current && !share_a_ca(given->tls.ca_pem, access_.tls.ca_pem)) {
    co_return Error{Code::conflict,
                    "--kubeconfig has the CA of another cluster; to leave the "
                    "old one, remove " +
                        node_.kubeconfig()};
  }
  if (!*offered) bootstrap_ = *given;
  const bool is_better =
      *offered && (!current || replaces(**offered, *current, env_.clock->wall()));
  if (!is_better) given->tls.identity = access_.tls.identity;
  given->token.clear();
  access_ = std::move(*given);
  co_return Result<void>();
}

Task<Result<void>> KubeconfigConnection::open() {
  const bool is_first_start = !saved_;
  daemon::JoinWait wait(node_.data_dir);
  wait.report("connecting to " + access_.server + "; kubectl get csr may show a pending request");
  for (Backoff backoff(1s, 10s);;) {
    const Result<void> joined = co_await join(is_first_start);
    if (joined) break;
    if (joined.error().code == Code::unauthorized) {
      co_return annotate(
          joined.error(),
          "failed to join; put a valid bootstrap token or node certificate in " + options_.file);
    }
    if (!is_transient(joined.error())) co_return annotate(joined.error(), "failed to join");
    log::warn("agent", "failed to join; retrying", {{"error", joined.error()}});
    wait.report_unreachable(access_.server, joined.error());
    co_await env_.clock->sleep_for(backoff.next());
  }
  // A full disk must not stop a node that has joined, because only a kubelet can free space.
  if (const Result<void> written = save(); !written && is_first_start) co_return written;
  if (auto stored = pki::load_key_pair(node_.data_dir + "/pki", "kubelet")) {
    serving_ = std::move(*stored);
  }
  // The kubelet's API does not wait for the approval of a request.
  const auto serving = Certificate::from_pem(serving_.certificate_pem);
  if (serving && env_.clock->wall() < serving->not_after() &&
      serving->dns_names() == std::vector{node_.node_name} &&
      covers_node_addresses(serving_, node_)) {
    co_return Result<void>();
  }
  co_return sign_serving_certificate();
}

Task<Result<void>> KubeconfigConnection::join(bool is_first_start) {
  if (!has_valid_certificate()) SKIFF_CO_CHECK(co_await request_certificate());
  SKIFF_CO_CHECK(use_certificate());
  // The first request also shows whether the cluster accepts the certificate.
  const Result<void> found = co_await find_cluster_dns();
  if (found || is_first_start) co_return found;
  log::warn("agent", "starting without a server", {{"error", found.error()}});
  co_return Result<void>();
}

// Only the end is checked, because the clock of a board without a battery may be behind.
bool KubeconfigConnection::has_valid_certificate() const {
  const auto certificate = Certificate::from_pem(access_.tls.identity.certificate_pem);
  return certificate && env_.clock->wall() < certificate->not_after();
}

Task<Result<void>> KubeconfigConnection::request_certificate() {
  constexpr Duration kApprovalTimeout = 15min;  // as upstream
  const bool valid = has_valid_certificate();
  if (!valid && !bootstrap_) {
    co_return Error{Code::unauthorized, "the node's certificate has expired"};
  }
  client::HttpClient requester(env_, valid ? access_ : *bootstrap_, "skiff-agent");
  SKIFF_CO_TRY(
      const pki::KeyPair pair,
      co_await with_timeout(*env_.clock, kApprovalTimeout, "waiting for a certificate",
                            request_client_certificate(env_, &requester, node_.node_name,
                                                       pki::PrivateKey::generate(*env_.random))));
  const http::TlsIdentity issued = joining::tls_identity(pair);
  SKIFF_CO_CHECK(http::check_identity(issued));
  access_.tls.identity = issued;
  co_return Result<void>();
}

Task<Result<void>> KubeconfigConnection::find_cluster_dns() {
  constexpr Duration kTimeout = 5s;
  const client::Resource<api::corev1::Service> services(*client_);
  const auto service =
      co_await with_timeout(*env_.clock, kTimeout, "waiting for a server",
                            services.get(api::NamespacedName{"kube-system", "kube-dns"}));
  if (!service && service.error().code != Code::not_found) co_return service.error();
  cluster_dns_ = service ? (*service)->spec().cluster_ip() : "";
  if (!netlink::IpAddress::parse(cluster_dns_)) cluster_dns_.clear();  // "None"
  co_return Result<void>();
}

Result<void> KubeconfigConnection::use_certificate() {
  if (!client_) client_ = std::make_unique<client::HttpClient>(env_, access_, "skiff-agent");
  SKIFF_CHECK(client_->set_access(access_));
  SKIFF_TRY(client_ca_pem_, client_ca_of(access_, options_.client_ca, env_.clock->wall()));
  return {};
}

// One file holds the key and the certificate, so a crash cannot separate them.
Result<void> KubeconfigConnection::save() {
  saved_ = false;
  const KubeconfigJoin record{true, cluster_dns_};
  SKIFF_CHECK(daemon::write_protected(node_.data_dir + "/agent.json", api::record_json(record)));
  SKIFF_CHECK(daemon::write_protected(node_.kubeconfig(), kubeconfig_of(access_)));
  SKIFF_CHECK(daemon::NodeRecord{node_.node_name, ""}.write(node_.data_dir));
  saved_ = true;
  return {};
}

// As upstream, the issuer is a CA of its own, whose key is discarded.
Result<void> KubeconfigConnection::sign_serving_certificate() {
  const auto ca = pki::CertificateAuthority::create(*env_.clock, *env_.random, kSelfSigner);
  pki::LeafOptions leaf;
  leaf.subject.common_name = node_.node_name;
  leaf.dns_names = {node_.node_name};
  leaf.ip_addresses = certified_addresses(node_);
  leaf.server = true;
  SKIFF_TRY(serving_, ca.issue(*env_.clock, *env_.random, leaf));
  serving_.certificate_pem += ca.certificate().to_pem();
  const Result<void> written =
      daemon::write_protected_pair(node_.data_dir + "/pki", "kubelet", serving_);
  if (!written) {
    log::error("agent", "failed to save the serving certificate", {{"error", written.error()}});
  }
  return {};
}

void KubeconfigConnection::start(TaskGroup& group, std::function<void()> identity_changed) {
  identity_changed_ = std::move(identity_changed);
  joining::count_renewal_errors(env_, 0);
  supervise(env_, "certificates", group, [this](TaskGroup& tasks) {
    tasks.spawn("client certificate", rotate(&client_rotation_));
    tasks.spawn("serving certificate", rotate(&serving_rotation_));
  });
}

Task<void> KubeconfigConnection::rotate(Rotation* rotation) {
  for (Backoff backoff(5s, 1min);;) {
    const WallTime due = (this->*rotation->due_at)();
    co_await env_.clock->sleep_until_wall(due);
    const Result<void> renewed = co_await (this->*rotation->renew)();
    identity_changed_();
    const std::string failure = renewed ? "" : renewed.error().message;
    const WallTime next = (this->*rotation->due_at)();
    if (renewed) {
      log::info("agent", "certificate renewed",
                {{"certificate", rotation->certificate}, {"next_renewal", format_time(next)}});
    } else if (failure != rotation->failure) {
      log::error("agent", "failed to renew a certificate; retrying",
                 {{"certificate", rotation->certificate}, {"error", failure}});
    }
    if (!renewed) joining::count_renewal_errors(env_, 1);
    rotation->failure = failure;
    // A new certificate is already due if the CA is about to expire or this clock is ahead.
    if (next > env_.clock->wall()) {
      backoff.reset();
      rotation->failure.clear();
    } else {
      co_await env_.clock->sleep_for(backoff.next());
    }
  }
}

WallTime KubeconfigConnection::client_certificate_due_at() const {
  const auto certificate = Certificate::from_pem(access_.tls.identity.certificate_pem);
  return certificate && saved_ ? certificate->renew_at() : WallTime{};
}

Task<Result<void>> KubeconfigConnection::renew_client_certificate() {
  // A valid certificate renews itself, whatever has happened to the file.
  const Result<void> read = co_await read_given_kubeconfig();
  if (!read && !has_valid_certificate()) co_return read;
  if (!read) log::warn("agent", "ignoring the kubeconfig", {{"error", read.error()}});
  SKIFF_CO_TRY(const auto current, Certificate::from_pem(access_.tls.identity.certificate_pem));
  if (current.renew_at() <= env_.clock->wall()) {
    SKIFF_CO_CHECK(client_->set_access(access_));  // the file's, while the request is pending
    SKIFF_CO_CHECK(co_await request_certificate());
  }
  const Result<void> written = save();
  const Result<void> used = use_certificate();
  saved_ = written && used;  // otherwise, both are tried again
  co_return used ? written : used;
}

WallTime KubeconfigConnection::serving_certificate_due_at() const {
  const auto certificate = Certificate::from_pem(serving_.certificate_pem);
  if (!certificate) return {};
  const bool is_provisional =
      options_.rotate_server_certificates && certificate->issuer_name() == kSelfSigner;
  return is_provisional ? WallTime{} : certificate->renew_at();
}

Task<Result<void>> KubeconfigConnection::renew_serving_certificate() {
  if (!options_.rotate_server_certificates) co_return sign_serving_certificate();
  SKIFF_CO_TRY(pki::KeyPair pair,
               co_await request_serving_certificate(env_, client_.get(), node_.node_name,
                                                    certified_addresses(node_)));
  SKIFF_CO_CHECK(http::check_identity(joining::tls_identity(pair)));
  serving_ = std::move(pair);
  co_return daemon::write_protected_pair(node_.data_dir + "/pki", "kubelet", serving_);
}

joining::KubeletIdentity KubeconfigConnection::identity() const {
  const http::TlsIdentity& client = access_.tls.identity;
  return {client_ca_pem_, serving_, {client.certificate_pem, client.key_pem}};
}

NodeProblems::Problem KubeconfigConnection::problem() const {
  constexpr Duration kUsualRenewalTime = 1min;
  const WallTime now = env_.clock->wall();
  for (const Rotation* rotation : {&client_rotation_, &serving_rotation_}) {
    const bool overdue = (this->*rotation->due_at)() + kUsualRenewalTime < now;
    if (!overdue && rotation->failure.empty()) continue;
    const std::string cause =
        rotation->failure.empty() ? "its request is pending" : rotation->failure;
    return {std::string("the ") + rotation->certificate + " certificate is not renewed: " + cause,
            "see kubectl get csr, and approve a pending request"};
  }
  return {};
}

}  // namespace skiff::agent
