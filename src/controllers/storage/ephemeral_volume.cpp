#include "storage/ephemeral_volume.hpp"

namespace skiff::controllers {
namespace {

class EphemeralVolumeController final : public LoopController {
 public:
  explicit EphemeralVolumeController(Context context)
      : LoopController(context),
        pods_(informer(resources::kPods)),
        claims_(informer(resources::kPersistentVolumeClaims)) {}

  std::string_view name() const override { return "ephemeral-volume"; }

  void watch(WorkQueue& queue) override {
    pods_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!previous && has_any(*current)) queue.add(current->key());
    });
    // Recreate a deleted PVC while its pod still needs it.
    claims_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (current) return;
      const Value* owner = api::controller_of(previous->root());
      if (owner == nullptr || (*owner)["kind"].as_string() != "Pod") return;
      queue.add({previous->ns(), (*owner)["name"].as_string()});
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr pod = pods_.get(key);
    if (!pod || pod->deleting() || api::is_pod_terminal(pod->root())) co_return outcome;
    std::vector<Value> desired = ephemeral_claims(*pod);
    for (Value& claim : desired) {
      const std::string name = claim["metadata"]["name"].as_string();
      if (const ObjectPtr present = claims_.get(key.ns, name)) {
        if (controlled_by(present->root(), pod->uid())) continue;
        const std::string reason = "PVC " + present->key().to_string() +
                                   " was not created for pod " + key.to_string() +
                                   " (pod is not owner)";
        event(*pod, "Warning", "FailedBinding", "ephemeral volume: " + reason);
        outcome.retry = Error{Code::conflict, reason};
        continue;
      }
      Ref at = resources::kPersistentVolumeClaims.in(key.ns);
      const auto created = co_await create(std::move(at), std::move(claim));
      if (created) {
        outcome.wrote(claims_, **created);
      } else if (!namespace_terminating(created.error())) {
        event(*pod, "Warning", "FailedBinding",
              "ephemeral volume: create PVC " + name + ": " + created.error().message);
        outcome.retry = created.error();
      }
    }
    co_return outcome;
  }

 private:
  static bool has_any(const api::Object& pod) {
    return std::ranges::any_of(pod["spec"]["volumes"].items(),
                               [](const Value& v) { return v["ephemeral"].is_object(); });
  }

  Informer& pods_;
  Informer& claims_;
};

}  // namespace

std::vector<std::string> claims_of(const api::Object& pod) {
  std::vector<std::string> out;
  for (const Value& volume : pod["spec"]["volumes"].items()) {
    const Value& claim = volume["persistentVolumeClaim"];
    if (claim.is_object()) out.push_back(pod.ns() + "/" + claim["claimName"].as_string());
    if (volume["ephemeral"].is_object()) {
      out.push_back(pod.ns() + "/" + pod.name() + "-" + volume["name"].as_string());
    }
  }
  return out;
}

std::vector<Value> ephemeral_claims(const api::Object& pod) {
  std::vector<Value> out;
  for (const Value& volume : pod["spec"]["volumes"].items()) {
    const Value& pattern = volume["ephemeral"]["volumeClaimTemplate"];
    if (!pattern.is_object()) continue;
    Value claim = Value::object({{"apiVersion", "v1"}, {"kind", "PersistentVolumeClaim"}});
    Value& metadata = claim.member("metadata");
    for (const char* field : {"labels", "annotations"}) {
      if (!pattern["metadata"][field].empty()) metadata.set(field, pattern["metadata"][field]);
    }
    metadata.set("name", pod.name() + "-" + volume["name"].as_string());
    metadata.set("namespace", pod.ns());
    metadata.set("ownerReferences", Value::array({controller_reference(pod)}));
    claim.set("spec", pattern["spec"]);
    out.push_back(std::move(claim));
  }
  return out;
}

std::unique_ptr<Controller> make_ephemeral_volume(Context context, const Options&) {
  return std::make_unique<EphemeralVolumeController>(context);
}

}  // namespace skiff::controllers
