// The attach/detach controller: creates a VolumeAttachment for each CSI volume that a node's pods
// use, and deletes it once the node has released the volume. The driver's external-attacher does
// the rest.
//
// The Node orders detaching and mounting. The controller first removes a volume from
// status.volumesAttached, on the condition that the Node has not changed since it was seen not to
// use the volume. The kubelet mounts only if the Node lists the volume as both in use and attached.
#include "live_read.hpp"
#include "objects.hpp"
#include "pod_index.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "storage/attachment_plan.hpp"
#include "storage/ephemeral_volume.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByNode = "attachment-node";
constexpr const char* kByVolume = "attachment-volume";
constexpr const char* kAttachPodsByClaim = "attach-claim";
constexpr Duration kMultiAttachRetry = 2s;  // retry interval while attached to another node

using Attachments = std::vector<Ptr<VolumeAttachment>>;

std::set<std::string> volumes_in_use(corev1::Node node) {
  std::set<std::string> names;
  for (const std::string& name : node.status().volumes_in_use()) names.insert(name);
  return names;
}

class AttachDetachController final : public LoopController {
 public:
  explicit AttachDetachController(Context context) : LoopController(context, "attachdetach") {
    index_by_node(pods_);
    pods_.add_index(kAttachPodsByClaim, pvc_keys);
    attachments_.add_index(kByNode,
                           [](VolumeAttachment a) { return std::vector{a.spec().node_name()}; });
    attachments_.add_index(kByVolume, [](VolumeAttachment a) {
      return std::vector{a.spec().source().persistent_volume_name()};
    });
    // The key is a node.
    reconciles<corev1::Node>(when::changed([](corev1::Node node) {
      return std::pair(node.status().volumes_in_use(), node.status().volumes_attached());
    }));
    const auto node_of = [](auto object) { return NamespacedName{"", object.spec().node_name()}; };
    watches<VolumeAttachment>(node_of);
    watches<corev1::Pod>(node_of, [](corev1::Pod previous, corev1::Pod current) {
      const bool changed = api::is_pod_terminal(previous) != api::is_pod_terminal(current) ||
                           previous.spec().node_name() != current.spec().node_name();
      return changed && !pvc_keys(current.is_set() ? current : previous).empty();
    });
    const auto nodes_using = [this, node_of](const NamespacedName& claim) {
      Keys nodes;
      for (const auto& pod : pods_.by_index(kAttachPodsByClaim, claim.to_string()))
        nodes.push_back(node_of(*pod));
      return nodes;
    };
    watches<Pvc>([=](Pvc claim) { return nodes_using(claim.key()); }, when::created_or_updated);
    // The PV may reach the cache after its claim and the claim's pods.
    watches<Pv>([=](Pv pv) { return nodes_using(claim_key(pv)); }, when::created_or_updated);
    // attachRequired changes when a CSIDriver is created or deleted.
    watches(drivers_, [this](auto) { return nodes_.all(); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto node = nodes_.get(key);
    const Attachments present = attachments_.by_index(kByNode, key.name);
    const std::vector<Attachable> desired = node ? desired_on(key.name) : std::vector<Attachable>();
    const AttachmentPlan plan = plan_attachments(key.name, desired, present, volumes_in_use(*node));
    for (const Attachable& volume : plan.attach) {
      if (report_multi_attach(volume, key.name)) {
        outcome.requeue_after = kMultiAttachRetry;
        continue;
      }
      const auto created =
          co_await attachments_.create(make_attachment(volume, key.name), &outcome);
      if (!created && created.error().code != Code::already_exists) co_return created.error();
    }
    if (node || !plan.detach.empty()) {
      SKIFF_CO_CHECK(co_await update_node_status(key, present, plan.detach, &outcome));
    }
    for (const auto& old : plan.detach) {
      SKIFF_CO_CHECK(co_await attachments_.remove(old, &outcome));
    }
    co_return outcome;
  }

 private:
  std::vector<Attachable> desired_on(const std::string& node) const {
    std::vector<Attachable> out;
    for (const auto& pod : pods_.by_index(kPodsByNode, node)) {
      if (api::is_pod_terminal(*pod)) continue;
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
    if (!volume.exclusive) return false;
    const auto is_here = [&](const auto& a) { return a->spec().node_name() == node; };
    if (std::ranges::all_of(attachments_.by_index(kByVolume, volume.volume), is_here)) return false;
    const NamespacedName claim = claim_key(*volumes_.get("", volume.volume));
    for (const auto& pod : pods_.by_index(kAttachPodsByClaim, claim.to_string())) {
      if (pod->spec().node_name() != node) continue;
      event(*pod, "Warning", "FailedAttachVolume",
            "Multi-Attach error for volume \"" + volume.volume +
                "\" Volume is already exclusively attached to one node and can't be attached to "
                "another");
    }
    return true;
  }

  // Sets Node.status.volumesAttached. If this succeeds, the node cannot mount any of `detach`.
  Task<Result<void>> update_node_status(NamespacedName key, Attachments present, Attachments detach,
                                        Outcome* outcome) {
    Ptr<corev1::Node> node = nodes_.get(key);
    if (!detach.empty()) {
      // The caches may not show yet that a new pod on this node uses the volume.
      SKIFF_CO_TRY(node, co_await get_live(nodes_, key));
      if (plan_attachments(key.name, {}, detach, volumes_in_use(*node)).detach != detach) {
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
    if (!written && written.error().code != Code::not_found) co_return written.error();
    co_return Result<void>();
  }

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
