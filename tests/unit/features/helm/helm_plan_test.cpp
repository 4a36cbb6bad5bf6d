#include "helm_plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "helm.hpp"
#include "helm_kinds.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace skiff::helm::helm_plan_test {
namespace {

api::ObjectPtr chart(const std::string& spec, const std::string& metadata = "") {
  return api::Object::make(*api::parse_yaml(
      "apiVersion: helm.cattle.io/v1\nkind: HelmChart\nmetadata: {name: web, namespace: "
      "kube-system, uid: u" +
      metadata + "}\nspec:\n" + spec));
}

const HelmChartConfig kNoConfig = api::absent<HelmChartConfig>();
const HelmSettings kSettings{"example/helm:1", {{"HTTP_PROXY", "http://proxy"}}};

const Value& container(const HelmJobPlan& plan) {
  return plan.job.json()["spec"]["template"]["spec"]["containers"][std::size_t{0}];
}

std::string variable(const HelmJobPlan& plan, const std::string& name) {
  for (const Value& v : container(plan)["env"].items()) {
    if (v["name"].as_string() == name) return v["value"].as_string();
  }
  return "-";
}

const Value& dependency_of_kind(const HelmJobPlan& plan, const std::string& kind) {
  static const Value none;
  for (const Value& v : plan.dependencies) {
    if (v["kind"].as_string() == kind) return v;
  }
  return none;
}

TEST_CASE("a proxy's password is only in a Secret of kube-system") {
  const std::string url = "http://corp:canary@proxy:3128";
  const HelmSettings settings{"example/helm:1", {{"HTTPS_PROXY", url}}};
  const auto system = chart("  chart: web\n");
  Value elsewhere = system->root();
  elsewhere.member("metadata").set("namespace", "shop");
  const auto tenant = api::Object::make(elsewhere);

  const HelmJobPlan trusted = plan_install(*system, kNoConfig, {}, settings);
  CHECK(api::to_json(trusted.job.json()).find("canary") == std::string::npos);
  CHECK(dependency_of_kind(trusted, "Secret")["data"]["HTTPS_PROXY"].as_string() ==
        base64_encode(url));
  for (const HelmJobPlan& plan :
       {plan_install(*tenant, kNoConfig, {}, settings), plan_uninstall(*tenant, settings),
        plan_uninstall(*system, settings)}) {
    CHECK(variable(plan, "HTTPS_PROXY") == "http://proxy:3128");
    CHECK(dependency_of_kind(plan, "Secret")["data"].empty());
  }
}

TEST_CASE("a HelmChart produces the Job that its image expects") {
  const auto c = chart(
      "  chart: grafana\n  repo: https://charts.example\n  version: 1.2.3\n"
      "  targetNamespace: monitoring\n  createNamespace: true\n"
      "  set: {b: 3, a: \"x,y\", live: \"true\"}\n"
      "  valuesContent: |\n    image: {tag: master}\n");
  const HelmJobPlan plan = plan_install(*c, kNoConfig, {}, kSettings);
  CHECK(api::to_json(container(plan)["args"]) ==
        R"(["install","--namespace","monitoring","--create-namespace","--version","1.2.3",)"
        R"("--set-string","a=x\\,y","--set","b=3","--set","live=true"])");
  CHECK(container(plan)["image"].as_string() == "example/helm:1");
  CHECK(variable(plan, "CHART") == "web/grafana");
  CHECK(variable(plan, "TARGET_NAMESPACE") == "monitoring");
  CHECK(variable(plan, "FAILURE_POLICY") == "reinstall");
  CHECK(variable(plan, "HTTP_PROXY") == "http://proxy");
  const Value& values = dependency_of_kind(plan, "Secret")["data"];
  CHECK(*base64_decode(values["HelmChartValuesContent"].as_string()) == "image: {tag: master}\n");
  CHECK(dependency_of_kind(plan, "ClusterRoleBinding")["subjects"][std::size_t{0}]["name"]
            .as_string() == "helm-web");
  CHECK(plan.job.json()["metadata"]["name"].as_string() == "helm-install-web");
}

TEST_CASE("HelmChartConfig values and failure policy override the chart's") {
  const auto c = chart("  chart: x\n  failurePolicy: retry\n  valuesContent: 'a: 1'\n");
  const Value config = *api::parse_yaml(
      "spec: {valuesContent: 'a: 2', values: {b: 1}, failurePolicy: abort, valuesSecrets: [{name: "
      "s, keys: [k1, k2]}]}");
  const HelmJobPlan plan = plan_install(*c, HelmChartConfig(config), {}, kSettings);
  CHECK(variable(plan, "FAILURE_POLICY") == "abort");
  std::vector<std::string> paths;
  for (const Value& volume : plan.job.json()["spec"]["template"]["spec"]["volumes"].items()) {
    for (const Value& source : volume["projected"]["sources"].items()) {
      for (const Value& item : source["secret"]["items"].items()) {
        paths.push_back(item["path"].as_string());
      }
    }
  }
  CHECK(paths.size() == 5);
  CHECK(std::is_sorted(paths.begin(), paths.end()));
  CHECK(paths.front() == "values-0-000-HelmChart-ValuesContent.yaml");
}

TEST_CASE("a chart that takes objects over applies them on the client") {
  const auto server_side = [](const std::string& spec) {
    return variable(plan_install(*chart(spec), kNoConfig, {}, kSettings), "SERVER_SIDE");
  };
  CHECK(server_side("  chart: x\n") == "auto");
  CHECK(server_side("  chart: x\n  takeOwnership: true\n") == "false");
}

TEST_CASE("only release-relevant fields change a HelmChart's hash") {
  const auto hash = [](const std::string& spec, const std::string& metadata = "") {
    return plan_install(*chart(spec, metadata), kNoConfig, {}, kSettings).hash;
  };
  const std::string one = hash("  chart: x\n");
  CHECK(one == hash("  chart: x\n", ", labels: {a: b}, resourceVersion: \"7\""));
  for (const char* other :
       {"  chart: y\n", "  chart: x\n  version: \"2\"\n", "  chart: x\n  set: {a: 1}\n",
        "  chart: x\n  valuesContent: 'a: 1'\n", "  chart: x\n  backOffLimit: 3\n",
        "  chart: x\n  chartContent: QUJD\n"}) {
    CAPTURE(other);
    CHECK(one != hash(other));
  }
  const api::Ptr<api::corev1::Secret> secret(
      api::Object::make(*api::parse_yaml("data: {a: QQ==}")));
  CHECK(one != plan_install(*chart("  chart: x\n"), kNoConfig, {secret}, kSettings).hash);
}

TEST_CASE("uninstall Jobs have no owner, so that foreground deletion cannot deadlock") {
  const auto c = chart("  chart: x\n", ", deletionTimestamp: \"2026-01-01T00:00:00Z\"");
  const HelmJobPlan plan = plan_uninstall(*c, kSettings);
  CHECK(api::to_json(container(plan)["args"]) == R"(["delete"])");
  CHECK_FALSE(plan.job.json()["metadata"].has("ownerReferences"));
  CHECK_FALSE(dependency_of_kind(plan, "ServiceAccount")["metadata"].has("ownerReferences"));
}

TEST_CASE("HelmCharts managed by another controller are skipped") {
  CHECK(unmanaged_reason(view_of(*chart("  chart: x\n"))).empty());
  CHECK(unmanaged_reason(view_of(*chart("  chart: x\n",
                                        ", annotations: {helmcharts.cattle.io/managed-by: "
                                        "helm-controller}")))
            .empty());
  CHECK_FALSE(unmanaged_reason(view_of(*chart("  repo: x\n"))).empty());
  CHECK_FALSE(unmanaged_reason(view_of(*chart("  chart: x\n",
                                              ", annotations: {helmcharts.helm.cattle.io/"
                                              "unmanaged: \"\"}")))
                  .empty());
  CHECK_FALSE(unmanaged_reason(view_of(*chart("  chart: x\n",
                                              ", annotations: {helmcharts.cattle.io/managed-by: "
                                              "other}")))
                  .empty());
}

TEST_CASE("a failed Job shows in the chart's status") {
  const auto c = chart("  chart: x\n");
  CHECK(api::find_condition(helm_status(view_of(*c), api::absent<api::batchv1::Job>()).json(),
                            "Failed")["status"]
            .as_string() == "False");
  const Value job = *api::parse_yaml(
      "status: {conditions: [{type: Failed, status: \"True\", message: too often}]}");
  const Value status = helm_status(view_of(*c), api::batchv1::Job(job)).release();
  CHECK(api::find_condition(status, "Failed")["status"].as_string() == "True");
  CHECK(api::find_condition(status, "Failed")["message"].as_string().ends_with("too often"));
}

TEST_CASE("the Helm CRDs are valid") {
  const auto all = helm_definitions();
  REQUIRE(all.size() == 2);
  CHECK(all[0]["spec"]["names"]["kind"].as_string() == "HelmChart");
  CHECK(all[1]["spec"]["names"]["kind"].as_string() == "HelmChartConfig");
}

// Fails every GET of a Secret.
struct UnreadableSecrets final : client::Client {
  using Ref = client::Ref;
  using Reply = Task<Result<api::ObjectPtr>>;
  explicit UnreadableSecrets(Env env) : fake(env) {}

  Reply fail() {
    ++failures;
    co_return unavailable("no leader");
  }
  Reply get(Ref r) override {
    if (r.resource == "secrets") return fail();
    return fake.get(r);
  }
  Task<Result<client::List>> list(Ref r, client::ListOptions o) override { return fake.list(r, o); }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(Ref r, client::ListOptions o) override {
    return fake.watch(r, o);
  }
  Reply create(Ref r, Value v, client::WriteOptions o) override { return fake.create(r, v, o); }
  Reply update(Ref r, Value v, client::WriteOptions o) override { return fake.update(r, v, o); }
  Reply patch(Ref r, api::PatchType t, Value v, client::WriteOptions o) override {
    return fake.patch(r, t, v, o);
  }
  Reply remove(Ref r, client::DeleteOptions o) override {
    ++removals;
    return fake.remove(r, o);
  }
  Task<std::vector<Result<api::ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    return fake.batch(std::move(writes));
  }

  test::FakeClient fake;
  int failures = 0;
  int removals = 0;
};

TEST_CASE("a failure to read a values Secret does not replace the Job") {
  test::Loop loop;
  UnreadableSecrets server(loop.env);
  const client::Ref charts{"helm.cattle.io", "v1", "helmcharts", "kube-system", "", ""};
  const auto web = chart("  chart: web\n  valuesSecrets: [{name: extra, keys: [a]}]\n");
  REQUIRE(server.fake.create_now(charts, web->root()).has_value());
  HelmSecrets secrets;
  secrets.emplace_back(
      api::Object::make(*api::parse_yaml("metadata: {name: extra}\ndata: {a: e30=}")));
  const HelmJobPlan plan = plan_install(*web, kNoConfig, secrets, kSettings);
  const client::Ref jobs = client::resources::kJobs.in("kube-system");
  REQUIRE(server.fake.create_now(jobs, plan.job.json()).has_value());

  client::InformerFactory informers(loop.env, server);
  client::EventRecorder events(loop.env, server, "helm");
  const auto controller = make_helm_controller({loop.env, &server, &informers, &events}, kSettings);
  test::Tasks tasks(loop);
  controller->start(tasks.group);
  informers.start(tasks.group);
  loop.run(10s);
  CHECK(server.failures > 0);
  CHECK(server.removals == 0);
}

TEST_CASE("a complete Job stays until the chart or its values change") {
  const std::string spec = "  chart: x\n  values: {a: 1, b: [{c: 2}]}\n";
  const auto plan = [](const std::string& text, const HelmSettings& settings) {
    return plan_install(*chart(text), kNoConfig, {}, settings);
  };
  const auto running = plan(spec, kSettings).job;
  auto complete = running;
  complete.edit().status().conditions().add().set_type("Complete").set_status("True");
  CHECK(is_current(*running, plan(spec, kSettings)));
  for (const HelmJobPlan& same :
       {plan(spec, {"example/helm:2", {}}), plan(spec + "  timeout: 300s\n", kSettings),
        plan("  chart: x\n  values: {b: [{c: 2}], a: 1}\n  failurePolicy: abort\n", kSettings)}) {
    CHECK(is_current(*complete, same));
    CHECK_FALSE(is_current(*running, same));
  }
  for (const std::string& other :
       {spec + "  version: '2'\n", spec + "  repo: r\n", spec + "  chartContent: QQ==\n",
        spec + "  valuesContent: 'a: 1'\n", spec + "  valuesSecrets: [{name: s, keys: [k]}]\n",
        std::string("  chart: x\n  values: {a: 1, b: [{c: 2, d: null}]}\n")}) {
    CAPTURE(other);
    CHECK_FALSE(is_current(*complete, plan(other, kSettings)));
  }
}

}  // namespace
}  // namespace skiff::helm::helm_plan_test
