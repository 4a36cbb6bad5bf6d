// The local-path provisioner: creates, expands and deletes PersistentVolumes backed by directories
// on nodes. It uses the standard provisioner protocol, so it also works with
// kube-controller-manager's binder.
#include "skiff/api/wellknown/local_path.hpp"
#include "controller.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/api/wellknown/lost_claims.hpp"
#include "skiff/api/wellknown/lost_state.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kWaitingByNode = "local-path: unbound claims by selected node";

bool is_local_path(Pv volume) { return volume.annotations()[kProvisionedBy] == kLocalPath; }

bool runs_local_path_provisioner(api::appsv1::Deployment deployment) {
  constexpr std::string_view kProgram = "local-path-provisioner";
  const corev1::Container container = deployment.spec().template_().spec().containers()[0];
  return deployment.spec().replicas() != 0 &&
         (container.name() == kProgram || container.image().find(kProgram) != std::string::npos);
}

// The name can be in the command, the arguments or the environment, so this encodes the container.
bool has_default_provisioner_name(api::appsv1::Deployment deployment) {
  const std::string text =
      api::to_json(deployment.spec().template_().spec().containers()[0].json());
  const auto mentions = [&](const char* word) { return text.find(word) != std::string::npos; };
  return mentions(wellknown::local_path::kRancherProvisioner) ||
         !(mentions("--provisioner-name") || mentions("PROVISIONER_NAME"));
}

bool allows_creating_volumes(api::rbacv1::ClusterRole role) {
  const auto has = [](auto list, const char* name) {
    return list.contains(name) || list.contains("*");
  };
  return std::ranges::any_of(role.rules(), [&](api::rbacv1::PolicyRule rule) {
    return has(rule.verbs(), "create") && has(rule.api_groups(), "") &&
           has(rule.resources(), "persistentvolumes");
  });
}

// Gives the status of the volume's claim the condition DataMissing, or removes it.
void report_missing_data(Editor<corev1::PersistentVolumeClaimStatus> status, Pv volume,
                         WallTime now) {
  using namespace wellknown::local_path;
  if (volume.annotations()[kDirectory] == kMissing) {
    const std::string message = "the directory " + wellknown::volume_path(volume.spec()) +
                                " is missing on node " + volume.labels()[kLocalNode];
    set_condition(status, {kDataMissing, "True", "DirectoryNotFound", message}, now);
  } else {
    api::remove_condition(status, kDataMissing);
  }
}

// How long new volumes wait for a ready node to name its lost claims. Release 0.2.0 never does.
constexpr Duration kLostClaimsTimeout = 1min;

bool has_yet_to_name_lost_claims(corev1::Node node) {
  const auto annotations = node.annotations();
  return annotations[wellknown::kRestoreChecked] != annotations[wellknown::kStateRestored] &&
         annotations.contains(kLocalDirectory);
}

bool has_lost_data_of(corev1::Node node, Pvc claim) {
  return std::ranges::count(split(node.annotations()[wellknown::kLostClaims], ','),
                            claim.key().to_string()) > 0;
}

// Keys with a namespace are claims, the others volumes.
class LocalPathProvisioner final : public LoopController {
 public:
  LocalPathProvisioner(Context context, const Options& options)
      : LoopController(context, "local-path"),
        serves_rancher_(options.rancher_local_path),
        shared_label_(options.shared_storage_label) {
    const auto unbound_claims = [this](auto) {
      return all_where(claims_, [](Pvc claim) { return claim.spec().volume_name().empty(); });
    };
    watches(deployments_, unbound_claims, [this](auto previous, auto current) {
      return is_rancher_provisioner(previous) || is_rancher_provisioner(current);
    });
    watches(roles_, unbound_claims, when::differs(allows_creating_volumes));
    watches(bindings_, unbound_claims);
    watches<api::storagev1::StorageClass>([this](api::storagev1::StorageClass changed) {
      return all_where(claims_, [&](Pvc claim) {
        return claim.spec().volume_name().empty() && api::storage_class_of(claim) == changed.name();
      });
    });
    watches<Pv>([this](Pv volume) { return claims_.get(claim_key(volume)); },
                when::matches(is_local_path));
    const auto volumes_on = [this](corev1::Node node) {
      return all_where(volumes_, [&](Pv pv) { return pv.labels()[kLocalNode] == node.name(); });
    };
    watches<corev1::Node>(volumes_on, when::deleted);
    watches<corev1::Node>(unbound_claims, [](corev1::Node previous, corev1::Node current) {
      return has_yet_to_name_lost_claims(previous) &&
             (!has_yet_to_name_lost_claims(current) ||
              api::is_ready(previous) != api::is_ready(current));
    });
    claims_.add_index(kWaitingByNode, [](Pvc claim) -> std::vector<std::string> {
      if (!claim.spec().volume_name().empty()) return {};
      return {claim.annotations()[kSelectedNode]};
    });
    watches<corev1::Node>(
        [this](auto node) { return claims_.by_index(kWaitingByNode, node.name()); },
        when::changed([](auto node) {
          return std::pair(node.annotations()[kLocalDirectory],
                           node.annotations()[wellknown::local_path::kNodePaths]);
        }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    if (const Ptr<Pvc> claim = claims_.get(key); claim && !claim->deleting()) {
      if (claim->spec().volume_name().empty()) co_return co_await provision(claim);
      co_return co_await sync_bound_claim(claim);
    }
    const Ptr<Pv> volume = volumes_.get(key);
    if (!volume) co_return Outcome();
    if (volume->deleting()) co_return co_await remove_finalizer(volume);
    co_return co_await reclaim(volume);
  }

 private:
  // Any tenant can name a Deployment after the provisioner, but cannot grant it this.
  bool may_create_volumes(api::appsv1::Deployment deployment) const {
    std::string account = deployment.spec().template_().spec().service_account_name();
    if (account.empty()) account = "default";
    for (const auto& binding : bindings_.all()) {
      for (const api::rbacv1::Subject subject : binding->subjects()) {
        if (subject.name() != account || subject.namespace_() != deployment.ns()) continue;
        const auto role = roles_.get("", binding->role_ref().name());
        if (role && allows_creating_volumes(*role)) return true;
      }
    }
    return false;
  }

  bool is_rancher_provisioner(api::appsv1::Deployment deployment) const {
    return runs_local_path_provisioner(deployment) && may_create_volumes(deployment) &&
           has_default_provisioner_name(deployment);
  }

  // Both provisioners name a volume after its claim's UID, so no claim gets two.
  bool serves(Pvc claim) const {
    const auto& name = claim.annotations()[kProvisioner];
    if (name != wellknown::local_path::kRancherProvisioner || !serves_rancher_)
      return name == kLocalPath;
    for (const auto& deployment : deployments_.all()) {
      if (!is_rancher_provisioner(*deployment)) continue;
      event(claim, "Normal", "ExternalProvisioning",
            fmt::format("Deployment {} serves {}; the built-in provisioner is {}",
                        deployment->key().to_string(), name, kLocalPath));
      return false;
    }
    return true;
  }

  Ptr<corev1::Node> find_lost_data(Pvc claim) const {
    for (const auto& node : nodes_.all()) {
      if (has_lost_data_of(*node, claim)) return node;
    }
    return nullptr;
  }

  // Whether another node may still turn out to have the claim's data. The selected node looks for
  // lost data itself, before it creates a directory.
  bool waits_for_lost_claims(Pvc claim, corev1::Node selected, Outcome& outcome) {
    bool waits = false;
    for (const auto& node : nodes_.all()) {
      if (node->name() == selected.name() || !has_yet_to_name_lost_claims(*node)) continue;
      if (!api::is_ready(*node)) {
        event(claim, "Warning", "WaitingForNode",
              fmt::format("Node {} has been down since a restore, and may have the data of a lost "
                          "claim of this name; start it, or delete the Node",
                          node->name()));
        return true;
      }
      const std::string restore = selected.annotations()[wellknown::kStateRestored];
      const WallTime since = waiting_since_.try_emplace(restore, now()).first->second;
      waits = now() < since + kLostClaimsTimeout;
    }
    if (waits) outcome.requeue_after = 5s;
    return waits;
  }

  // The scheduler then places the claim's pods on that node, as it did with the lost volume.
  Task<Result<Outcome>> select_node(Ptr<Pvc> claim, Ptr<corev1::Node> holder) {
    Outcome outcome;
    Document next(*claim);
    next.edit().metadata().annotations().set(kSelectedNode, holder->name());
    SKIFF_CO_CHECK(co_await claims_.update(std::move(next), &outcome));
    event(*claim, "Normal", "LostDataFound",
          fmt::format("Node {} has the data of a claim of this name that the restored state lacks",
                      holder->name()));
    co_return outcome;
  }

  Task<Result<Outcome>> provision(Ptr<Pvc> claim) {
    Outcome outcome;
    if (!serves(*claim)) co_return outcome;
    const auto storage_class = classes_.get("", api::storage_class_of(*claim));
    if (!storage_class) co_return Error{Code::not_found, "the PVC's StorageClass no longer exists"};
    const auto node = nodes_.get("", claim->annotations()[kSelectedNode]);
    if (!node && claim->annotations().contains(kSelectedNode)) {
      Document next(*claim);  // this makes the scheduler choose another node
      next.edit().metadata().annotations().erase(kSelectedNode);
      SKIFF_CO_CHECK(co_await claims_.update(std::move(next), &outcome));
      co_return outcome;
    }
    outcome.pending = true;
    if (node && node->annotations().contains(wellknown::kStateRestored) &&
        !has_lost_data_of(*node, *claim)) {
      if (const Ptr<corev1::Node> holder = find_lost_data(*claim))
        co_return co_await select_node(claim, holder);
      if (waits_for_lost_claims(*claim, *node, outcome)) co_return outcome;
    }
    Result<Document<Pv>> volume =
        Error{Code::invalid,
              "local-path volumes are created on the first pod's node; the "
              "StorageClass needs volumeBindingMode WaitForFirstConsumer"};
    if (node) volume = local_volume(*claim, *storage_class, *node, shared_label_);
    if (!volume) {
      event(*claim, "Warning", "ProvisioningFailed",
            "failed to provision volume with StorageClass \"" + storage_class->name() +
                "\": " + volume.error().message);
      co_return outcome;
    }
    const auto written = co_await volumes_.create(std::move(*volume), &outcome);
    if (!written && written.error().code != Code::already_exists) co_return written.error();
    if (!written) co_return outcome;
    if (const auto given = storage_class->parameters();
        given.size() > (given.contains(kNodePath) ? 1U : 0U)) {
      event(*claim, "Warning", "SettingsIgnored",
            "the built-in local-path provisioner ignores the parameters of StorageClass \"" +
                storage_class->name() + "\" other than nodePath");
    }
    event(*claim, "Normal", "ProvisioningSucceeded",
          "Successfully provisioned volume " + (*written)->name());
    co_return outcome;
  }

  // Expands the volume and reports missing data. A directory has no size limit, so expansion only
  // updates the capacities.
  Task<Result<Outcome>> sync_bound_claim(Ptr<Pvc> claim) {
    Outcome outcome;
    Ptr<Pv> volume = volumes_.get("", claim->spec().volume_name());
    if (claim->status().phase() != "Bound" || !is_local_path(*volume)) co_return outcome;
    const Value& desired = claim->spec().resources().requests()["storage"];
    if (desired != volume->spec().capacity()["storage"]) {
      Document next(*volume);
      next.edit().spec().capacity().set("storage", desired);
      SKIFF_CO_TRY(volume, co_await volumes_.update(std::move(next), &outcome));
    }
    Document status = bound_status(*claim, *volume);
    status.edit().set_capacity(volume->spec().capacity());
    report_missing_data(status.edit(), *volume, now());
    SKIFF_CO_CHECK(co_await claims_.store_status(claim, std::move(status), &outcome));
    co_return outcome;
  }

  Task<Result<Outcome>> reclaim(Ptr<Pv> volume) {
    Outcome outcome;
    const bool released = volume->status().phase() == "Released";
    const bool should_delete = volume->spec().persistent_volume_reclaim_policy() ==
                               corev1::PersistentVolumeReclaimPolicy::kDelete;
    if (!released || !should_delete || !is_local_path(*volume)) co_return outcome;
    // The phase is stale if the volume was just assigned to another PVC.
    const Ptr<Pvc> claim = claims_.get(claim_key(*volume));
    if (volume->spec().claim_ref().uid().empty() ||
        (claim && prebound_to(*volume, *claim) && !has_other_volume(*claim, *volume))) {
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await volumes_.remove(volume, &outcome));
    co_return outcome;
  }

  // The volume's node normally removes the finalizer. This handles deleted nodes.
  Task<Result<Outcome>> remove_finalizer(Ptr<Pv> volume) {
    Outcome outcome;
    const auto& node = volume->labels()[kLocalNode];
    outcome.pending = volume->has_finalizer(kLocalFinalizer);
    if (node.empty() || nodes_.get("", node)) co_return outcome;
    SKIFF_CO_CHECK(co_await volumes_.remove_finalizer(volume, kLocalFinalizer, &outcome));
    co_return outcome;
  }

  bool serves_rancher_;
  std::optional<std::string> shared_label_;
  std::map<std::string, WallTime> waiting_since_;  // for lost claims, by restore
  CachedResource<api::appsv1::Deployment> deployments_ = resource<api::appsv1::Deployment>();
  CachedResource<api::rbacv1::ClusterRole> roles_ = resource<api::rbacv1::ClusterRole>();
  CachedResource<api::rbacv1::ClusterRoleBinding> bindings_ =
      resource<api::rbacv1::ClusterRoleBinding>();
  CachedResource<Pvc> claims_ = reconciles<Pvc>();
  CachedResource<Pv> volumes_ = reconciles<Pv>();
  CachedResource<api::storagev1::StorageClass> classes_ = resource<api::storagev1::StorageClass>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
};

}  // namespace

std::unique_ptr<Controller> make_local_path(Context context, const Options& options) {
  return std::make_unique<LocalPathProvisioner>(context, options);
}

}  // namespace skiff::controllers
