// The ingress proxy's desired configuration, and the changes not yet sent to it. Use only on the
// node's strand.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "config/frames.hpp"
#include "config/plan.hpp"
#include "node/gateway_watcher.hpp"
#include "node/object_watcher.hpp"
#include "node/pool_tracker.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/client/typed_informer.hpp"

namespace skiff::ingress {

class ConfigTracker {
 public:
  // `on_change` is called when next_refresh() may have become earlier.
  ConfigTracker(Env env, client::Client& client, client::InformerFactory& informers, WebPorts ports,
                std::string cluster_domain, std::function<void()> on_change);

  // Starts its tasks in `group`, and waits for the objects. Without the Gateways, an Ingress could
  // serve their hosts, but it waits only a limited time for those.
  Task<void> start(TaskGroup* group);
  // After start(): returns once the Gateways, Secrets, ConfigMaps and external names are known too,
  // for a proxy that serves them already. Gives up on those that the API server does not provide
  // although it answers, and once `needed` returns false. Calls refresh().
  Task<void> wait_until_complete(TaskGroup* group, std::function<bool()> needed);
  // When refresh() has something to do; TimePoint::max() if nothing has changed. Endpoints are due
  // at once, routes and credentials one planning_period() after their last change was processed.
  TimePoint next_refresh() const;
  // Processes the changes that are due, and watches the required Secrets and ConfigMaps in `group`.
  Task<void> refresh(TaskGroup* group);

  const std::vector<Route>& routes() const noexcept { return routes_; }
  // The ports to open, and whether each uses TLS.
  const std::map<std::uint16_t, bool>& ports() const noexcept { return ports_; }
  // Looks up the names of external backends; runs until cancelled.
  Task<void> resolve_names() { return pools_.resolve_names(); }

  // Passes the frames (frames.hpp) for changes since the last call to `send`, ordered so that every
  // request stays routable. Must not overlap with refresh().
  Task<Result<void>> send_changes(std::function<Task<Result<void>>(ConfigFrame)> send);
  // Makes the next send_changes() send everything, for a restarted proxy.
  void forget_sent();
  // Records the Event for a ShortageReport of the proxy, which is not trusted.
  void report_shortage(const api::Value& document);

 private:
  bool is_complete() const;
  void refresh_routes(IngressPlan served, GatewayPlan plan, TaskGroup& group);
  Task<void> check_key_pairs();
  void refresh_identities();
  void refresh_policies();
  void refresh_tls_settings();
  void track_objects(TaskGroup& group);
  void mark_credentials_stale();
  // These record a Warning Event, once for as long as the problem lasts.
  void report_conflict(const api::Object& object, const std::string& host);
  void report_dropped(networkingv1::Ingress ingress);
  Task<Result<void>> send_owners(const std::function<Task<Result<void>>(ConfigFrame)>* send) const;
  ServerIdentity generate_default_identity() const;
  std::vector<Ptr<networkingv1::Ingress>> served_ingresses() const;
  // A Secret's key pair and the names in it. Null if the Secret is missing or unusable.
  const ServerIdentity* key_pair(const NamespacedName& key);
  bool is_new_report(const std::string& ns, const std::string& key);
  void log_oversized(const std::string& ns, const std::string& object);

  Env env_;
  WebPorts web_ports_;
  std::function<void()> on_change_;
  client::TypedInformer<networkingv1::Ingress> ingresses_;
  client::TypedInformer<networkingv1::IngressClass> classes_;
  PoolTracker pools_;
  client::EventRecorder events_;
  ObjectWatcher secrets_, config_maps_;
  GatewayWatcher gateways_;
  ServerIdentity default_identity_;  // used when no certificate matches the SNI name

  bool routes_stale_ = true;
  bool credentials_stale_ = true;  // everything that depends on Secrets or ConfigMaps
  TimePoint routes_not_before_ = TimePoint::min();
  TimePoint credentials_not_before_ = TimePoint::min();

  std::vector<Route> routes_;
  std::vector<GatewayListener> listeners_;
  std::map<std::string, TlsSource> tls_sources_;
  std::map<std::string, TlsSettings> tls_settings_;
  CaBundles ca_bundles_;
  HostOwners owners_;
  std::map<std::string, std::string> client_auth_hosts_;
  std::map<std::string, Ptr<networkingv1::Ingress>> policy_ingresses_;
  std::map<std::string, PolicySource> policies_;
  std::map<std::string, std::vector<api::ObjectPtr>> policy_inputs_;  // Ingress and Secrets
  CertificateRequests certificate_requests_;
  std::vector<GatewayPlan::Certificate> certificates_;
  std::map<std::uint16_t, bool> ports_;
  std::vector<ServerIdentity> identities_;
  struct CheckedSecret {
    Ptr<corev1::Secret> secret;
    std::optional<ServerIdentity> key_pair;
  };
  std::map<NamespacedName, CheckedSecret> checked_secrets_;
  using Reports = std::map<std::string, std::set<std::string>>;  // by namespace
  Reports reports_, earlier_reports_;  // of the current plan, and of the one before

  bool has_sent_routes_ = false;
  std::optional<std::vector<ServerIdentity>> sent_identities_;
  CertificateRequests sent_certificate_requests_;
  std::vector<GatewayListener> sent_listeners_;
  std::map<std::string, TlsSettings> sent_tls_settings_;
  HostOwners sent_owners_;
  Pools sent_pools_;
  std::map<std::string, PolicySource> sent_policies_;
};

}  // namespace skiff::ingress
