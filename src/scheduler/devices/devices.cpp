#include "devices/devices.hpp"

#include "skiff/base/contain.hpp"
#include "skiff/base/seconds.hpp"

#include <algorithm>

#include "devices/attempt.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/extended_resources.hpp"

namespace skiff::scheduler {
namespace {

using api::ObjectPtr;
using api::Value;

const client::Ref kClasses{"resource.k8s.io", "v1", "deviceclasses"};
const client::Ref kSlices{"resource.k8s.io", "v1", "resourceslices"};
constexpr const char* kFinalizer = "resource.kubernetes.io/delete-protection";
constexpr int kMaxConflicts = 5;
constexpr const char* kByPod = "scheduler: uid of the pod whose extended resources it has";

// Placeholder UID until the claim is created.
std::string extended_uid(const std::string& pod) { return "extended resources of " + pod; }

// Returns "" if the template's claim is not created yet, and nullopt if none is needed.
std::optional<std::string> claim_name(const api::Object& pod, const Value& entry) {
  if (entry["resourceClaimName"].is_string()) return entry["resourceClaimName"].as_string();
  for (const Value& status : pod["status"]["resourceClaimStatuses"].items()) {
    if (status["name"] != entry["name"]) continue;
    if (!status["resourceClaimName"].is_string()) return std::nullopt;
    return status["resourceClaimName"].as_string();
  }
  return "";
}

bool is_reserved(const api::Object& claim, const std::string& pod) {
  return std::ranges::any_of(claim["status"]["reservedFor"].items(), [&](const Value& consumer) {
    return consumer["uid"].as_string() == pod;
  });
}

enum class Readiness : std::uint8_t { ready, waiting, failed };

// Some devices have to be attached to a node first; their drivers say when that is done
// (KEP-5007).
Readiness readiness(const api::Object& claim, std::string& reason) {
  const Value& status = claim["status"];
  const auto is_true = [](const Value& device, const Value& type) {
    return api::has_true_condition(device, type.as_string());
  };
  for (const Value& result : status["allocation"]["devices"]["results"].items()) {
    if (result["bindingConditions"].empty()) continue;
    const auto devices = status["devices"].items();
    const auto device = std::ranges::find_if(devices, [&](const Value& d) {
      return d["device"] == result["device"] && d["driver"] == result["driver"] &&
             d["pool"] == result["pool"];
    });
    if (device == devices.end()) return Readiness::waiting;
    for (const Value& type : result["bindingFailureConditions"].items()) {
      if (!is_true(*device, type)) continue;
      reason = "device " + result["device"].as_string() + " reports " + type.as_string();
      return Readiness::failed;
    }
    for (const Value& type : result["bindingConditions"].items()) {
      if (!is_true(*device, type)) return Readiness::waiting;
    }
  }
  return Readiness::ready;
}

bool is_late(const api::Object& claim, WallTime now, Duration timeout) {
  const auto since =
      parse_clamped_time(claim["status"]["allocation"]["allocationTimestamp"].as_string());
  return since && now - *since > timeout;
}

bool allocated(const api::Object& claim) { return claim["status"]["allocation"].is_object(); }

}  // namespace

Devices::Devices(Env env, client::Client& client, client::InformerFactory& informers,
                 Changed changed)
    : env_(env),
      client_(client),
      claims_(informers.get(kResourceClaims)),
      classes_(informers.get(kClasses)),
      changed_(std::move(changed)),
      claims_changed_(env.executor) {
  claims_.add_handler([this](const ObjectPtr& old, const ObjectPtr& now) { on_claim(old, now); });
  claims_.add_index(kByPod, [](const api::Object& claim) {
    const bool extended = claim.annotations().has(api::kExtendedResourceClaim);
    const Value* owner = extended ? api::controller_of(claim.root()) : nullptr;
    return owner != nullptr ? std::vector<std::string>{(*owner)["uid"].as_string()}
                            : std::vector<std::string>();
  });
  classes_.add_handler([this](const ObjectPtr&, const ObjectPtr&) {
    list_resources();
    changed_(nullptr, nullptr);
  });
  informers.get(kSlices).add_handler([this](const ObjectPtr& old, const ObjectPtr& now) {
    change_outside_attempt([this, old, now] {
      if (now) {
        inventory_.set(now);
      } else {
        inventory_.remove(old->name());
      }
    });
    changed_(nullptr, nullptr);
  });
}

std::shared_ptr<DeviceAttempt> Devices::begin_attempt(const PodInfo& pod) {
  end_attempt();
  attempt_ = std::make_shared<DeviceAttempt>(*this, pod);
  return attempt_;
}

void Devices::end_attempt() {
  attempt_.reset();
  for (const auto& change : std::exchange(deferred_changes_, {})) {
    try {
      change();
    } catch (...) {  // as in an informer handler
      (void)contain_exception(env_, "scheduler", "devices");
    }
  }
}

std::shared_ptr<DeviceAttempt> Devices::attempt_for(const PodInfo& pod) const {
  if (attempt_ && attempt_->pod_uid() == pod.uid) return attempt_;
  return std::make_shared<DeviceAttempt>(*this, pod);
}

void Devices::change_outside_attempt(std::function<void()> change) {
  if (!attempt_) return change();
  deferred_changes_.push_back(std::move(change));
}

void Devices::release(Value allocation) {
  change_outside_attempt([this, freed = std::move(allocation)] { allocated_.remove(freed); });
}

void Devices::on_claim(const ObjectPtr& old, const ObjectPtr& now) {
  change_outside_attempt([this, old, now] {
    if (old) allocated_.remove((*old)["status"]["allocation"]);
    if (now) allocated_.add((*now)["status"]["allocation"]);
  });
  // Forget an assumed allocation once the claim shows it.
  for (const ObjectPtr& claim : {old, now}) {
    if (!claim) continue;
    const auto promise = reservations_.find(claim->uid());
    const bool gone = !now || now->uid() != claim->uid();
    if (promise == reservations_.end() || !(gone || allocated(*now))) continue;
    release(std::move(promise->second.allocation));
    reservations_.erase(promise);
  }
  claims_changed_.notify_all();
  changed_(old, now);
}

void Devices::list_resources() {
  resources_ = api::extended_resource_classes(classes_.in_namespace(""));
}

ResourceClasses Devices::extended_of(const PodInfo& pod) const {
  ResourceClasses out;
  for (const auto& [resource, amount] : pod.requests.scalar) {
    const auto known = resources_.find(resource);
    if (amount > 0 && known != resources_.end()) out.insert(*known);
  }
  return out;
}

bool Devices::concerns(const PodInfo& pod) const {
  return requests_devices(*pod.object) || !extended_of(pod).empty();
}

bool Devices::requests_devices(const api::Object& pod) {
  return !pod["spec"]["resourceClaims"].empty();
}

std::vector<std::string> Devices::claims_of(const api::Object& pod) {
  std::vector<std::string> out;
  std::set<std::string> seen;
  for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
    const auto name = claim_name(pod, entry);
    if (name && !name->empty() && seen.insert(*name).second) out.push_back(*name);
  }
  return out;
}

std::string Devices::waits_for(const api::Object& pod) const {
  for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
    const auto name = claim_name(pod, entry);
    if (name && name->empty()) {
      return "waiting for ResourceClaim " + entry["name"].as_string() +
             " to be created from its template";
    }
    if (name && !claims_.get(pod.ns(), *name)) return "resourceclaim \"" + *name + "\" not found";
  }
  return "";
}

DeviceDemand Devices::demand_of(const PodInfo& pod) const {
  DeviceDemand out;
  out.missing = waits_for(*pod.object);
  for (const ObjectPtr& claim : claims_.by_index(kByPod, pod.uid)) {
    if (allocated(*claim)) out.missing = "devices of an earlier attempt are being deallocated";
  }
  if (!out.missing.empty()) return out;
  out.extended = extended_of(pod);
  std::set<std::string> seen;  // several entries may name one claim, which is allocated once
  for (const Value& entry : (*pod.object)["spec"]["resourceClaims"].items()) {
    const auto name = claim_name(*pod.object, entry);
    if (!name) continue;
    const ObjectPtr claim = claims_.get(pod.key.ns, *name);
    const bool own = entry["resourceClaimName"].is_string();
    const Value* owner = api::controller_of(claim->root());
    if (claim->deleting()) {
      out.missing = "resourceclaim \"" + *name + "\" is being deleted";
    } else if (!own && (owner == nullptr || (*owner)["uid"].as_string() != pod.uid)) {
      out.missing = "ResourceClaim " + claim->key().to_string() + " was not created for Pod " +
                    pod.key.to_string() + " (Pod is not owner)";
    } else if (!allocated(*claim) && reservations_.contains(claim->uid())) {
      out.missing =
          "resource claim " + claim->key().to_string() + " is in the process of being allocated";
    }
    if (!out.missing.empty()) return out;
    if (!seen.insert(*name).second) continue;
    if (!allocated(*claim)) {
      out.unallocated.push_back(claim);
      continue;
    }
    DeviceDemand::Held held{claim, std::nullopt, false};
    const Value& selector = (*claim)["status"]["allocation"]["nodeSelector"];
    if (selector.is_object()) {
      held.nodes = NodeAffinityTerms::require(selector);
    }
    std::string reason;
    const Readiness state = readiness(*claim, reason);
    held.lost = state == Readiness::failed ||
                (state == Readiness::waiting && is_late(*claim, env_.clock->wall(), timeout_));
    out.held.push_back(std::move(held));
  }
  return out;
}

Result<Allocator> Devices::allocator_for(const PodInfo& pod, const DeviceDemand& demand,
                                         const ResourceClasses& lacking) const {
  std::vector<ObjectPtr> claims = demand.unallocated;
  if (!lacking.empty()) {
    Value claim = extended_claim(*pod.object, extended_requests(*pod.object, lacking).requests);
    claim.member("metadata").set("uid", extended_uid(pod.uid));
    claims.push_back(api::Object::make(std::move(claim)));
  }
  std::vector<ClaimRequests> requests;
  for (const ObjectPtr& claim : claims) {
    SKIFF_TRY(ClaimRequests one, read_requests(claim, [this](const std::string& name) {
                return classes_.get("", name);
              }));
    requests.push_back(std::move(one));
  }
  return Allocator(inventory_, allocated_, std::move(requests));
}

void Devices::reserve(const PodInfo& pod, const std::string& node, const Allocator& allocator,
                      const Choice& choice) {
  for (std::size_t i = 0; i < choice.size(); ++i) {
    const ClaimRequests& claim = allocator.claims()[i];
    Value allocation =
        allocation_of(claim, choice[i], node, [this] { return env_.random->uuid(); });
    allocated_.add(allocation);
    Reservation promise{pod.uid, std::move(allocation), false, {}};
    if (claim.claim->uid() == extended_uid(pod.uid)) {
      promise.claim = claim.claim->root();
      promise.claim.member("metadata").erase("uid");
    }
    reservations_.insert_or_assign(claim.claim->uid(), std::move(promise));
  }
}

void Devices::release_unwritten(const PodInfo& pod) {
  bool freed = false;
  for (auto at = reservations_.begin(); at != reservations_.end();) {
    // A written allocation stays assumed until the informer shows it.
    if (at->second.pod != pod.uid || at->second.written) {
      ++at;
      continue;
    }
    release(std::move(at->second.allocation));
    at = reservations_.erase(at);
    freed = true;
  }
  if (freed) changed_(nullptr, nullptr);
}

// Creates the ResourceClaim for extended resources and records it in the pod's status.
Task<Result<void>> Devices::create_extended(PodInfoPtr pod) {
  auto promise = reservations_.extract(extended_uid(pod->uid));
  Value claim = promise.mapped().claim;
  Value allocation = promise.mapped().allocation;
  const Value requests = claim["spec"]["devices"]["requests"];
  client::Ref at = kResourceClaims.in(pod->key.ns);
  const auto created = co_await client_.create(std::move(at), std::move(claim));
  if (!created) {
    release(std::move(allocation));
    co_return annotate(created.error(), "create claim for extended resources");
  }
  promise.key() = (*created)->uid();
  reservations_.insert(std::move(promise));
  const auto stored = co_await store(pod, *created, std::move(allocation));
  if (!stored) {
    client::Ref unused = kResourceClaims.at((*created)->key());
    co_await client_.remove(std::move(unused));
    co_return stored.error();
  }
  Value patch = Value::object();
  patch.member("metadata").set("uid", pod->uid);
  Value& status = patch.member("status").member("extendedResourceClaimStatus");
  // The node may have others of the resources itself.
  Value& mappings = status.member("requestMappings");
  const Value all = extended_requests(*pod->object, extended_of(*pod)).mappings;
  for (const Value& m : all.items()) {
    const bool claimed = std::ranges::any_of(
        requests.items(), [&](const Value& r) { return r["name"] == m["requestName"]; });
    if (claimed) mappings.push_back(m);
  }
  status.set("resourceClaimName", (*created)->name());
  client::Ref of_pod = client::resources::kPods.at(pod->key).sub("status");
  const auto status_written =
      co_await client_.patch(std::move(of_pod), api::PatchType::merge, std::move(patch));
  if (!status_written) co_return status_written.error();
  co_return Result<void>{};
}

Task<Result<void>> Devices::bind(PodInfoPtr pod) {
  if (reservations_.contains(extended_uid(pod->uid))) {
    SKIFF_CO_CHECK(co_await create_extended(pod));
  }
  for (const std::string& name : claims_of(*pod->object)) {
    const ObjectPtr claim = claims_.get(pod->key.ns, name);
    if (!claim) co_return Error{Code::conflict, "resourceclaim \"" + name + "\" was deleted"};
    if (is_reserved(*claim, pod->uid)) continue;
    const auto promise = reservations_.find(claim->uid());
    Value allocation = promise != reservations_.end() ? promise->second.allocation : Value();
    SKIFF_CO_CHECK(co_await store(pod, claim, std::move(allocation)));
  }
  co_return co_await wait_ready(pod);
}

// The claim can change concurrently, for example its labels or its consumers.
Task<Result<void>> Devices::store(PodInfoPtr pod, ObjectPtr claim, Value allocation) {
  const client::Ref at = kResourceClaims.at(claim->key());
  const std::string where = "claim " + claim->key().to_string();
  Result<ObjectPtr> written =
      Error{Code::conflict, where + " has too many concurrent modifications"};
  for (int i = 0; i < kMaxConflicts; ++i) {
    if (i > 0) {
      SKIFF_CO_TRY(claim, co_await client_.get(at));
    }
    if (claim->deleting()) co_return Error{Code::conflict, where + " was deleted concurrently"};
    if (allocated(*claim) != allocation.is_null()) {
      co_return Error{Code::conflict,
                      where + " was " + (allocated(*claim) ? "" : "de") + "allocated concurrently"};
    }
    Value document = claim->root();
    Value& finalizers = document.member("metadata").member("finalizers");
    const auto have = finalizers.items();
    if (!allocation.is_null() && std::ranges::find(have, Value(kFinalizer)) == have.end()) {
      finalizers.push_back(kFinalizer);
      client::Ref whole = at;
      written = co_await client_.update(std::move(whole), std::move(document));
      if (!written && written.error().code == Code::conflict) continue;
      if (!written) break;
      claim = *written;
      document = claim->root();
    }
    Value& status = document.member("status");
    if (!allocation.is_null()) {
      status.set("allocation", allocation);
      status.member("allocation").set("allocationTimestamp", format_time(env_.clock->wall()));
    }
    Value consumer = Value::object({{"resource", "pods"}});
    consumer.set("name", pod->key.name);
    consumer.set("uid", pod->uid);
    status.member("reservedFor").push_back(std::move(consumer));
    client::Ref of_status = at.sub("status");
    written = co_await client_.update(std::move(of_status), std::move(document));
    if (written || written.error().code != Code::conflict) break;
  }
  if (!written) {
    const Code code =
        written.error().code == Code::not_found ? Code::conflict : written.error().code;
    co_return Error{code, where + ": " + written.error().message};
  }
  const auto promise = reservations_.find(claim->uid());
  if (promise != reservations_.end()) promise->second.written = true;
  co_return Result<void>{};
}

Task<Result<void>> Devices::wait_ready(PodInfoPtr pod) {
  const TimePoint end = env_.clock->now() + timeout_;
  for (;;) {
    bool waits = false;
    for (const std::string& name : claims_of(*pod->object)) {
      const ObjectPtr claim = claims_.get(pod->key.ns, name);
      // The cache may be behind what store() has just written.
      const bool behind = claim && reservations_.contains(claim->uid());
      std::string reason;
      const Readiness state = claim && !behind ? readiness(*claim, reason) : Readiness::waiting;
      if (state == Readiness::failed) {
        co_return Error{Code::unavailable, "device binding failed: claim " + name + ": " + reason};
      }
      waits = waits || state == Readiness::waiting;
    }
    if (!waits) co_return Result<void>{};
    if (env_.clock->now() >= end) {
      co_return Error{Code::timeout, "device binding timeout: the devices did not become ready"};
    }
    co_await race(claims_changed_.wait(), env_.clock->sleep_until(end));
  }
}

std::optional<client::Write> Devices::deallocation_write(const PodInfo& pod,
                                                         const Snapshot& snapshot) const {
  const auto without_devices = [](const api::Object& claim) {
    client::Write write;
    write.type = client::Write::Type::update;
    write.ref = kResourceClaims.at(claim.key()).sub("status");
    write.object = claim.root();
    for (const char* field : {"allocation", "reservedFor", "devices"}) {
      write.object.member("status").erase(field);
    }
    return write;
  };
  for (const ObjectPtr& claim : claims_.by_index(kByPod, pod.uid)) {
    if (allocated(*claim)) return without_devices(*claim);
  }
  const DeviceDemand demand = demand_of(pod);
  for (const DeviceDemand::Held& held : demand.held) {
    const auto users = (*held.claim)["status"]["reservedFor"].items();
    const bool by_others = std::ranges::any_of(
        users, [&](const Value& user) { return user["uid"].as_string() != pod.uid; });
    const bool in_the_way = std::ranges::any_of(
        snapshot.nodes(), [&](const NodeInfo* node) { return !held.usable_on(*node); });
    if (!by_others && in_the_way) return without_devices(*held.claim);
  }
  return std::nullopt;
}

}  // namespace skiff::scheduler
