// Embeds a three-node cluster with a custom scheduler plugin and a custom controller.
#include <cstdio>
#include <skiff/api/controller/controller.hpp>
#include <skiff/api/editors/core.hpp>
#include <skiff/features/simulated/cluster.hpp>
using namespace skiff;
namespace corev1 = api::corev1;

// Schedules pods only on even-numbered nodes.
class Even final : public scheduler::FilterPlugin {
 public:
  std::string_view name() const override { return "Even"; }
  scheduler::Status filter(const scheduler::CycleState&, const scheduler::PodInfo&,
                           const scheduler::NodeInfo& node) const override {
    const bool even = (node.name.back() - '0') % 2 == 0;
    return even ? scheduler::Status::success()
                : scheduler::Status::unschedulable_and_unresolvable("node(s) were odd");
  }
};

// Records each pod's node in a ConfigMap named after the pod.
class NodeRecorder final : public controllers::LoopController {
 public:
  explicit NodeRecorder(controllers::Context context) : LoopController(context, "node-recorder") {}
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    const api::Ptr<corev1::Pod> pod = pods_.get(key);
    if (!pod || pod->spec().node_name().empty()) co_return client::Outcome{};
    api::Document<corev1::ConfigMap> record;
    record.edit().metadata().set_namespace(key.ns).set_name(key.name);
    record.edit().data().set("node", pod->spec().node_name());
    const auto created = co_await config_maps_.create(std::move(record));
    if (!created && created.error().code != Code::already_exists) co_return created.error();
    co_return client::Outcome{};
  }

 private:
  client::Resource<corev1::ConfigMap> config_maps_{*context_.client};
  client::CachedResource<corev1::Pod> pods_ = reconciles<corev1::Pod>();
};

constexpr const char* kProfile = R"(
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles: [{plugins: {multiPoint: {enabled: [{name: Even}]}}}]
)";

constexpr const char* kWeb = R"(
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 6
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
)";

int main() {
  simulated::ClusterOptions options;
  options.nodes = 3;
  options.scheduler.configuration =
      scheduler::Configuration::parse(api::parse_yaml(kProfile).value()).value();
  options.scheduler.plugins["Even"] = [](const api::Value&) -> Result<scheduler::PluginPtr> {
    return scheduler::PluginPtr(std::make_unique<Even>());
  };
  simulated::Cluster cluster(std::move(options));

  client::InformerFactory informers(cluster.env(), cluster.client());
  NodeRecorder recorder({cluster.env(), &cluster.client(), &informers});
  recorder.start(cluster.tasks());
  informers.start(cluster.tasks());

  const auto applied = cluster.apply(kWeb);
  if (!applied) {
    std::printf("%s\n", applied.error().message.c_str());
    return 1;
  }
  const client::Resource<corev1::ConfigMap> config_maps(cluster.client());
  std::vector<api::Ptr<corev1::ConfigMap>> records;
  cluster.run_until(
      [&] {
        records = cluster.run(config_maps.list("default"))->items;
        std::erase_if(records, [](const auto& record) { return !record->data().contains("node"); });
        return records.size() == 6;
      },
      1min);
  for (const auto& record : records) {
    fmt::print("{} runs on {}\n", record->name(), record->data()["node"]);
  }
  return records.size() == 6 ? 0 : 1;
}
