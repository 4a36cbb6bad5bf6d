// The local-path provisioner: creates, expands and deletes PersistentVolumes backed by directories
// on nodes. It uses the standard provisioner protocol, so it also works with
// kube-controller-manager's binder.
#include "skiff/api/local_path.hpp"
#include "controller.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/volume_match.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

bool is_ours(const api::Object& volume) {
  return volume.annotations()[kProvisionedBy].as_string() == kLocalPath;
}

// Gives the status of the volume's claim the condition DataMissing, or removes it.
void report_missing_data(Value& status, const api::Object& object, std::string now) {
  using namespace api::local_path;
  const api::corev1::PersistentVolume volume(object.root());
  if (volume.metadata().annotations()[kDirectory] == kMissing) {
    const std::string message = "the directory " + volume.spec().local().path() +
                                " is missing on node " + volume.metadata().labels()[kLocalNode];
    api::set_condition(status, Value::object({{"type", kDataMissing},
                                              {"status", "True"},
                                              {"reason", "DirectoryNotFound"},
                                              {"message", message},
                                              {"lastTransitionTime", std::move(now)}}));
  } else if (status.has("conditions")) {
    std::erase_if(status.member("conditions").mutable_items(), [](const Value& condition) {
      return api::corev1::PersistentVolumeClaimCondition(condition).type() == kDataMissing;
    });
  }
}

// Keys with a namespace are claims, the others volumes.
class LocalPathProvisioner final : public LoopController {
 public:
  explicit LocalPathProvisioner(Context context)
      : LoopController(context),
        claims_(informer(resources::kPersistentVolumeClaims)),
        volumes_(informer(resources::kPersistentVolumes)),
        classes_(informer({"storage.k8s.io", "v1", "storageclasses"})),
        nodes_(informer(resources::kNodes)) {}

  std::string_view name() const override { return "local-path"; }

  void watch(WorkQueue& queue) override {
    for (Informer* objects : {&claims_, &volumes_}) {
      objects->add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
        if (current) queue.add(current->key());
      });
    }
    volumes_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (!current || !is_ours(*current)) return;
      const auto claim = api::corev1::PersistentVolume(current->root()).spec().claim_ref();
      if (!claim.namespace_().empty()) queue.add({claim.namespace_(), claim.name()});
    });
    nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (current) return;
      for (const auto& [key, volume] : volumes_.all()) {
        if (volume->labels()[kLocalNode].as_string() == previous->name()) queue.add(key);
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    if (const ObjectPtr claim = claims_.get(key); claim && !claim->deleting()) {
      if ((*claim)["spec"]["volumeName"].as_string().empty()) co_return co_await provision(claim);
      co_return co_await expand(claim);
    }
    const ObjectPtr volume = volumes_.get(key);
    if (!volume) co_return Outcome();
    if (volume->deleting()) co_return co_await remove_finalizer(volume);
    co_return co_await reclaim(volume);
  }

 private:
  Task<Result<Outcome>> provision(ObjectPtr claim) {
    Outcome outcome;
    if (claim->annotations()[kProvisioner].as_string() != kLocalPath) co_return outcome;
    const ObjectPtr storage_class = classes_.get("", api::storage_class_of(claim->root()));
    if (!storage_class) co_return Error{Code::not_found, "the PVC's StorageClass no longer exists"};
    const ObjectPtr node = nodes_.get("", claim->annotations()[kSelectedNode].as_string());
    Result<Value> created = Error{Code::invalid,
                                  "local-path volumes are created on the first pod's node; the "
                                  "StorageClass needs volumeBindingMode WaitForFirstConsumer"};
    if (node) created = local_volume(*claim, *storage_class, *node);
    if (!created) {
      event(*claim, "Warning", "ProvisioningFailed",
            "failed to provision volume with StorageClass \"" + storage_class->name() +
                "\": " + created.error().message);
      co_return outcome;
    }
    const auto written = co_await create(resources::kPersistentVolumes, std::move(*created));
    if (!written && written.error().code != Code::already_exists) co_return written.error();
    if (!written) co_return outcome;
    if (!(*storage_class)["parameters"].empty()) {
      event(*claim, "Warning", "SettingsIgnored",
            "the built-in local-path provisioner ignores the parameters of StorageClass \"" +
                storage_class->name() + "\"");
    }
    event(*claim, "Normal", "ProvisioningSucceeded",
          "Successfully provisioned volume " + (*written)->name());
    outcome.wrote(volumes_, **written);
    co_return outcome;
  }

  // A directory is as large as it is wanted to be.
  Task<Result<Outcome>> expand(ObjectPtr claim) {
    Outcome outcome;
    ObjectPtr volume = volumes_.get("", (*claim)["spec"]["volumeName"].as_string());
    const bool bound = (*claim)["status"]["phase"].as_string() == "Bound";
    if (!bound || !volume || !is_ours(*volume)) co_return outcome;
    const Value& desired = (*claim)["spec"]["resources"]["requests"]["storage"];
    if (desired != (*volume)["spec"]["capacity"]["storage"]) {
      Value next = volume->root();
      next.member("spec").member("capacity").set("storage", desired);
      Ref at = resources::kPersistentVolumes.at(volume->key());
      SKIFF_CO_TRY(volume, co_await update(std::move(at), std::move(next)));
      outcome.wrote(volumes_, *volume);
    }
    Value status = bound_status(*claim, *volume);
    report_missing_data(status, *volume, format_time(context_.env.clock->wall()));
    SKIFF_CO_CHECK(co_await store_status(claims_, claim, std::move(status), &outcome));
    co_return outcome;
  }

  Task<Result<Outcome>> reclaim(ObjectPtr volume) {
    Outcome outcome;
    const bool released = (*volume)["status"]["phase"].as_string() == "Released";
    const bool should_delete =
        (*volume)["spec"]["persistentVolumeReclaimPolicy"].as_string() == "Delete";
    if (!released || !should_delete || !is_ours(*volume)) co_return outcome;
    // The phase is stale if the volume was just assigned to another PVC.
    const Value& ref = (*volume)["spec"]["claimRef"];
    const ObjectPtr claim = claims_.get(ref["namespace"].as_string(), ref["name"].as_string());
    if (ref["uid"].as_string().empty() || (claim && prebound_to(volume->root(), *claim)))
      co_return outcome;
    const auto removed = co_await remove(resources::kPersistentVolumes, volume);
    if (removed) outcome.removed(volumes_, *volume);
    if (!removed && removed.error().code != Code::not_found) co_return removed.error();
    co_return outcome;
  }

  // The volume's node normally removes the finalizer. This handles deleted nodes.
  Task<Result<Outcome>> remove_finalizer(ObjectPtr volume) {
    Outcome outcome;
    const std::string& node = volume->labels()[kLocalNode].as_string();
    if (node.empty() || nodes_.get("", node)) co_return outcome;
    Value next = volume->root();
    auto& finalizers = next.member("metadata").member("finalizers").mutable_items();
    if (std::erase_if(finalizers,
                      [](const Value& f) { return f.as_string() == kLocalFinalizer; }) == 0) {
      co_return outcome;
    }
    Ref at = resources::kPersistentVolumes.at(volume->key());
    const auto written = co_await update(std::move(at), std::move(next));
    if (!written && written.error().code != Code::not_found) co_return written.error();
    co_return outcome;
  }

  Informer& claims_;
  Informer& volumes_;
  Informer& classes_;
  Informer& nodes_;
};

}  // namespace

std::unique_ptr<Controller> make_local_path(Context context, const Options&) {
  return std::make_unique<LocalPathProvisioner>(context);
}

}  // namespace skiff::controllers
