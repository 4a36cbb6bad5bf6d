// Tests admission plugins that are off by default, and disabling the default ones.
#include <catch2/catch_test_macros.hpp>

#include "skiff/controlplane/registry/admission_settings.hpp"
#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test::plugins_test {
namespace {

using client::resources::kCustomResourceDefinitions;
using client::resources::kEvents;
using client::resources::kNamespaces;
using client::resources::kNodes;
using client::resources::kPersistentVolumeClaims;
using client::resources::kPods;
using client::resources::kResourceQuotas;
using client::resources::kServiceAccounts;
using client::resources::kServices;

using Names = std::vector<std::string>;

registry::Options options_with(const Names& enabled, const Names& disabled = {},
                               std::string_view config = "null") {
  registry::Options options;
  const auto settings = registry::admission_settings(enabled, disabled, parse(config));
  if (!settings) FAIL(settings.error().message);
  options.admission = std::make_shared<const registry::AdmissionSettings>(*settings);
  return options;
}

std::string rejection(const Names& enabled, const Names& disabled,
                      std::string_view config = "null") {
  const auto settings = registry::admission_settings(enabled, disabled, parse(config));
  return settings ? "" : settings.error().message;
}

std::string error_of(const Result<ObjectPtr>& result) {
  return result ? "" : result.error().message;
}

std::string pod(std::string_view spec = "", std::string_view name = "p") {
  return R"({"metadata":{"name":")" + std::string(name) + R"("},"spec":{)" + std::string(spec) +
         (spec.empty() ? "" : ",") + R"("containers":[{"name":"c","image":"i:1"}]}})";
}

void create_default_account(Fixture& f, const std::string& ns = "default") {
  REQUIRE(error_of(f.create(kServiceAccounts.in(ns), R"({"metadata":{"name":"default"}})")) == "");
}

void annotate_default(Fixture& f, const char* name, const std::string& value) {
  const Value annotations = Value::object({{name, value}});
  const Value change = Value::object({{"metadata", Value::object({{"annotations", annotations}})}});
  const client::WriteOptions options;
  const auto done =
      f.run(f.client->patch(kNamespaces.at("", "default"), api::PatchType::merge, change, options));
  REQUIRE(error_of(done) == "");
}

std::string limiting(std::string_view entry) {
  return R"({"kind":"AdmissionConfiguration","plugins":[{"name":"ResourceQuota","configuration":{
      "kind":"ResourceQuotaConfiguration","limitedResources":[)" +
         std::string(entry) + "]}}]}";
}

void create_quota(Fixture& f, const std::string& name, const std::string& spec) {
  const std::string quota = R"({"metadata":{"name":")" + name + R"("},"spec":)" + spec + "}";
  REQUIRE(error_of(f.create(kResourceQuotas.in("default"), quota)) == "");
}

const client::Ref kDefaultPods = kPods.in("default");

}  // namespace

TEST_CASE("names of plugins are checked") {
  CHECK(rejection({"AlwaysPullImages"}, {"ServiceAccount"}) == "");
  CHECK(rejection({}, {"PodGroupProtection"}) == "");
  CHECK(rejection({"Nonsense"}, {})
            .starts_with("--enable-admission-plugins: unknown admission plugin"));
  CHECK(rejection({"LimitRanger"}, {"LimitRanger"}) != "");
  CHECK(rejection({"EventRateLimit"}, {}) != "");
  CHECK(rejection({}, {}, R"({"kind":"Pod"})") != "");
  CHECK(rejection({}, {}, R"({"kind":"AdmissionConfiguration","plugins":[{"name":"PodSecurity",
      "configuration":{"defaults":{"enforce":"loose"}}}]})") != "");
}

TEST_CASE("pods need no ServiceAccount if its admission plugin is disabled") {
  Fixture f(options_with({}, {"ServiceAccount"}));
  CHECK(error_of(f.create(kDefaultPods, pod())) == "");
}

TEST_CASE("limited resources and webhook credentials are checked at the start") {
  CHECK(rejection({}, {},
                  limiting(R"({"resource":"pods","matchScopes":[{"scopeName":"BestEffort"}]})")) ==
        "");
  for (const char* entry :
       {R"({"matchContains":["cpu"]})", R"({"resource":"pods","matchContain":["cpu"]})",
        R"({"resource":"pods","matchScopes":[{"scopeName":"Priority"}]})",
        R"({"resource":"pods","matchScopes":[{"scopeName":"PriorityClass","operator":"In"}]})"}) {
    CHECK(rejection({}, {}, limiting(entry)).find("limitedResources[0]") != std::string::npos);
  }
  CHECK(rejection({}, {}, R"({"kind":"AdmissionConfiguration","plugins":[
      {"name":"MutatingAdmissionWebhook","configuration":{"kubeConfigFile":"a"}}]})")
            .ends_with("must be an absolute path"));
}

TEST_CASE("limited resources need a quota that names them") {
  Fixture f(
      options_with({}, {}, limiting(R"({"resource":"services","matchContains":["nodeport"]})")));
  const client::Ref services = kServices.in("default");
  REQUIRE(error_of(f.create(services,
                            R"({"metadata":{"name":"a"},"spec":{"ports":[{"port":1}]}})")) == "");
  const client::WriteOptions options;
  const auto change = [&](std::string_view patch) {
    return error_of(f.run(f.client->patch(kServices.at("default", "a"), api::PatchType::merge,
                                          parse(patch), options)));
  };
  constexpr std::string_view kNodePort = R"({"spec":{"type":"NodePort"}})";
  CHECK(change(kNodePort).ends_with("insufficient quota to consume: services.nodeports"));
  create_quota(f, "other", R"({"hard":{"services":"9"}})");
  CHECK(change(kNodePort).ends_with("insufficient quota to consume: services.nodeports"));
  create_quota(f, "ports", R"({"hard":{"services.nodeports":"9"}})");
  CHECK(change(kNodePort) == "");
  const client::DeleteOptions deletion;
  REQUIRE(error_of(f.run(f.client->remove(kResourceQuotas.at("default", "ports"), deletion))) ==
          "");
  CHECK(change(R"({"metadata":{"labels":{"a":"b"}}})") == "");
}

TEST_CASE("limited resources with a scope need a quota that selects the pod") {
  const auto scope = [](const std::string& name) {
    return R"({"scopeName":"PriorityClass","operator":"In","values":[")" + name + R"("]})";
  };
  const auto spec = [&](const std::string& name) {
    return R"({"hard":{"pods":"9"},"scopeSelector":{"matchExpressions":[)" + scope(name) + "]}}";
  };
  const std::string entry =
      R"({"resource":"pods","matchScopes":[)" + scope("system-node-critical") + "]}";
  Fixture f(options_with({}, {"ServiceAccount"}, limiting(entry)));
  CHECK(error_of(f.create(kDefaultPods, pod("", "plain"))) == "");
  const std::string critical = pod(R"("priorityClassName":"system-node-critical")");
  create_quota(f, "other", spec("system-cluster-critical"));
  CHECK(error_of(f.create(kDefaultPods, critical)).ends_with("these scopes: PriorityClass"));
  create_quota(f, "critical", spec("system-node-critical"));
  CHECK(error_of(f.create(kDefaultPods, critical)) == "");
}

TEST_CASE("images are always pulled") {
  Fixture f(options_with({"AlwaysPullImages"}));
  create_default_account(f);
  const auto created = f.create(kDefaultPods, pod());
  REQUIRE(error_of(created) == "");
  CHECK((**created)["spec"]["containers"][std::size_t{0}]["imagePullPolicy"].as_string() ==
        "Always");
}

TEST_CASE("a namespace's node selector is added to its pods") {
  Fixture f(options_with({"PodNodeSelector"}, {}, R"({"kind":"AdmissionConfiguration","plugins":[
      {"name":"PodNodeSelector","configuration":{"podNodeSelectorPluginConfig":{
        "clusterDefaultNodeSelector":"pool=all","default":"pool=all,pool2=x,env=test"}}}]})"));
  create_default_account(f);
  const auto created = f.create(kDefaultPods, pod());
  REQUIRE(error_of(created) == "");
  CHECK((**created)["spec"]["nodeSelector"]["pool"].as_string() == "all");
  CHECK(error_of(f.create(kDefaultPods, pod(R"("nodeSelector":{"pool":"mine"})", "q"))) ==
        "pods \"q\" is forbidden: pod node label selector conflicts with its namespace node label "
        "selector");
  CHECK(error_of(f.create(kDefaultPods, pod(R"("nodeSelector":{"other":"a"})", "q"))) ==
        "pods \"q\" is forbidden: pod node label selector labels conflict with its namespace "
        "whitelist");
  annotate_default(f, "scheduler.alpha.kubernetes.io/node-selector", "env=test");
  const auto second = f.create(kDefaultPods, pod("", "r"));
  REQUIRE(error_of(second) == "");
  CHECK((**second)["spec"]["nodeSelector"] == parse(R"({"env":"test"})"));
}

TEST_CASE("a namespace restricts its pods' tolerations") {
  Fixture f(options_with({"PodTolerationRestriction"}));
  create_default_account(f);
  annotate_default(f, "scheduler.alpha.kubernetes.io/defaultTolerations",
                   R"([{"key":"team","operator":"Exists"}])");
  const auto created = f.create(kDefaultPods, pod());
  REQUIRE(error_of(created) == "");
  const auto tolerations = (**created)["spec"]["tolerations"].items();
  CHECK(std::any_of(tolerations.begin(), tolerations.end(),
                    [](const Value& t) { return t["key"].as_string() == "team"; }));
  annotate_default(f, "scheduler.alpha.kubernetes.io/tolerationsWhitelist",
                   R"([{"key":"team","operator":"Exists"},
                       {"key":"node.kubernetes.io/not-ready","operator":"Exists"},
                       {"key":"node.kubernetes.io/unreachable","operator":"Exists"}])");
  CHECK(error_of(f.create(kDefaultPods, pod("", "q"))) == "");
  CHECK(error_of(f.create(kDefaultPods, pod(R"("tolerations":[{"operator":"Exists"}])", "r"))) ==
        "pods \"r\" is forbidden: pod tolerations (possibly merged with namespace default "
        "tolerations) conflict with its namespace whitelist");
}

TEST_CASE("external IPs of Services can be denied") {
  Fixture f(options_with({"DenyServiceExternalIPs"}));
  const std::string service = R"({"metadata":{"name":"s"},"spec":{"ports":[{"port":80}])";
  CHECK(error_of(f.create(kServices.in("default"), service + R"(,"externalIPs":["1.2.3.4"]}})")) ==
        "services \"s\" is forbidden: Use of external IPs is denied by admission control");
  CHECK(error_of(f.create(kServices.in("default"), service + "}}")) == "");
}

TEST_CASE("a ServiceAccount can restrict the Secrets that its pods use") {
  Fixture f;
  REQUIRE(error_of(f.create(kServiceAccounts.in("default"), R"({"metadata":{"name":"default",
      "annotations":{"kubernetes.io/enforce-mountable-secrets":"true"}},
      "secrets":[{"name":"mine"}]})")) == "");
  const auto volume = [](const std::string& source) {
    return pod(R"("volumes":[{"name":"v",)" + source + "}]");
  };
  const std::string end =
      " is not allowed because service account default does not reference that secret";
  CHECK(error_of(f.create(kDefaultPods, volume(R"("secret":{"secretName":"other"})"))) ==
        "pods \"p\" is forbidden: volume with secret.secretName=\"other\"" + end);
  CHECK(error_of(f.create(kDefaultPods,
                          volume(R"("projected":{"sources":[{"secret":{"name":"other"}}]})"))) !=
        "");
  CHECK(
      error_of(f.create(kDefaultPods, R"({"metadata":{"name":"p"},"spec":{"containers":[{"name":"c",
      "image":"i","envFrom":[{"secretRef":{"name":"other"}}]}]}})")) ==
      "pods \"p\" is forbidden: container c with envFrom referencing secret.secretName=\"other\"" +
          end);
  CHECK(error_of(f.create(kDefaultPods, volume(R"("secret":{"secretName":"mine"})"))) == "");
}

TEST_CASE("Events are rate-limited") {
  Fixture f(options_with({"EventRateLimit"}, {}, R"({"kind":"AdmissionConfiguration","plugins":[
      {"name":"EventRateLimit","configuration":{"limits":[
        {"type":"Namespace","qps":1,"burst":2,"cacheSize":1}]}}]})"));
  const auto write = [&](const std::string& ns, int i) {
    return error_of(f.create(kEvents.in(ns), R"({"metadata":{"name":"e)" + std::to_string(i) +
                                                 R"("},"involvedObject":{"namespace":")" + ns +
                                                 R"("}})"));
  };
  CHECK(write("default", 1) == "");
  CHECK(write("default", 2) == "");
  CHECK(write("default", 3) == "limit reached on type Namespace for key default");
  f.run(f.clock.sleep_for(1s));
  CHECK(write("default", 4) == "");
  CHECK(write("default", 5) != "");
  // Only one bucket is remembered.
  CHECK(write("kube-system", 6) == "");
  CHECK(write("default", 7) == "");
}

TEST_CASE("a namespace is created automatically on first use") {
  Fixture f(options_with({"NamespaceAutoProvision"}));
  CHECK(error_of(f.create(kServiceAccounts.in("fresh"), R"({"metadata":{"name":"a"}})")) == "");
  CHECK(f.get(kNamespaces.at("", "fresh")).has_value());
}

TEST_CASE("Pod Security defaults apply to namespaces without labels") {
  Fixture f(
      options_with({}, {}, R"({"kind":"AdmissionConfiguration","plugins":[{"name":"PodSecurity",
      "configuration":{"defaults":{"enforce":"baseline","enforce-version":"latest"},
        "exemptions":{"namespaces":["kube-system"]}}}]})"));
  create_default_account(f);
  create_default_account(f, "kube-system");
  const std::string host = pod(R"("hostNetwork":true)");
  CHECK(error_of(f.create(kDefaultPods, host)).find("violates PodSecurity \"baseline:latest\"") !=
        std::string::npos);
  CHECK(error_of(f.create(kPods.in("kube-system"), host)) == "");
  CHECK(error_of(f.create(kDefaultPods, pod())) == "");
}

TEST_CASE("new nodes are tainted not-ready, and pods get topology labels") {
  Fixture f;
  create_default_account(f);
  const auto node = f.create(kNodes, R"({"metadata":{"name":"n","labels":{
      "topology.kubernetes.io/zone":"z1"}}})");
  REQUIRE(error_of(node) == "");
  CHECK((**node)["spec"]["taints"] ==
        parse(R"([{"key":"node.kubernetes.io/not-ready","effect":"NoSchedule"}])"));
  const auto placed = f.create(kDefaultPods, pod(R"("nodeName":"n")"));
  REQUIRE(error_of(placed) == "");
  CHECK((*placed)->metadata()["labels"]["topology.kubernetes.io/zone"].as_string() == "z1");
}

TEST_CASE("only bound PVCs of expandable classes can be resized") {
  Fixture f;
  const client::Ref claims = kPersistentVolumeClaims.in("default");
  REQUIRE(
      error_of(f.create(claims, R"({"metadata":{"name":"c"},"spec":{"accessModes":["ReadWriteOnce"],
      "resources":{"requests":{"storage":"1Gi"}}}})")) == "");
  const Value more = parse(R"({"spec":{"resources":{"requests":{"storage":"2Gi"}}}})");
  const client::WriteOptions options;
  const auto grown = f.run(f.client->patch(kPersistentVolumeClaims.at("default", "c"),
                                           api::PatchType::merge, more, options));
  CHECK(error_of(grown) != "");
}

TEST_CASE("a pod's overhead is validated before it is compared with its RuntimeClass") {
  Fixture f;
  create_default_account(f);
  CHECK(f.create(kDefaultPods, pod(R"("overhead":{"cpu":"-1"})")).error().code == Code::invalid);
  CHECK(f.create(kDefaultPods, pod(R"("overhead":{"cpu":"1"})")).error().code == Code::forbidden);
}

TEST_CASE("no custom resource outlives its CRD") {
  Fixture f;
  const client::Ref crd = kCustomResourceDefinitions.at("", "ships.a.test");
  const client::Ref ships{"a.test", "v1", "ships"};
  REQUIRE(error_of(f.create(kCustomResourceDefinitions, R"({"metadata":{"name":"ships.a.test"},
      "spec":{"group":"a.test","scope":"Cluster","names":{"plural":"ships","kind":"Ship"},
      "versions":[{"name":"v1","served":true,"storage":true,
                   "schema":{"openAPIV3Schema":{"type":"object"}}}]}})")) == "");
  const auto patch = [&](const client::Ref& at, api::PatchType type, const char* text) {
    REQUIRE(error_of(f.run(f.client->patch(at, type, parse(text), {}))) == "");
  };
  patch(crd.sub("status"), api::PatchType::merge,
        R"({"status":{"conditions":[{"type":"Established","status":"True"}]}})");
  const char* ship = R"({"apiVersion":"a.test/v1","kind":"Ship","metadata":{"name":"s"}})";

  SECTION("its creation waits for a webhook") {
    f.webhook.slow = true;
    std::optional<Result<ObjectPtr>> created;
    asio::co_spawn(f.io, f.client->create(ships, parse(ship), {}),
                   [&](const std::exception_ptr&, Result<ObjectPtr> r) { created = std::move(r); });
    while (f.webhook.slow_calls == 0 && !created) f.step();
    f.webhook.slow = false;
    REQUIRE(error_of(f.run(f.client->remove(crd, {}))) == "");
    while (!created) f.step();
    CHECK(error_of(*created).find("terminating") != std::string::npos);
  }
  SECTION("no version is served") {
    REQUIRE(error_of(f.create(ships, ship)) == "");
    patch(crd, api::PatchType::json,
          R"([{"op":"replace","path":"/spec/versions/0/served","value":false}])");
    CHECK_FALSE(f.get(ships.at("", "s")).has_value());
    REQUIRE(error_of(f.run(f.client->remove(crd, {}))) == "");
    CHECK(error_of(f.run(f.client->remove(ships.at("", "s"), {}))) == "");
  }
}

}  // namespace skiff::test::plugins_test
