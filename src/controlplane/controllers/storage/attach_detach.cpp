// The attach/detach controller: creates a VolumeAttachment for each CSI volume that a node's pods
// use, and deletes it once the node has released the volume. The driver's external-attacher does
// the rest.
//
// The Node orders detaching and mounting. The controller first removes a volume from
// status.volumesAttached, on the condition that the Node has not changed since it was seen not to
// use the volume. The kubelet mounts only if the Node lists the volume as both in use and attached.
// The exceptions are a node that is out of service, and one that is not ready after
// kMaxUnmountWait.
#include "controller.hpp"
#include "objects.hpp"
#include "pod_index.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/attachment_plan.hpp"
#include "storage/ephemeral_volume.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByNode = "attachment-node";
constexpr const char* kByVolume = "attachment-volume";
constexpr const char* kByUniqueName = "driver and handle";
constexpr const char* kManagedAttach = "volumes.kubernetes.io/controller-managed-attach-detach";
constexpr Duration kAttachmentCacheRecheck = 1s;
constexpr Duration kMaxUnmountWait = 6min;
constexpr Duration kAttachTimeout = 2min;

using Attachments = std::vector<Ptr<VolumeAttachment>>;

// A node that an administrator has declared out of service uses none.
std::set<std::string> volumes_in_use(corev1::Node node) {
  std::set<std::string> names;
  for (const corev1::Taint taint : node.spec().taints()) {
    if (taint.key() == "node.kubernetes.io/out-of-service") return names;
  }
  for (const auto& name : node.status().volumes_in_use()) names.insert(name);
  return names;
}

// The names of pods in other namespaces are not revealed.
std::string multi_attach_cause(corev1::Pod pod, const std::vector<PodPtr>& holders) {
  if (holders.empty()) return "exclusively attached to one node and can't be attached to another";
  std::vector<std::string> names, parts;
  for (const PodPtr& holder : holders) {
    if (holder->ns() == pod.ns()) names.push_back(holder->name());
  }
  if (!names.empty()) parts.push_back("pod(s) " + join(names, ", "));
  if (const std::size_t others = holders.size() - names.size(); others > 0)
    parts.push_back(fmt::format("{} pod(s) in different namespaces", others));
  return "used by " + join(parts, " and ");
}

class AttachDetachController final : public LoopController {
 public:
  explicit AttachDetachController(Context context) : LoopController(context, "attachdetach") {
    index_by_node(pods_);
    pods_.add_index(kPodsByPvc, pvc_keys);
    attachments_.add_index(
        kByNode, [](VolumeAttachment a) { return std::vector<std::string>{a.spec().node_name()}; });
    attachments_.add_index(kByVolume, [](VolumeAttachment a) {
      return std::vector<std::string>{a.spec().source().persistent_volume_name()};
    });
    volumes_.add_index(kByUniqueName, [](Pv volume) -> std::vector<std::string> {
      if (const auto csi = attachable(volume)) return {csi->unique_name()};
      return {};
    });
    // The key is a node.
    reconciles<corev1::Node>(when::changed([](corev1::Node node) {
      return std::tuple(volumes_in_use(node), node.status().volumes_attached(), api::is_ready(node),
                        node.annotations().contains(kManagedAttach));
    }));
    on_delete(nodes_,
              [this](corev1::Node node) { waits_[node.name()].in_use = volumes_in_use(node); });
    on_change(attachments_, [this](const auto& previous, const auto& current) {
      if (previous) on_attachment(*previous, *current);
    });
    const auto node_of = [](auto object) { return NamespacedName{"", object.spec().node_name()}; };
    watches<VolumeAttachment>(node_of);
    watches<corev1::Pod>(node_of, [](corev1::Pod previous, corev1::Pod current) {
      const bool changed = needs_no_volumes(previous) != needs_no_volumes(current) ||
                           previous.spec().node_name() != current.spec().node_name();
      return changed && !pvc_keys(current.is_set() ? current : previous).empty();
    });
    const auto nodes_using = [this, node_of](const NamespacedName& claim) {
      Keys nodes;
      for (const auto& pod : pods_.by_index(kPodsByPvc, claim.to_string()))
        nodes.push_back(node_of(*pod));
      return nodes;
    };
    watches<Pvc>([=](Pvc claim) { return nodes_using(claim.key()); });
    // The PV may reach the cache after its claim and the claim's pods.
    watches<Pv>([=, this](Pv pv) {
      Keys nodes = nodes_using(claim_key(pv));
      for (const auto& a : attachments_.by_index(kByVolume, pv.name()))
        nodes.push_back(node_of(*a));
      return nodes;
    });
    // attachRequired changes when a CSIDriver is created or deleted.
    watches(drivers_, [this](auto) { return nodes_.all(); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    retry_if_failed(co_await sync_node(std::move(key), &outcome), &outcome);
    co_return outcome;
  }

 private:
  Task<Result<void>> sync_node(NamespacedName key, Outcome* outcome) {
    std::erase_if(attaching_, [&](const auto& entry) { return entry.second == key.name; });
    const auto node = nodes_.get(key);
    const Attachments present = attachments_.by_index(kByNode, key.name);
    AttachmentPlan plan = plan_attachments(key.name, desired_on(key.name), present,
                                           node ? volumes_in_use(*node) : waits_[key.name].in_use);
    const Attachments forced = overdue(key.name, plan.mounted, outcome);
    for (const auto& attachment : present) report_timeout(*attachment, outcome);
    if (node ? plan.mounted.empty() : present.empty()) waits_.erase(key.name);
    if (!node->annotations().contains(kManagedAttach)) plan.attach.clear();
    outcome->pending = !plan.attach.empty() || !plan.mounted.empty() ||
                       present.size() != node->status().volumes_attached().size();
    for (const Attachable& volume : plan.attach) {
      if (volume.exclusive && report_multi_attach(volume, key.name)) continue;
      if (volume.exclusive && !attaching_.emplace(volume.unique_name(), key.name).second) {
        outcome->requeue_after = kAttachmentCacheRecheck;
        continue;
      }
      const auto created = co_await attachments_.create(make_attachment(volume, key.name), outcome);
      if (!created && created.error().code != Code::already_exists)
        outcome->retry = created.error();
    }
    plan.detach.insert(plan.detach.end(), forced.begin(), forced.end());
    SKIFF_CO_CHECK(co_await update_node_status(key, present, plan.detach, forced, outcome));
    for (const auto& old : plan.detach) SKIFF_CO_CHECK(co_await attachments_.remove(old, outcome));
    co_return Result<void>();
  }

  // Records since when no pod has needed the `mounted` volumes. Returns those to detach by force.
  Attachments overdue(const std::string& node, const Attachments& mounted, Outcome* outcome) {
    const TimePoint current = context_.env.clock->now();
    std::map<std::string, TimePoint>& since = waits_[node].since;
    const auto earlier = std::exchange(since, {});
    Attachments out;
    for (const auto& a : mounted) {
      since[a->uid()] = earlier.contains(a->uid()) ? earlier.at(a->uid()) : current;
      if (api::is_ready(*nodes_.get("", node))) continue;
      const Duration left = since[a->uid()] + kMaxUnmountWait - current;
      if (left <= Duration{}) {
        out.push_back(a);
      } else {
        keep_earliest(outcome->requeue_after, left);
      }
    }
    return out;
  }

  // The pods that need the volume. Several PersistentVolumes can name it.
  std::vector<PodPtr> users_of(const Attachable& volume) const {
    std::vector<PodPtr> out;
    for (const Ptr<Pv>& pv : volumes_.by_index(kByUniqueName, volume.unique_name())) {
      for (const PodPtr& pod : pods_.by_index(kPodsByPvc, claim_key(*pv).to_string())) {
        if (!needs_no_volumes(*pod)) out.push_back(pod);
      }
    }
    return out;
  }

  void report_attach_failure(const Attachable& volume, std::string_view node,
                             const std::string& cause) const {
    for (const PodPtr& pod : users_of(volume)) {
      if (pod->spec().node_name() != node) continue;
      event(*pod, "Warning", "FailedAttachVolume",
            fmt::format("AttachVolume.Attach failed for volume \"{}\" : {}", volume.volume, cause));
    }
  }

  void report_timeout(VolumeAttachment a, Outcome* outcome) {
    if (a.deleting() || a.status().attached() || a.status().has_attach_error()) return;
    const auto volume = attachable(*volumes_.get("", a.spec().source().persistent_volume_name()));
    const auto created = time_of(a.metadata().creation_timestamp());
    if (!volume || !created) return;
    if (const Duration left = *created + kAttachTimeout - now(); left > Duration{})
      return keep_earliest(outcome->requeue_after, left);
    report_attach_failure(
        *volume, a.spec().node_name(),
        fmt::format("timed out waiting for external-attacher of {} CSI driver to attach volume {}",
                    volume->driver, volume->handle));
  }

  void on_attachment(VolumeAttachment previous, VolumeAttachment current) {
    const auto volume =
        attachable(*volumes_.get("", previous.spec().source().persistent_volume_name()));
    if (!volume) return;
    const auto error = current.status().attach_error();
    if (error.is_set() && error != previous.status().attach_error() && !current.status().attached())
      report_attach_failure(*volume, previous.spec().node_name(), error.message());
    for (const PodPtr& pod : users_of(*volume)) {
      const auto& node = pod->spec().node_name();
      if (!current.is_set() && volume->exclusive) enqueue(NamespacedName{"", node});
      if (node != previous.spec().node_name()) continue;
      if (current.status().attached() && !previous.status().attached()) {
        event(*pod, "Normal", "SuccessfulAttachVolume",
              fmt::format("AttachVolume.Attach succeeded for volume \"{}\" ", volume->volume));
      }
    }
  }

  std::vector<Attachable> desired_on(const std::string& node) const {
    std::vector<Attachable> out;
    for (const auto& pod : pods_.by_index(kPodsByNode, node)) {
      if (needs_no_volumes(*pod)) continue;
      for (const std::string& claim_name : api::pvc_names(*pod)) {
        const Ptr<Pvc> claim = claims_.get(pod->ns(), claim_name);
        if (!claim || !mounts_pvc(*pod, *claim)) continue;
        const auto volume = volumes_.get("", claim->spec().volume_name());
        // A claim can name any volume, and its pod any node.
        if (volume->spec().claim_ref().uid() != claim->uid()) continue;
        std::optional<Attachable> csi = attachable(*volume);
        if (!csi) continue;
        const auto driver = drivers_.get("", csi->driver);
        if (!driver->spec().has_attach_required() || driver->spec().attach_required()) {
          out.push_back(std::move(*csi));
        }
      }
    }
    return out;
  }

  // Returns true, and warns the pods, if a single-node volume is still attached to another node.
  bool report_multi_attach(const Attachable& volume, const std::string& node) const {
    std::set<std::string> elsewhere;
    for (const Ptr<Pv>& pv : volumes_.by_index(kByUniqueName, volume.unique_name())) {
      for (const auto& a : attachments_.by_index(kByVolume, pv->name()))
        elsewhere.insert(a->spec().node_name());
    }
    elsewhere.erase(node);
    if (elsewhere.empty()) return false;
    std::vector<PodPtr> waiting, holders;
    for (const PodPtr& pod : users_of(volume)) {
      if (pod->spec().node_name() == node) waiting.push_back(pod);
      if (elsewhere.contains(pod->spec().node_name())) holders.push_back(pod);
    }
    for (const PodPtr& pod : waiting) {
      event(*pod, "Warning", "FailedAttachVolume",
            fmt::format("Multi-Attach error for volume \"{}\" Volume is already {}", volume.volume,
                        multi_attach_cause(*pod, holders)));
    }
    return true;
  }

  // Sets Node.status.volumesAttached. If this succeeds, the node cannot mount any of `detach`.
  Task<Result<void>> update_node_status(NamespacedName key, Attachments present, Attachments detach,
                                        Attachments forced, Outcome* outcome) {
    Ptr<corev1::Node> node = nodes_.get(key);
    if (!detach.empty()) {
      // The caches may not show yet that a new pod on this node uses the volume.
      SKIFF_CO_TRY(node, co_await get_live(nodes_, key));
      const AttachmentPlan live = plan_attachments(key.name, {}, detach, volumes_in_use(*node));
      if (!live.mounted.empty() && (live.mounted != forced || api::is_ready(*node))) {
        co_return Error{Code::conflict, "the node has started to use the volume again"};
      }
    }
    if (!node) co_return Result<void>();
    Document<corev1::Node> patch(Value::object());
    const auto attached = patch.edit().status().volumes_attached();
    attached.reset();
    for (const auto& a : present) {
      if (a->deleting() || !a->status().attached() || std::ranges::count(detach, a) > 0) continue;
      const auto csi = attachable(*volumes_.get("", a->spec().source().persistent_volume_name()));
      if (csi) attached.add().set_name(csi->unique_name()).set_device_path("");
    }
    if (std::ranges::equal(attached.view(), node->status().volumes_attached())) {
      co_return Result<void>();
    }
    if (!detach.empty()) patch.edit().metadata().set_resource_version(node->resource_version());
    const auto written =
        co_await nodes_.uncached().patch(key, api::PatchType::merge, std::move(patch), "status");
    if (written) outcome->wrote(nodes_.untyped(), *written->object());
    co_return ignore_error(Code::not_found, written);
  }

  struct UnmountWait {
    std::map<std::string, TimePoint> since;  // by the attachment's UID
    std::set<std::string> in_use;            // of a deleted Node, whose machine may still run
  };
  std::map<std::string, UnmountWait> waits_;  // by node
  // The nodes of exclusive volumes whose new attachment the cache may lack, by unique name.
  std::map<std::string, std::string> attaching_;
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<Pvc> claims_ = resource<Pvc>();
  CachedResource<Pv> volumes_ = resource<Pv>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  CachedResource<VolumeAttachment> attachments_ = resource<VolumeAttachment>();
  CachedResource<api::storagev1::CSIDriver> drivers_ = resource<api::storagev1::CSIDriver>();
};

}  // namespace

std::unique_ptr<Controller> make_attach_detach(Context context, const Options&) {
  return std::make_unique<AttachDetachController>(context);
}

}  // namespace skiff::controllers
