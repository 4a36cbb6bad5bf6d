#include "devices/devices.hpp"

#include <algorithm>

#include "devices/attempt.hpp"
#include "skiff/api/editors/resource.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::scheduler {
namespace {

using resourcev1::ResourceClaim;

constexpr const char* kFinalizer = "resource.kubernetes.io/delete-protection";
constexpr int kMaxConflicts = 5;
constexpr const char* kExtendedClaimsByPod = "scheduler: extended resource claims by pod UID";

// Placeholder UID until the claim is created.
std::string extended_uid(const std::string& pod) { return "extended resources of " + pod; }

bool is_reserved_for(ResourceClaim claim, const std::string& pod_uid) {
  return std::ranges::any_of(claim.status().reserved_for(),
                             [&](auto consumer) { return consumer.uid() == pod_uid; });
}

enum class Readiness : std::uint8_t { ready, waiting, failed };

// Evaluates binding conditions, by which drivers report that a device is attached to its node
// (KEP-5007). Sets `reason` for a failure.
Readiness readiness(ResourceClaim claim, std::string& reason) {
  for (const auto result : claim.status().allocation().devices().results()) {
    if (result.binding_conditions().empty()) continue;
    const auto device = claim.status().devices().find_if([&](auto d) {
      return d.device() == result.device() && d.driver() == result.driver() &&
             d.pool() == result.pool();
    });
    if (!device.is_set()) return Readiness::waiting;
    for (const auto& type : result.binding_failure_conditions()) {
      if (!api::has_true_condition(device, type)) continue;
      reason = "device " + result.device() + " reports " + type;
      return Readiness::failed;
    }
    for (const auto& type : result.binding_conditions()) {
      if (!api::has_true_condition(device, type)) return Readiness::waiting;
    }
  }
  return Readiness::ready;
}

bool binding_timed_out(ResourceClaim claim, WallTime now, Duration timeout) {
  const auto since = parse_clamped_time(claim.status().allocation().allocation_timestamp());
  return since && now - *since > timeout;
}

// Ends the pod's reservation, and the allocation unless the claim has other consumers.
client::Write deallocation_of(ResourceClaim claim, const std::string& pod_uid) {
  client::Write write;
  write.type = client::Write::Type::update;
  write.ref = client::ref_of<ResourceClaim>().at(claim.key()).sub("status");
  write.object = claim.json();
  const auto status = api::edit<ResourceClaim>(write.object).status();
  status.reserved_for().erase_if([&](auto consumer) { return consumer.uid() == pod_uid; });
  if (!status.view().reserved_for().empty()) return write;
  status.clear_allocation();
  status.clear_reserved_for();
  status.clear_devices();
  return write;
}

}  // namespace

Devices::Devices(Env env, client::Client& client, client::InformerFactory& informers,
                 ClaimHandler claim_changed, std::function<void()> devices_changed)
    : env_(env),
      claim_client_(client),
      pod_client_(client),
      claims_(informers),
      classes_(informers),
      claim_changed_(std::move(claim_changed)),
      devices_changed_(std::move(devices_changed)),
      claim_signal_(env.executor) {
  claims_.add_handler([this](const ClaimPtr& old, const ClaimPtr& now) { on_claim(old, now); });
  claims_.add_index(kExtendedClaimsByPod, [](ResourceClaim claim) {
    const auto owner = api::controller_of(claim);
    const bool extended =
        owner.is_set() && claim.annotations().contains(api::kExtendedResourceClaim);
    return extended ? std::vector<std::string>{owner.uid()} : std::vector<std::string>();
  });
  classes_.add_handler([this](const auto&, const auto&) {
    extended_resources_ = api::extended_resource_classes(classes_.untyped().in_namespace(""));
    devices_changed_();
  });
  using SlicePtr = Ptr<resourcev1::ResourceSlice>;
  const client::TypedInformer<resourcev1::ResourceSlice> slices(informers);
  slices.add_handler([this](const SlicePtr& old, const SlicePtr& now) {
    change_outside_attempt([this, old, now] {
      if (now) {
        inventory_.set(now);
      } else {
        inventory_.remove(old->name());
      }
    });
    devices_changed_();
  });
  if (!api::feature_enabled("DRADeviceTaintRules")) return;
  using RulePtr = Ptr<resourcev1::DeviceTaintRule>;
  const client::TypedInformer<resourcev1::DeviceTaintRule> rules(informers);
  rules.add_handler([this](const RulePtr& old, const RulePtr& now) {
    if (old->spec() == now->spec()) return;
    change_outside_attempt([this, old, now] { inventory_.set_rule(old, now); });
    devices_changed_();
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

void Devices::release(Allocation allocation) {
  change_outside_attempt([this, freed = std::move(allocation)] { allocated_.remove(*freed); });
}

void Devices::on_claim(const ClaimPtr& old, const ClaimPtr& now) {
  change_outside_attempt([this, old, now] {
    allocated_.remove(old->status().allocation());
    allocated_.add(now->status().allocation());
  });
  // Forget an assumed allocation once the claim shows it.
  for (const Ptr<ResourceClaim>& claim : {old, now}) {
    if (!claim) continue;
    const auto reservation = reservations_.find(claim->uid());
    const bool gone = !now || now->uid() != claim->uid();
    if (reservation == reservations_.end() || !(gone || now->status().has_allocation())) continue;
    release(std::move(reservation->second.allocation));
    reservations_.erase(reservation);
  }
  claim_signal_.notify_all();
  claim_changed_(old, now);
}

ResourceClasses Devices::requested_extended_resources(const PodInfo& pod) const {
  ResourceClasses out;
  for (const auto& [resource, amount] : pod.requests.scalar) {
    const auto known = extended_resources_.find(resource);
    if (amount > 0 && known != extended_resources_.end()) out.insert(*known);
  }
  return out;
}

bool Devices::needs_devices(const PodInfo& pod) const {
  return !pod.object->spec().resource_claims().empty() ||
         !requested_extended_resources(pod).empty();
}

std::vector<std::string> Devices::claim_names(corev1::Pod pod) {
  std::vector<std::string> out;
  std::set<std::string> seen;
  const api::ResourceClaimNames names(pod);
  for (const auto entry : pod.spec().resource_claims()) {
    const auto name = names.of(entry);
    if (name && !name->empty() && seen.insert(*name).second) out.push_back(*name);
  }
  return out;
}

std::string Devices::missing_claim_reason(corev1::Pod pod) const {
  const api::ResourceClaimNames names(pod);
  for (const auto entry : pod.spec().resource_claims()) {
    const auto name = names.of(entry);
    if (name && name->empty()) {
      return "waiting for ResourceClaim " + entry.name() + " to be created from its template";
    }
    if (name && !claims_.get(pod.ns(), *name)) return "resourceclaim \"" + *name + "\" not found";
  }
  return "";
}

PodDeviceClaims Devices::claims_for(const PodInfo& pod) const {
  PodDeviceClaims out;
  out.unschedulable_reason = missing_claim_reason(*pod.object);
  for (const Ptr<ResourceClaim>& claim : claims_.by_index(kExtendedClaimsByPod, pod.uid)) {
    if (claim->status().has_allocation())
      out.unschedulable_reason = "devices of an earlier attempt are being deallocated";
  }
  if (!out.unschedulable_reason.empty()) return out;
  out.extended = requested_extended_resources(pod);
  std::set<std::string> seen;  // several entries may name one claim, which is allocated once
  const api::ResourceClaimNames names(*pod.object);
  for (const auto entry : pod.object->spec().resource_claims()) {
    const auto name = names.of(entry);
    if (!name) continue;
    const Ptr<ResourceClaim> claim = claims_.get(pod.key.ns, *name);
    const bool from_template = !entry.has_resource_claim_name();
    if (claim->deleting()) {
      out.unschedulable_reason = "resourceclaim \"" + *name + "\" is being deleted";
    } else if (from_template && api::controller_of(*claim).uid() != pod.uid) {
      out.unschedulable_reason = "ResourceClaim " + claim->key().to_string() +
                                 " was not created for Pod " + pod.key.to_string() +
                                 " (Pod is not owner)";
    } else if (!claim->status().has_allocation() && reservations_.contains(claim->uid())) {
      out.unschedulable_reason =
          "resource claim " + claim->key().to_string() + " is in the process of being allocated";
    }
    if (!out.unschedulable_reason.empty()) return out;
    if (!seen.insert(*name).second) continue;
    if (!claim->status().has_allocation()) {
      out.unallocated.push_back(claim);
      continue;
    }
    PodDeviceClaims::Allocated allocated{claim, std::nullopt, false};
    const corev1::NodeSelector selector = claim->status().allocation().node_selector();
    if (selector.is_set()) allocated.nodes = NodeAffinityTerms::require(selector.json());
    std::string reason;
    const Readiness state = readiness(*claim, reason);
    allocated.binding_failed = state == Readiness::failed ||
                               (state == Readiness::waiting &&
                                binding_timed_out(*claim, env_.clock->wall(), binding_timeout_));
    out.allocated.push_back(std::move(allocated));
  }
  return out;
}

Result<Allocator> Devices::allocator_for(const PodInfo& pod, const PodDeviceClaims& claims,
                                         const ResourceClasses& lacking) const {
  std::vector<ClaimPtr> unallocated = claims.unallocated;
  if (!lacking.empty()) {
    Document<ResourceClaim> claim = extended_resource_claim(*pod.object, lacking).claim;
    claim.edit().metadata().set_uid(extended_uid(pod.uid));
    unallocated.emplace_back(api::Object::make(std::move(claim).release()));
  }
  std::vector<ClaimRequests> requests;
  for (const ClaimPtr& claim : unallocated) {
    if (requests.size() > kMaxClaims) break;  // the allocator refuses so many
    SKIFF_TRY(ClaimRequests one, read_requests(claim, [this](const std::string& name) {
                return classes_.get("", name);
              }));
    requests.push_back(std::move(one));
  }
  return Allocator(inventory_, allocated_, std::move(requests));
}

void Devices::reserve(const PodInfo& pod, const std::string& node, const Allocator& allocator,
                      const DeviceSelection& selection) {
  for (std::size_t i = 0; i < selection.size(); ++i) {
    const ClaimRequests& claim = allocator.claims()[i];
    Allocation allocation =
        allocation_of(claim, selection[i], node, [this] { return env_.random->uuid(); });
    allocated_.add(*allocation);
    Reservation reservation{pod.uid, std::move(allocation), false, {}};
    if (claim.claim->uid() == extended_uid(pod.uid)) {
      reservation.claim_to_create.emplace(*claim.claim).edit().metadata().clear_uid();
    }
    reservations_.insert_or_assign(claim.claim->uid(), std::move(reservation));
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
  if (freed) devices_changed_();
}

// Creates the ResourceClaim for extended resources and records it in the pod's status.
Task<Result<void>> Devices::create_extended_resource_claim(PodInfoPtr pod) {
  auto reservation = reservations_.extract(extended_uid(pod->uid));
  const Document<ResourceClaim> claim = reservation.mapped().claim_to_create.value();
  Allocation allocation = reservation.mapped().allocation;
  const auto created = co_await claim_client_.create(claim);
  if (!created) {
    release(std::move(allocation));
    co_return annotate(created.error(), "create claim for extended resources");
  }
  reservation.key() = (*created)->uid();
  reservations_.insert(std::move(reservation));
  std::optional<Allocation> to_write(std::move(allocation));
  const auto bound = co_await bind_claim(pod, *created, std::move(to_write));
  if (!bound) {
    // If this fails, the claim is garbage collected with the pod.
    (void)co_await claim_client_.remove(*created);
    co_return bound.error();
  }
  Document<corev1::Pod> patch;
  patch.edit().metadata().set_uid(pod->uid);
  const auto status = patch.edit().status().extended_resource_claim_status();
  // The claim lacks the resources that the node advertises itself.
  const ExtendedResourceClaim all =
      extended_resource_claim(*pod->object, requested_extended_resources(*pod));
  for (const auto& mapping : all.mappings) {
    const auto is_mapped = [&](auto request) { return request.name() == mapping->request_name(); };
    if (std::ranges::any_of(claim->spec().devices().requests(), is_mapped))
      status.request_mappings().add(mapping);
  }
  status.set_resource_claim_name((*created)->name());
  SKIFF_CO_CHECK(
      co_await pod_client_.patch(pod->key, api::PatchType::merge, std::move(patch), "status"));
  co_return Result<void>{};
}

Task<Result<void>> Devices::bind(PodInfoPtr pod) {
  if (reservations_.contains(extended_uid(pod->uid))) {
    SKIFF_CO_CHECK(co_await create_extended_resource_claim(pod));
  }
  for (const std::string& name : claim_names(*pod->object)) {
    const Ptr<ResourceClaim> claim = claims_.get(pod->key.ns, name);
    if (!claim) co_return Error{Code::conflict, "resourceclaim \"" + name + "\" was deleted"};
    if (is_reserved_for(*claim, pod->uid)) continue;
    const auto reservation = reservations_.find(claim->uid());
    std::optional<Allocation> allocation;
    if (reservation != reservations_.end()) allocation = reservation->second.allocation;
    SKIFF_CO_CHECK(co_await bind_claim(pod, claim, std::move(allocation)));
  }
  co_return co_await wait_ready(pod);
}

// Writes `allocation`, if any, and reserves the claim for the pod. Retries, because the claim can
// change concurrently, for example its labels or its consumers.
Task<Result<void>> Devices::bind_claim(PodInfoPtr pod, ClaimPtr claim,
                                       std::optional<Allocation> allocation) {
  const api::NamespacedName key = claim->key();
  const std::string where = "claim " + key.to_string();
  Result<ClaimPtr> written =
      Error{Code::conflict, where + " has too many concurrent modifications"};
  for (int i = 0; i < kMaxConflicts; ++i) {
    if (i > 0) {
      SKIFF_CO_TRY(claim, co_await claim_client_.get(key));
    }
    if (claim->deleting()) co_return Error{Code::conflict, where + " was deleted concurrently"};
    if (claim->status().has_allocation() == allocation.has_value()) {
      co_return Error{Code::conflict,
                      where + " was " + (allocation ? "" : "de") + "allocated concurrently"};
    }
    if (allocation) {
      written = co_await claim_client_.add_finalizer(claim, kFinalizer);
      if (!written && written.error().code == Code::conflict) continue;
      if (!written) break;
      claim = *written;
    }
    Document<ResourceClaim> next(*claim);
    const auto status = next.edit().status();
    if (allocation) {
      status.set_allocation(*allocation);
      status.allocation().set_allocation_timestamp(format_time(env_.clock->wall()));
    }
    status.reserved_for().add().set_resource("pods").set_name(pod->key.name).set_uid(pod->uid);
    written = co_await claim_client_.update(std::move(next), "status");
    if (written || written.error().code != Code::conflict) break;
  }
  if (!written) {
    const Code code =
        written.error().code == Code::not_found ? Code::conflict : written.error().code;
    co_return Error{code, where + ": " + written.error().message};
  }
  const auto reservation = reservations_.find(claim->uid());
  if (reservation != reservations_.end()) reservation->second.written = true;
  co_return Result<void>{};
}

Task<Result<void>> Devices::wait_ready(PodInfoPtr pod) {
  const TimePoint end = env_.clock->now() + binding_timeout_;
  for (;;) {
    // The cache may be behind what bind_claim() has just written.
    bool waits = std::ranges::any_of(
        reservations_, [&](const auto& entry) { return entry.second.pod == pod->uid; });
    std::vector<ClaimPtr> claims = claims_.by_index(kExtendedClaimsByPod, pod->uid);
    for (const std::string& name : claim_names(*pod->object))
      claims.push_back(claims_.get(pod->key.ns, name));
    for (const ClaimPtr& claim : claims) {
      if (!claim) co_return Error{Code::conflict, "a resourceclaim of the pod was deleted"};
      std::string reason;
      const Readiness state = readiness(*claim, reason);
      if (state == Readiness::failed) {
        co_return unavailable("device binding failed: claim " + claim->name() + ": " + reason);
      }
      waits = waits || state == Readiness::waiting;
    }
    if (!waits) co_return Result<void>{};
    if (env_.clock->now() >= end) {
      co_return Error{Code::timeout, "device binding timeout: the devices did not become ready"};
    }
    co_await race(claim_signal_.wait(), env_.clock->sleep_until(end));
  }
}

std::optional<client::Write> Devices::deallocation_write(const PodInfo& pod,
                                                         const Snapshot& snapshot) const {
  for (const Ptr<ResourceClaim>& claim : claims_.by_index(kExtendedClaimsByPod, pod.uid)) {
    if (claim->status().has_allocation()) return deallocation_of(*claim, pod.uid);
  }
  const PodDeviceClaims claims = claims_for(pod);
  for (const PodDeviceClaims::Allocated& allocated : claims.allocated) {
    const ResourceClaim claim = *allocated.claim;
    if (!claim.status().reserved_for().empty() && !is_reserved_for(claim, pod.uid)) continue;
    const bool excludes_a_node = std::ranges::any_of(
        snapshot.nodes(), [&](const NodeInfo* node) { return !allocated.usable_on(*node); });
    if (excludes_a_node) return deallocation_of(claim, pod.uid);
  }
  return std::nullopt;
}

}  // namespace skiff::scheduler
