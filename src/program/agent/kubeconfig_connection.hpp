// The connection of `skiff agent --kubeconfig` to a cluster without skiff servers: TLS
// bootstrapping and certificate rotation, as upstream's kubelet does them. Use only on the event
// loop.
//
// The node acts only with its own client certificate, which it keeps in DATA_DIR/kubeconfig. Any
// other credential in --kubeconfig serves only to request one.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::agent {

// Blocks.
bool has_joined_with_kubeconfig(const std::string& data_dir);

class KubeconfigConnection {
 public:
  // Both options outlive this object.
  KubeconfigConnection(Env env, const daemon::NodeOptions& node, const KubeconfigOptions& options)
      : env_(env), node_(node), options_(options) {}

  // Reads the credentials without a request, and returns the API server's URL. Call first. Errors
  // of this function and the next are one user-facing line.
  Task<Result<std::string>> load();
  // Joins the cluster; the node's IPs must be known. Waits for the API server only at the first
  // start, or if the node's certificate has expired. Must succeed before the calls below.
  Task<Result<void>> open();
  // Rotates certificates until `group` is cancelled; this object outlives it. `identity_changed` is
  // called when identity() may have changed.
  void start(TaskGroup& group, std::function<void()> identity_changed);

  // Only what a kubelet needs. `ca_pem` verifies the clients of its API.
  joining::KubeletIdentity identity() const;
  // Always uses the current certificate.
  client::HttpClient& client() noexcept { return *client_; }
  // The address of the Service kube-system/kube-dns, or "" if there is none.
  const std::string& cluster_dns() const noexcept { return cluster_dns_; }
  // Reports a certificate that is due and could not be replaced.
  NodeProblems::Problem problem() const;

 private:
  // The rotation of one certificate.
  struct Rotation {
    const char* certificate;
    WallTime (KubeconfigConnection::*due_at)() const;
    Task<Result<void>> (KubeconfigConnection::*renew)();
    std::string failure;  // of the last attempt
  };

  Task<Result<void>> read_given_kubeconfig();
  Task<Result<void>> join(bool is_first_start);
  bool has_valid_certificate() const;
  Task<Result<void>> request_certificate();
  Task<Result<void>> find_cluster_dns();
  Result<void> use_certificate();
  Result<void> save();
  Result<void> sign_serving_certificate();

  Task<void> rotate(Rotation* rotation);
  WallTime client_certificate_due_at() const;
  Task<Result<void>> renew_client_certificate();
  WallTime serving_certificate_due_at() const;
  Task<Result<void>> renew_serving_certificate();

  Env env_;
  const daemon::NodeOptions& node_;
  const KubeconfigOptions& options_;
  client::ClusterAccess access_;  // without an identity until the node has a certificate
  std::optional<client::ClusterAccess> bootstrap_;  // a credential that is not the node's
  bool saved_ = false;                              // the data directory has the current state
  std::string client_ca_pem_;
  pki::KeyPair serving_;
  std::string cluster_dns_;
  std::unique_ptr<client::HttpClient> client_;
  std::function<void()> identity_changed_;
  Rotation client_rotation_{"client", &KubeconfigConnection::client_certificate_due_at,
                            &KubeconfigConnection::renew_client_certificate, ""};
  Rotation serving_rotation_{"serving", &KubeconfigConnection::serving_certificate_due_at,
                             &KubeconfigConnection::renew_serving_certificate, ""};
};

}  // namespace skiff::agent
