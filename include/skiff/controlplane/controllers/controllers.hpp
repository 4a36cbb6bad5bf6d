// The built-in controllers (upstream: kube-controller-manager). Most consist of a pure planning
// function over cached objects and a thin reconcile() that reads, plans and writes.
//
// They use only client::Client, so the same code runs in the server process and against a remote
// server. There is no leader election here: the caller must run only one instance.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/api/controller/controller.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::controllers {

// Unescaped URL query parameters.
using ApiQuery = std::vector<std::pair<std::string, std::string>>;
// GETs an unescaped API path. For data that a Client cannot provide because it is computed on
// request or served by an aggregated API server.
using ReadApi = std::function<Task<Result<api::Value>>(std::string path, ApiQuery query)>;

struct Options {
  // Names of the disabled controllers; see names().
  std::set<std::string, std::less<>> disabled;
  // PEM bundle published as the ConfigMap kube-root-ca.crt of every namespace; empty: none is
  // published.
  std::string ca_pem;
  // The CA that signs approved CertificateSigningRequests. If unset, none are signed.
  std::optional<pki::CertificateAuthority> authority;
  // The pod CIDR, or one per IP family, comma-separated. Each node gets a subnet of
  // `node_cidr_length`, or /64 for IPv6; if that prefix is not longer than the cluster's, one node
  // gets the whole range. If it is empty or invalid, no node CIDRs are allocated.
  std::string cluster_cidr;
  std::uint8_t node_cidr_length = 24;
  // Cluster IPs of the Service kube-system/kube-dns, one per family, comma-separated. Empty if the
  // built-in DNS is disabled.
  std::string cluster_dns;
  bool rancher_local_path = true;  // serve the StorageClasses of rancher.io/local-path
  // The nodes with this label can use each other's local-path volumes, so a claim for several nodes
  // gets a volume for all of them. Their kubelets need Options::shares_storage.
  std::optional<std::string> shared_storage_label;
  // The client identity for APIService availability checks. If unset, they are disabled.
  std::function<Task<http::TlsIdentity>()> front_proxy;
  // A node becomes Unknown if neither its Lease nor its status is renewed within this period.
  Duration node_grace = 50s;
  // Finished pods beyond this number are deleted, oldest first. 0: never.
  std::size_t terminated_pods = 12'500;
  // How the HPA reads metrics, and how often. It must read as
  // kube-system/horizontal-pod-autoscaler, because aggregated API servers authorize the caller. If
  // unset, HPAs report that no metrics are available.
  ReadApi read_api;
  Duration autoscaler_period = std::chrono::seconds(15);
  // Controllers to run besides the built-in ones. `disabled` does not apply to them.
  std::vector<ControllerDescriptor> additional;
};

// Returns the client for a controller's ServiceAccount in kube-system, such as
// "deployment-controller". Each account has only the permissions that its controllers need.
using ClientOf = std::function<client::Client&(const std::string& account)>;

class Controllers {
 public:
  // Takes its informers from `informers`: construct before InformerFactory::start(). The clients
  // and `informers` outlive this, and this outlives the group given to start().
  Controllers(Env env, const ClientOf& client_of, client::InformerFactory& informers,
              Options options);
  ~Controllers();

  // Spawns every enabled controller in `group`; they end when it is cancelled. Call once.
  void start(TaskGroup& group);

  // The names of the built-in controllers, for Options::disabled.
  static std::vector<std::string_view> names();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::controllers
