// Embeds a three-node cluster with a custom scheduler plugin and a custom controller.
#include <cstdio>
#include <skiff/client/reconcile.hpp>
#include <skiff/simulated/cluster.hpp>
using namespace skiff;
using client::resources::kConfigMaps;
using client::resources::kPods;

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
class Diary final : public client::Reconciler {
 public:
  Diary(client::Client& api, client::InformerFactory& informers)
      : api_(api), pods_(informers.get(kPods)) {}
  std::string_view name() const override { return "diary"; }
  void watch(client::WorkQueue& queue) override {
    pods_.add_handler([&queue](const api::ObjectPtr&, const api::ObjectPtr& pod) {
      if (pod && !(*pod)["spec"]["nodeName"].as_string().empty()) queue.add(pod->key());
    });
  }
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    const api::ObjectPtr pod = pods_.get(key);
    if (!pod) co_return client::Outcome{};
    api::Value entry = api::Value::object();
    entry.member("metadata").set("name", key.name);
    entry.member("data").set("node", (*pod)["spec"]["nodeName"]);
    const auto created = co_await api_.create(kConfigMaps.in(key.ns), std::move(entry));
    if (!created && created.error().code != Code::already_exists) co_return created.error();
    co_return client::Outcome{};
  }

 private:
  client::Client& api_;
  client::Informer& pods_;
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
  Diary diary(cluster.client(), informers);
  client::run_reconciler(cluster.env(), cluster.tasks(), diary, informers);
  informers.start(cluster.tasks());

  const auto applied = cluster.apply(kWeb);
  if (!applied) {
    std::printf("%s\n", applied.error().message.c_str());
    return 1;
  }
  std::size_t noted = 0;
  cluster.run_until(
      [&] {
        noted = 0;
        const auto entries = cluster.run(cluster.client().list(kConfigMaps.in("default"), {}));
        for (const api::ObjectPtr& e : entries->items) noted += (*e)["data"].has("node") ? 1 : 0;
        return noted == 6;
      },
      1min);
  const auto entries = cluster.run(cluster.client().list(kConfigMaps.in("default"), {}));
  for (const api::ObjectPtr& e : entries->items) {
    if (!(*e)["data"].has("node")) continue;
    std::printf("%s runs on %s\n", e->name().c_str(), (*e)["data"]["node"].as_string().c_str());
  }
  return noted == 6 ? 0 : 1;
}
