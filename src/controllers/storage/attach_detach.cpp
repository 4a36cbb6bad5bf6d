// The attach/detach controller: creates a VolumeAttachment for each CSI volume that a node's pods
// use, and deletes it once the node has released the volume. The driver's external-attacher does
// the rest.
//
// The Node orders detaching and mounting. The controller first removes a volume from
// status.volumesAttached, on the condition that the Node has not changed since it was seen not to
// use the volume. The kubelet mounts only if the Node lists the volume as both in use and attached.
#include "node/node_plan.hpp"
#include "objects.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "storage/attachment_plan.hpp"
#include "storage/ephemeral_volume.hpp"

namespace skiff::controllers {
namespace {

const Ref kAttachments{"storage.k8s.io", "v1", "volumeattachments"};
const Ref kDrivers{"storage.k8s.io", "v1", "csidrivers"};
constexpr const char* kByNode = "attachment-node";
constexpr const char* kByVolume = "attachment-volume";
constexpr const char* kAttachPodsByClaim = "attach-claim";
constexpr Duration kBlocked = 2s;  // until it is looked whether another node has let go

bool ended(const api::Object& pod) { return api::is_pod_terminal(pod.root()); }

std::set<std::string> volumes_in_use(const ObjectPtr& node) {
  std::set<std::string> names;
  if (!node) return names;
  for (const Value& name : (*node)["status"]["volumesInUse"].items())
    names.insert(name.as_string());
  return names;
}

class AttachDetachController final : public LoopController {
 public:
  explicit AttachDetachController(Context context)
      : LoopController(context),
        pods_(informer(resources::kPods)),
        claims_(informer(resources::kPersistentVolumeClaims)),
        volumes_(informer(resources::kPersistentVolumes)),
        nodes_(informer(resources::kNodes)),
        attachments_(informer(kAttachments)),
        drivers_(informer(kDrivers)) {
    pods_.add_index(kPodsByNode, node_of_pod);
    pods_.add_index(kAttachPodsByClaim, claims_of);
    attachments_.add_index(kByNode, [](const api::Object& a) {
      return std::vector<std::string>{a["spec"]["nodeName"].as_string()};
    });
    attachments_.add_index(kByVolume, [](const api::Object& a) {
      return std::vector<std::string>{a["spec"]["source"]["persistentVolumeName"].as_string()};
    });
  }

  std::string_view name() const override { return "attachdetach"; }

  // The key is a node.
  void watch(WorkQueue& queue) override {
    pods_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& pod = current ? *current : *previous;
      const std::string& node = pod["spec"]["nodeName"].as_string();
      const bool news = !previous || !current || ended(*previous) != ended(*current) ||
                        (*previous)["spec"]["nodeName"] != (*current)["spec"]["nodeName"];
      if (!node.empty() && news && !claims_of(pod).empty()) queue.add({"", node});
    });
    const auto add_users = [this, &queue](const NamespacedName& claim) {
      for (const ObjectPtr& pod : pods_.by_index(kAttachPodsByClaim, claim.to_string())) {
        const std::string& node = (*pod)["spec"]["nodeName"].as_string();
        if (!node.empty()) queue.add({"", node});
      }
    };
    claims_.add_handler([add_users](const ObjectPtr&, const ObjectPtr& current) {
      if (current) add_users(current->key());
    });
    // The PV may reach the cache after its claim and the claim's pods.
    volumes_.add_handler([add_users](const ObjectPtr&, const ObjectPtr& current) {
      if (!current) return;
      const Value& claim = (*current)["spec"]["claimRef"];
      add_users({claim["namespace"].as_string(), claim["name"].as_string()});
    });
    nodes_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const bool same =
          previous && current &&
          (*previous)["status"]["volumesInUse"] == (*current)["status"]["volumesInUse"] &&
          (*previous)["status"]["volumesAttached"] == (*current)["status"]["volumesAttached"];
      if (!same) queue.add((current ? current : previous)->key());
    });
    // attachRequired changes when a CSIDriver is created or deleted.
    drivers_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr&) {
      for (const auto& [key, node] : nodes_.all()) queue.add(key);
    });
    attachments_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add({"", (*(current ? current : previous))["spec"]["nodeName"].as_string()});
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr node = nodes_.get(key);
    const std::vector<ObjectPtr> present = attachments_.by_index(kByNode, key.name);
    const std::vector<Attachable> desired = node ? desired_on(key.name) : std::vector<Attachable>();
    const AttachmentPlan plan = plan_attachments(key.name, desired, present, volumes_in_use(node));
    for (const Attachable& volume : plan.attach) {
      if (elsewhere(volume, key.name)) {
        outcome.requeue_after = kBlocked;
        continue;
      }
      const auto created = co_await create(kAttachments, attachment(volume, key.name));
      if (!created && created.error().code != Code::already_exists) co_return created.error();
      if (created) outcome.wrote(attachments_, **created);
    }
    if (node || !plan.detach.empty()) {
      SKIFF_CO_CHECK(co_await update_node_status(key, present, plan.detach, &outcome));
    }
    for (const ObjectPtr& old : plan.detach) {
      const auto gone = co_await remove(kAttachments, old);
      if (!gone && gone.error().code != Code::not_found) co_return gone.error();
      if (gone) outcome.removed(attachments_, *old);
    }
    co_return outcome;
  }

 private:
  std::vector<Attachable> desired_on(const std::string& node) const {
    std::vector<Attachable> out;
    for (const ObjectPtr& pod : pods_.by_index(kPodsByNode, node)) {
      if (ended(*pod)) continue;
      for (const std::string& claim : claims_of(*pod)) {
        const ObjectPtr bound = claims_.get(pod->ns(), claim.substr(pod->ns().size() + 1));
        const ObjectPtr volume =
            bound ? volumes_.get("", (*bound)["spec"]["volumeName"].as_string()) : nullptr;
        auto one = volume ? attachable(*volume) : std::nullopt;
        const ObjectPtr driver = one ? drivers_.get("", one->driver) : nullptr;
        if (one && (!driver || (*driver)["spec"]["attachRequired"].as_bool(true))) {
          out.push_back(std::move(*one));
        }
      }
    }
    return out;
  }

  // One that only one node may have is still another's.
  bool elsewhere(const Attachable& volume, const std::string& node) const {
    if (!volume.exclusive) return false;
    const auto all = attachments_.by_index(kByVolume, volume.volume);
    const auto other = std::find_if(all.begin(), all.end(), [&](const ObjectPtr& a) {
      return (*a)["spec"]["nodeName"].as_string() != node;
    });
    if (other == all.end()) return false;
    const ObjectPtr object = volumes_.get("", volume.volume);
    const Value& claim = (*object)["spec"]["claimRef"];
    const std::string key = claim["namespace"].as_string() + "/" + claim["name"].as_string();
    for (const ObjectPtr& pod : pods_.by_index(kAttachPodsByClaim, key)) {
      if ((*pod)["spec"]["nodeName"].as_string() != node) continue;
      event(*pod, "Warning", "FailedAttachVolume",
            "Multi-Attach error for volume \"" + volume.volume +
                "\" Volume is already exclusively attached to one node and can't be attached to "
                "another");
    }
    return true;
  }

  // Sets Node.status.volumesAttached. If this succeeds, the node cannot mount any of `detach`.
  Task<Result<void>> update_node_status(NamespacedName key, std::vector<ObjectPtr> present,
                                        std::vector<ObjectPtr> detach, Outcome* outcome) {
    const Ref ref = resources::kNodes.at(key);
    ObjectPtr node = nodes_.get(key);
    if (!detach.empty()) {
      // The caches may not show yet that a new pod on this node uses the volume.
      const Result<ObjectPtr> live = co_await context_.client->get(ref);
      if (!live && live.error().code != Code::not_found) co_return live.error();
      node = live ? *live : nullptr;
      if (plan_attachments(key.name, {}, detach, volumes_in_use(node)).detach != detach) {
        co_return Error{Code::conflict, "the node has started to use the volume again"};
      }
    }
    if (!node) co_return Result<void>();
    Value attached = Value::array();
    for (const ObjectPtr& a : present) {
      if (a->deleting() || std::ranges::count(detach, a) > 0) continue;
      const std::string& source = (*a)["spec"]["source"]["persistentVolumeName"].as_string();
      const ObjectPtr volume = volumes_.get("", source);
      const auto known = volume ? attachable(*volume) : std::nullopt;
      if (!known || !(*a)["status"]["attached"].as_bool()) continue;
      attached.push_back(Value::object({{"name", known->unique_name()}, {"devicePath", ""}}));
    }
    const Value& before = (*node)["status"]["volumesAttached"];
    if (attached == before || (attached.empty() && before.empty())) co_return Result<void>();
    Value patch = Value::object();
    patch.member("status").set("volumesAttached", std::move(attached));
    if (!detach.empty()) patch.member("metadata").set("resourceVersion", node->resource_version());
    const Ref status = ref.sub("status");
    const client::WriteOptions options;
    const auto written =
        co_await context_.client->patch(status, api::PatchType::merge, std::move(patch), options);
    if (written) outcome->wrote(nodes_, **written);
    if (!written && written.error().code != Code::not_found) co_return written.error();
    co_return Result<void>();
  }

  Informer& pods_;
  Informer& claims_;
  Informer& volumes_;
  Informer& nodes_;
  Informer& attachments_;
  Informer& drivers_;
};

}  // namespace

std::unique_ptr<Controller> make_attach_detach(Context context, const Options&) {
  return std::make_unique<AttachDetachController>(context);
}

}  // namespace skiff::controllers
