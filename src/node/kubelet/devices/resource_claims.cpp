#include "devices/resource_claims.hpp"

#include <algorithm>

#include "common/node_selector.hpp"
#include "common/pod.hpp"
#include "devices/checkpoint.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

// The messages of k8s.io/kubelet/pkg/apis/dra/v1.
struct DraClaim {
  std::string ns, uid, name;
  void proto_fields(grpc::Fields& f) { f(1, ns)(2, uid)(3, name); }
};

struct DraDevice {
  std::vector<std::string> requests, cdi;
  std::string pool, name;
  void proto_fields(grpc::Fields& f) { f(1, requests)(2, pool)(3, name)(4, cdi); }
};

struct PrepareResult {
  std::vector<DraDevice> devices;
  std::string error;
  void proto_fields(grpc::Fields& f) { f(1, devices)(2, error); }
};

struct UnprepareResult : PrepareResult {
  void proto_fields(grpc::Fields& f) { f(1, error); }
};

using DraResponse = grpc::Wrapper<grpc::Strings>;  // one of those, encoded, for each claim UID

namespace resourcev1 = api::resourcev1;

constexpr Duration kDraDriverTimeout = 45s;        // per driver call
constexpr Duration kDriverGracePeriod = 30s;       // for a driver to restart
constexpr Duration kPollPeriod = 5s;               // between checks of the drivers' sockets
constexpr std::size_t kMaxReportedDevices = 4096;  // in the status of a pod

// The supported registration versions and their gRPC service names.
constexpr std::pair<std::string_view, std::string_view> kServices[] = {
    {"v1.DRAPlugin", "k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin"},
    {"v1beta1.DRAPlugin", "k8s.io.kubelet.pkg.apis.dra.v1beta1.DRAPlugin"},
};

// The claims of the pod's spec, and the one that its scheduler made for extended resources.
std::vector<std::string> claim_names(corev1::Pod pod) {
  std::vector<std::string> out;
  const api::ResourceClaimNames names(pod);
  for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
    if (auto name = names.of(entry)) out.push_back(std::move(*name));
  }
  const auto& extended = pod.status().extended_resource_claim_status().resource_claim_name();
  if (!extended.empty()) out.push_back(extended);
  return out;
}

// Resolves the entries in the resources.claims of a pod's containers.
class ClaimReferences {
 public:
  explicit ClaimReferences(corev1::Pod pod) : entries_(pod.spec().resource_claims()), names_(pod) {}

  // Like ResourceClaimNames::of().
  std::optional<std::string> claim_name(corev1::ResourceClaim reference) const {
    const auto entry = entries_[reference.name()];
    return entry.is_set() ? names_.of(entry) : std::nullopt;
  }

 private:
  api::ByName<corev1::PodResourceClaim> entries_;
  api::ResourceClaimNames names_;
};

// "gpu" of "gpu/large": drivers name requests without the alternative that was chosen.
std::string_view parent_request(std::string_view request) {
  return request.substr(0, request.find('/'));
}

std::set<std::string> drivers_of(resourcev1::ResourceClaim claim) {
  std::set<std::string> out;
  for (const auto result : claim.status().allocation().devices().results())
    out.insert(result.driver());
  return out;
}

// The claims and requests that the container uses; "" stands for all requests of a claim.
std::set<std::pair<std::string, std::string>> claim_requests(corev1::Pod pod,
                                                             corev1::Container container) {
  std::set<std::pair<std::string, std::string>> out;
  const ClaimReferences references(pod);
  for (const corev1::ResourceClaim reference : container.resources().claims()) {
    if (const auto name = references.claim_name(reference)) out.emplace(*name, reference.request());
  }
  const auto extended = pod.status().extended_resource_claim_status();
  for (const auto mapping : extended.request_mappings()) {
    if (mapping.container_name() != container.name()) continue;
    out.emplace(extended.resource_claim_name(), mapping.request_name());
  }
  return out;
}

}  // namespace

DraManager::DraManager(Env env, client::Client& client, const Options& options)
    : env_(env), client_(client), options_(options), health_(env) {
  const auto all =
      read_checkpoint_entries<Claim>(options_.root_dir + "/dra_manager_state", "claims");
  for (const Claim& claim : all) claims_.emplace(claim.uid, claim);
}

Task<Result<void>> DraManager::add(Plugin driver) {
  for (const auto& [offered, service] : kServices) {
    if (!contains(driver.versions, offered)) continue;
    std::vector<Endpoint>& endpoints = drivers_[driver.name];
    std::erase_if(endpoints, [&](const Endpoint& e) { return e.socket == driver.endpoint; });
    endpoints.push_back({driver.endpoint, std::string(service)});
    disconnected_since_.erase(driver.name);
    health_.watch(driver.name, driver.endpoint);
    log::info("kubelet", "DRA driver registered",
              {{"driver", driver.name}, {"socket", driver.endpoint}});
    co_return Result<void>();
  }
  co_return invalid("none of services supported by the plugin ([" + join(driver.versions, " ") +
                    "]) are supported by the kubelet ([v1.DRAPlugin "
                    "v1beta1.DRAPlugin])");
}

void DraManager::remove(const Plugin& driver) {
  const auto known = drivers_.find(driver.name);
  if (known == drivers_.end()) return;
  health_.forget(driver.endpoint);
  std::erase_if(known->second, [&](const Endpoint& e) { return e.socket == driver.endpoint; });
  if (!known->second.empty()) return;
  log::info("kubelet", "DRA driver unregistered", {{"driver", driver.name}});
  disconnected_since_.emplace(driver.name, env_.clock->now());
}

Result<DraManager::Endpoint> DraManager::endpoint_of(const std::string& driver) const {
  const auto known = drivers_.find(driver);
  if (known != drivers_.end() && !known->second.empty()) return known->second.back();
  return unavailable("DRA driver " + driver + " is not registered");
}

// Fails unless the pod may use the claim on this node.
Task<Result<Ptr<resourcev1::ResourceClaim>>> DraManager::read_claim(PodPtr pod,
                                                                    std::string name) const {
  if (name.empty()) {
    co_return unavailable("pod \"" + pod->key().to_string() + "\": ResourceClaim not created yet");
  }
  const client::Resource<resourcev1::ResourceClaim> claims(client_);
  const auto claim = co_await claims.get(api::NamespacedName{pod->ns(), name});
  if (!claim) co_return annotate(claim.error(), "fetch ResourceClaim " + name);
  const auto is_this_pod = [&](auto consumer) { return consumer.uid() == pod->uid(); };
  if (!(*claim)->status().reserved_for().find_if(is_this_pod).is_set()) {
    co_return unavailable("pod " + pod->name() + " (" + pod->uid() +
                          ") is not allowed to use ResourceClaim " + name + " (" + (*claim)->uid() +
                          ")");
  }
  // A pod keeps its claim after a reboot, even if labels or owners have changed.
  const auto known = claims_.find((*claim)->uid());
  if (known == claims_.end() || !known->second.pods.contains(pod->uid())) {
    const auto is_named = [&](auto entry) { return entry.resource_claim_name() == name; };
    const bool generated = pod->status().resource_claim_statuses().find_if(is_named).is_set();
    if (generated && api::controller_of(**claim).uid() != pod->uid()) {
      co_return invalid(
          fmt::format("ResourceClaim {} was not created for pod {}", name, pod->name()));
    }
    // A claim is reserved for a pod that names its node, wherever its devices are.
    const Result<void> matched = co_await check_node_selector(
        &client_, options_.node_name, (*claim)->status().allocation().node_selector());
    if (!matched)
      co_return annotate(matched.error(), "failed to use ResourceClaim " + name + " on this node");
  }
  for (const std::string& driver : drivers_of(**claim)) {
    // Require the driver even for prepared claims, because its absence indicates a node problem.
    SKIFF_CO_CHECK(endpoint_of(driver));
  }
  co_return *claim;
}

Task<Result<void>> DraManager::prepare(PodPtr pod) {
  std::vector<std::string> uids;
  std::vector<Ptr<resourcev1::ResourceClaim>> found;
  const std::vector<std::string> names = claim_names(*pod);
  for (const std::string& name : names) {
    SKIFF_CO_TRY(const auto claim, co_await read_claim(pod, name));
    if (contains(uids, claim->uid())) continue;
    uids.push_back(claim->uid());
    found.push_back(claim);
  }
  if (found.empty()) co_return Result<void>();
  const KeyedMutex::Lock lock = co_await busy_.lock_all(uids);
  std::map<std::string, std::vector<std::string>> claims_by_driver;  // driver -> claims
  for (const auto& object : found) {
    for (const auto& [uid, claim] : claims_) {
      if (uid == object->uid() || claim.name != object->name() || claim.ns != object->ns())
        continue;
      co_return unavailable("old ResourceClaim with same name " + claim.name +
                            " and different UID " + uid +
                            " still exists (a force-deleted pod has not terminated yet)");
    }
    Claim& claim = claims_[object->uid()];
    claim.uid = object->uid();
    claim.ns = object->ns();
    claim.name = object->name();
    claim.pods.insert(pod->uid());
    if (claim.prepared) continue;
    for (const std::string& driver : drivers_of(*object)) {
      claim.devices.try_emplace(driver);
      claims_by_driver[driver].push_back(object->uid());
    }
  }
  // Checkpoint before calling drivers, so that partial work can be undone after a crash.
  write_checkpoint();
  for (auto& [driver, claims] : claims_by_driver) {
    SKIFF_CO_CHECK(co_await call(driver, "NodePrepareResources", claims));
  }
  for (const std::string& uid : uids) claims_.at(uid).prepared = true;
  write_checkpoint();
  co_return Result<void>();
}

Task<Result<void>> DraManager::call(std::string driver, std::string method,
                                    std::vector<std::string> claims) {
  SKIFF_CO_TRY(Endpoint endpoint, endpoint_of(driver));
  if (drivers_.at(driver).size() > 1) {  // a rolling update, whose new instance may have crashed
    const auto listening = co_await listening_endpoint(driver);
    if (listening) endpoint = *listening;
  }
  grpc::ListOf<DraClaim> request;
  for (const std::string& uid : claims) {
    const Claim& claim = claims_.at(uid);
    request.value.push_back({claim.ns, uid, claim.name});
  }
  const auto response =
      co_await grpc::call(env_, endpoint.socket, "/" + endpoint.service + "/" + method,
                          grpc::encode(request), kDraDriverTimeout);
  if (!response) co_return annotate(response.error(), method);
  SKIFF_CO_TRY(const auto results, grpc::decode<DraResponse>(*response));
  const bool prepares = method == "NodePrepareResources";
  for (const std::string& uid : claims) {
    const auto result = results.value.find(uid);
    if (result == results.value.end()) {
      co_return invalid(method + " skipped ResourceClaim " + claims_.at(uid).name);
    }
    SKIFF_CO_TRY(const PrepareResult one, prepares ? grpc::decode<PrepareResult>(result->second)
                                                   : grpc::decode<UnprepareResult>(result->second));
    if (!one.error.empty()) {
      co_return unavailable(method + " failed for ResourceClaim " + claims_.at(uid).name + ": " +
                            one.error);
    }
    if (prepares) claims_.at(uid).devices[driver].clear();
    for (const DraDevice& d : one.devices)
      claims_.at(uid).devices[driver].push_back({d.requests, d.cdi, d.pool + "/" + d.name});
  }
  co_return Result<void>();
}

void DraManager::write_checkpoint() const {
  std::vector<Claim> all;
  for (const auto& [uid, claim] : claims_) all.push_back(claim);
  write_checkpoint_entries(options_.root_dir + "/dra_manager_state", "claims", all);
}

std::map<std::string, const DraManager::Claim*> DraManager::prepared_claims(corev1::Pod pod) const {
  std::map<std::string, const Claim*> out;
  for (const auto& [uid, claim] : claims_) {
    if (claim.ns == pod.ns() && claim.pods.contains(pod.uid())) out.emplace(claim.name, &claim);
  }
  return out;
}

std::vector<DraManager::AssignedDevice> DraManager::devices_of(const Claim& claim,
                                                               const std::string& request) {
  std::vector<AssignedDevice> out;
  for (const auto& [driver, devices] : claim.devices) {
    for (const Device& device : devices) {
      const bool matches = request.empty() || device.requests.empty() ||
                           std::ranges::any_of(device.requests, [&](const std::string& r) {
                             return parent_request(r) == parent_request(request);
                           });
      if (matches) out.push_back({driver, device.name, device.cdi});
    }
  }
  return out;
}

std::map<std::string, std::vector<DraManager::AssignedDevice>> DraManager::assigned(
    corev1::Pod pod, corev1::Container container) const {
  std::map<std::string, std::vector<AssignedDevice>> out;
  const auto prepared = prepared_claims(pod);
  for (const auto& [claim, request] : claim_requests(pod, container)) {
    if (!prepared.contains(claim)) continue;
    for (const AssignedDevice& device : devices_of(*prepared.at(claim), request))
      out[claim].push_back(device);
  }
  return out;
}

Task<Result<DeviceEdits>> DraManager::edits(PodPtr pod, std::string container) {
  DeviceEdits out;
  const auto requests = claim_requests(*pod, find_container(*pod, container));
  std::vector<std::string> names;  // unique CDI device names
  std::set<std::string> seen;
  const auto prepared = prepared_claims(*pod);
  for (const auto& [name, request] : requests) {
    if (!prepared.contains(name))
      co_return unavailable("ResourceClaim " + name + " is not prepared");
    for (const AssignedDevice& device : devices_of(*prepared.at(name), request)) {
      for (const std::string& id : device.cdi) {
        if (seen.insert(id).second) names.push_back(id);
      }
    }
  }
  if (names.empty()) co_return out;
  const std::vector<CdiSpec> documents =
      co_await env_.blocking->run([] { return read_cdi_directories(); });
  for (const std::string& id : names) SKIFF_CO_CHECK(add_cdi_device(documents, id, out));
  co_return out;
}

Task<Result<void>> DraManager::unprepare(std::string pod) {
  std::vector<std::string> uids;
  for (const auto& [uid, claim] : claims_) {
    if (claim.pods.contains(pod)) uids.push_back(uid);
  }
  if (uids.empty()) co_return Result<void>();
  const KeyedMutex::Lock lock = co_await busy_.lock_all(uids);
  std::map<std::string, std::vector<std::string>> claims_by_driver;  // driver -> claims
  std::vector<std::string> unused;
  for (const std::string& uid : uids) {
    const auto claim = claims_.find(uid);
    if (claim == claims_.end()) continue;
    if (claim->second.pods.size() > 1) {
      claim->second.pods.erase(pod);
      continue;
    }
    unused.push_back(uid);
    for (const auto& [driver, devices] : claim->second.devices)
      claims_by_driver[driver].push_back(uid);
  }
  for (auto& [driver, claims] : claims_by_driver) {
    SKIFF_CO_CHECK(co_await call(driver, "NodeUnprepareResources", claims));
  }
  for (const std::string& uid : unused) claims_.erase(uid);
  write_checkpoint();
  co_return Result<void>();
}

bool DraManager::has_prepared_claims(const std::string& uid) const {
  return std::ranges::any_of(claims_,
                             [&](const auto& known) { return known.second.pods.contains(uid); });
}

std::set<std::string> DraManager::pods() const {
  std::set<std::string> out;
  for (const auto& [uid, claim] : claims_) out.insert(claim.pods.begin(), claim.pods.end());
  return out;
}

void DraManager::on_health_change(std::function<void(const std::string&)> callback) {
  health_.on_change([this, callback = std::move(callback)](const std::string& driver) {
    std::set<std::string> affected;
    for (const auto& [uid, claim] : claims_) {
      if (claim.devices.contains(driver)) affected.insert(claim.pods.begin(), claim.pods.end());
    }
    for (const std::string& pod : affected) callback(pod);
  });
}

std::map<std::string, Value> DraManager::health(corev1::Pod pod) const {
  std::map<std::string, Value> out;
  if (pod.spec().resource_claims().empty()) return out;
  const auto prepared = prepared_claims(pod);
  const ClaimReferences references(pod);
  // Each container may refer to one claim under many names.
  Budget reported(kMaxReportedDevices);
  for (const corev1::Container container : pod.spec().containers()) {
    for (const corev1::ResourceClaim reference : container.resources().claims()) {
      const auto& request = reference.request();
      const auto claim = prepared.find(references.claim_name(reference).value_or(""));
      if (claim == prepared.end()) continue;
      const std::vector<AssignedDevice> devices = devices_of(*claim->second, request);
      if (devices.empty()) continue;
      if (!reported.spend(devices.size())) return out;
      const auto status =
          api::edit<corev1::ResourceStatus>(out[container.name()].push_back(Value()));
      status.set_name("claim:" + reference.name() + (request.empty() ? "" : "/" + request));
      std::set<std::string> seen;
      for (const AssignedDevice& device : devices) {
        const std::string id =
            device.cdi.empty() ? device.driver + "/" + device.name : device.cdi[0];
        if (!seen.insert(id).second) continue;
        const DeviceHealth::Health health = health_.of(device.driver, device.name);
        status.resources()
            .add()
            .set_resource_id(id)
            .set_health(health.status)
            .set_message(api::omit_empty(health.message));
      }
    }
  }
  return out;
}

// A killed driver leaves its sockets behind, so check that a connection is accepted.
Task<std::optional<DraManager::Endpoint>> DraManager::listening_endpoint(std::string driver) const {
  std::vector<Endpoint> endpoints = drivers_.at(driver);
  std::ranges::reverse(endpoints);  // newest first
  for (const Endpoint& endpoint : endpoints) {
    if (co_await grpc::is_listening(env_, endpoint.socket)) co_return endpoint;
  }
  co_return std::nullopt;
}

Task<void> DraManager::start() {
  const Result<void> deleted = co_await delete_slices("");
  stale_slices_deleted_ = deleted.has_value();
  if (!stale_slices_deleted_) {
    log::warn("kubelet", "failed to delete ResourceSlices", {{"error", deleted.error()}});
  }
}

Task<void> DraManager::run() {
  for (Backoff backoff(1s, 5min); !stale_slices_deleted_;) {
    co_await env_.clock->sleep_for(backoff.next());
    co_await start();
  }
  for (;;) {
    co_await env_.clock->sleep_for(kPollPeriod);
    health_.expire();
    std::vector<std::string> names;
    for (const auto& [driver, endpoints] : drivers_) names.push_back(driver);
    for (const std::string& driver : names) {
      const auto listening = co_await listening_endpoint(driver);
      const TimePoint now = env_.clock->now();
      if (listening) {
        disconnected_since_.erase(driver);
        continue;
      }
      const auto since = disconnected_since_.emplace(driver, now).first->second;
      if (now - since < kDriverGracePeriod) continue;
      const Result<void> deleted = co_await delete_slices(driver);
      if (deleted && drivers_[driver].empty()) {
        drivers_.erase(driver);
        disconnected_since_.erase(driver);
      }
    }
  }
}

Task<Result<void>> DraManager::delete_slices(std::string driver) {
  client::ListOptions options;
  options.field_selector = "spec.nodeName=" + options_.node_name;
  if (!driver.empty()) options.field_selector += ",spec.driver=" + driver;
  const client::Resource<resourcev1::ResourceSlice> resource(client_);
  auto listed = co_await resource.list("", options);
  if (!listed && listed.error().code == Code::not_found) co_return Result<void>();  // before 1.34
  SKIFF_CO_TRY(const auto slices, std::move(listed));
  for (const auto& slice : slices.items) {
    SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await resource.remove(slice)));
  }
  if (!slices.items.empty()) {
    log::info("kubelet", "deleted ResourceSlices of unregistered DRA drivers",
              {{"driver", driver}, {"slices", slices.items.size()}});
  }
  co_return Result<void>();
}

}  // namespace skiff::kubelet
