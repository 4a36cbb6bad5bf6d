#include <catch2/catch_test_macros.hpp>

#include "spec/container_config.hpp"
#include "spec/dns.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace environment_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::yaml;

namespace {

struct Fixture {
  skiff::test::Loop loop;
  skiff::test::FakeClient api{loop.env};
  ObjectCache objects{loop.env, api};

  // The container's environment as NAME=value lines, or the error.
  std::string of(const std::string& container, EnvironmentSources sources = {}) {
    const auto pod =
        api::Object::make(builders::pod("{nodeName: n1, containers: [" + container + "]}",
                                        "{labels: {app: web}, annotations: {b: 'x\"y'}}"));
    std::optional<Result<Environment>> got;
    skiff::test::Tasks tasks(loop);
    tasks.group.spawn("make", make(pod, std::move(sources), &objects, &got));
    loop.run(1s);
    REQUIRE(got.has_value());
    if (!*got) return got->error().message;
    std::string out;
    for (const auto& [name, value] : **got) out += name + "=" + value + "\n";
    return out;
  }
  static Task<void> make(ObjectPtr pod, EnvironmentSources sources, ObjectCache* objects,
                         std::optional<Result<Environment>>* out) {
    out->emplace(co_await make_environment(PodPtr(pod), "a", std::move(sources), objects));
  }
};

}  // namespace

TEST_CASE("references in commands and values") {
  const Environment env = {{"A", "1"}, {"B", "two words"}};
  struct Row {
    const char* text;
    const char* expanded;
  };
  const Row rows[] = {
      {"", ""},          {"plain", "plain"},
      {"$(A)", "1"},     {"x$(A)y$(B)z", "x1ytwo wordsz"},
      {"$$(A)", "$(A)"}, {"$$$(A)", "$1"},
      {"$(C)", "$(C)"},  {"$(A", "$(A"},
      {"$A", "$A"},      {"cost: 5$", "cost: 5$"},
      {"$()", "$()"},    {"$$", "$"},
  };
  for (const Row& row : rows) {
    INFO(row.text);
    Budget bytes(100);
    CHECK(expand(row.text, env, bytes).value() == row.expanded);
  }
}

TEST_CASE("variables from the spec, the pod and its containers") {
  Fixture f;
  EnvironmentSources sources;
  sources.pod_ip = "10.42.0.5";
  sources.node_allocatable = {{"cpu", "4"}, {"memory", "8Gi"}};
  struct Row {
    const char* what;
    const char* container;
    const char* result;
  };
  const Row rows[] = {
      {"values and what they refer to",
       "{name: a, env: [{name: X, value: '1'}, {name: W, value: $(X)$(Z)}, {name: Z}]}",
       "X=1\nW=1$(Z)\nZ=\n"},
      {"the last of a name wins", "{name: a, env: [{name: X, value: '1'}, {name: X, value: '2'}]}",
       "X=2\n"},
      {"fields",
       "{name: a, env: [{name: X, valueFrom: {fieldRef: {fieldPath: metadata.name}}},"
       "{name: L, valueFrom: {fieldRef: {fieldPath: \"metadata.labels['app']\"}}},"
       "{name: I, valueFrom: {fieldRef: {fieldPath: status.podIP}}},"
       "{name: H, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]}",
       "X=web\nL=web\nI=10.42.0.5\nH=n1\n"},
      {"an unknown field",
       "{name: a, env: [{name: X, valueFrom: {fieldRef: {fieldPath: spec.nothing}}}]}",
       "unsupported fieldPath: spec.nothing"},
      {"resources, divided and rounded up",
       "{name: a, resources: {limits: {cpu: 1500m}, requests: {memory: 100Mi}}, env: ["
       "{name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu}}},"
       "{name: M, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}},"
       "{name: R, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Gi}}},"
       "{name: B, valueFrom: {resourceFieldRef: {resource: requests.memory}}}]}",
       "C=2\nM=1500\nR=1\nB=104857600\n"},
      {"the node's where there is no limit",
       "{name: a, env: [{name: C, valueFrom: {resourceFieldRef: {resource: limits.cpu}}},"
       "{name: M, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Gi}}},"
       "{name: R, valueFrom: {resourceFieldRef: {resource: requests.cpu}}}]}",
       "C=4\nM=8\nR=0\n"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(f.of(row.container, sources) == row.result);
  }
}

TEST_CASE("variables from ConfigMaps and Secrets") {
  Fixture f;
  using namespace client::resources;
  // Without kind, as items of a list come.
  REQUIRE(f.api
              .create_now(kConfigMaps.at("default", "c"),
                          yaml("{metadata: {name: c}, data: {k: v, l: w}}"))
              .has_value());
  REQUIRE(f.api
              .create_now(kSecrets.at("default", "s"),
                          yaml("{metadata: {name: s}, data: {k: c2VjcmV0}}"))
              .has_value());
  struct Row {
    const char* what;
    const char* container;
    const char* result;
  };
  const Row rows[] = {
      {"keys",
       "{name: a, env: [{name: X, valueFrom: {configMapKeyRef: {name: c, key: k}}},"
       "{name: W, valueFrom: {secretKeyRef: {name: s, key: k}}}]}",
       "X=v\nW=secret\n"},
      {"everything, with a prefix",
       "{name: a, envFrom: [{prefix: P_, configMapRef: {name: c}}, {secretRef: {name: s}}],"
       "env: [{name: P_l, value: own}]}",
       "P_k=v\nP_l=own\nk=secret\n"},
      {"no such key", "{name: a, env: [{name: X, valueFrom: {secretKeyRef: {name: s, key: z}}}]}",
       "couldn't find key z in Secret default/s"},
      {"no such key, but optional",
       "{name: a, env: [{name: X, valueFrom: {secretKeyRef: {name: s, key: z, optional: true}}}]}",
       ""},
      {"no such object, but optional",
       "{name: a, envFrom: [{configMapRef: {name: z, optional: true}}]}", ""},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    CHECK(f.of(row.container) == row.result);
  }

  // Each object is read once, in whichever order it is named.
  std::string from, env;
  for (int i = 0; i < 10; ++i) {
    from += "{secretRef: {name: s}}, {secretRef: {name: z, optional: true}},";
    env +=
        "{name: X, valueFrom: {configMapKeyRef: {name: c, key: k}}},"
        "{name: W, valueFrom: {secretKeyRef: {name: s, key: k}}},";
  }
  f.api.gets = 0;
  CHECK(f.of("{name: a, envFrom: [" + from + "], env: [" + env + "]}") ==
        "k=secret\nX=v\nW=secret\n");
  CHECK(f.api.gets == 3);
}

TEST_CASE("variables of services") {
  Fixture f;
  const auto service = [](const char* ns, const char* name, const char* spec) {
    Value s = Value::object();
    s.member("metadata").set("name", name);
    s.member("metadata").set("namespace", ns);
    s.set("spec", yaml(spec));
    return Ptr<corev1::Service>(api::Object::make(s));
  };
  EnvironmentSources sources;
  sources.services = {
      service("default", "my-db", "{clusterIP: 10.43.0.9, ports: [{name: sql, port: 5432}]}"),
      service("default", "headless", "{clusterIP: None, ports: [{port: 1}]}"),
      service("other", "away", "{clusterIP: 10.43.0.8, ports: [{port: 1}]}"),
  };
  CHECK(f.of("{name: a}", sources) ==
        "MY_DB_SERVICE_HOST=10.43.0.9\nMY_DB_SERVICE_PORT=5432\nMY_DB_SERVICE_PORT_SQL=5432\n"
        "MY_DB_PORT=tcp://10.43.0.9:5432\nMY_DB_PORT_5432_TCP=tcp://10.43.0.9:5432\n"
        "MY_DB_PORT_5432_TCP_PROTO=tcp\nMY_DB_PORT_5432_TCP_PORT=5432\n"
        "MY_DB_PORT_5432_TCP_ADDR=10.43.0.9\n");
  CHECK(f.of("{name: a}], enableServiceLinks: false, x: [", sources).empty());
  sources.services = {service("default", "six", "{clusterIP: 'fd00::9', ports: [{port: 80}]}")};
  CHECK(f.of("{name: a}", sources).find("\nSIX_PORT=tcp://[fd00::9]:80\n") != std::string::npos);
  sources.max_bytes = 100;
  CHECK(f.of("{name: a}", sources).ends_with("set enableServiceLinks to false"));
}

TEST_CASE("labels and annotations as the downward API's files") {
  const auto pod =
      builders::typed_pod("{}", "{labels: {b: '2', a: '1'}, annotations: {k: \"x\\ny\"}}");
  CHECK(downward_field(*pod, "metadata.labels", {}).value() == "a=\"1\"\nb=\"2\"");
  CHECK(downward_field(*pod, "metadata.annotations", {}).value() == "k=\"x\\ny\"");
}

TEST_CASE("security settings") {
  runtime::Image image;
  struct Row {
    const char* what;
    const char* spec;
    const char* user;
    const char* error;
  };
  const Row rows[] = {
      {"root, where it may be", "{containers: [{name: a}]}", "", ""},
      {"root, where it may not be",
       "{securityContext: {runAsNonRoot: true}, containers: [{name: a}]}", "",
       "container has runAsNonRoot and image will run as root (pod: \"web_default(u1)\", "
       "container: a)"},
      {"a name proves nothing", "{securityContext: {runAsNonRoot: true}, containers: [{name: a}]}",
       "nobody",
       "container has runAsNonRoot and image has non-numeric user (nobody), cannot verify user is "
       "non-root (pod: \"web_default(u1)\", container: a)"},
      {"nor does a huge number", "{securityContext: {runAsNonRoot: true}, containers: [{name: a}]}",
       "2147483648",
       "container has runAsNonRoot and image has an invalid user id (2147483648) (pod: "
       "\"web_default(u1)\", container: a)"},
      {"a number does", "{securityContext: {runAsNonRoot: true}, containers: [{name: a}]}", "7:8",
       ""},
      {"the container overrides the pod",
       "{securityContext: {runAsNonRoot: true}, containers: "
       "[{name: a, securityContext: {runAsNonRoot: false}}]}",
       "", ""},
      {"runAsUser is root",
       "{containers: [{name: a, securityContext: {runAsNonRoot: true, runAsUser: 0}}]}", "7",
       "container's runAsUser breaks non-root policy (pod: \"web_default(u1)\", container: a)"},
  };
  for (const Row& row : rows) {
    INFO(row.what);
    image.config.user = row.user;
    const auto pod = builders::typed_pod(row.spec);
    const auto config = container_config(*pod, pod->spec().containers()[0], image, {}, {});
    CHECK((config ? std::string() : config.error().message) == row.error);
  }
}

TEST_CASE("from a pod's spec to its containers' configuration") {
  const auto pod = builders::typed_pod(
      "{securityContext: {runAsUser: 5, fsGroup: 9, supplementalGroups: [3]}, containers: [{name: "
      "a, "
      "command: [echo, $(X)], resources: {requests: {cpu: 250m}, limits: {cpu: 500m, memory: 1Ki}},"
      "securityContext: {runAsUser: 6, allowPrivilegeEscalation: false, capabilities: "
      "{drop: [ALL], add: [NET_ADMIN]}}}]}");
  const Environment env = {{"X", "1"}};
  const auto config = container_config(*pod, pod->spec().containers()[0], {}, env, {});
  REQUIRE(config.has_value());
  CHECK(config->command == std::vector<std::string>{"echo", "1"});
  CHECK(config->resources.cpu_shares == 256);
  CHECK(config->resources.cpu_quota_us == 50'000);
  CHECK(config->resources.memory_limit_bytes == 1024);
  CHECK(config->resources.oom_score_adj == 999);
  CHECK(config->security.run_as_user == 6);
  CHECK(config->security.supplemental_groups == std::vector<std::int64_t>{3, 9});
  CHECK(config->security.no_new_privileges);
  CHECK(config->security.drop_capabilities == std::vector<std::string>{"ALL"});
}

TEST_CASE("pod host names") {
  struct Row {
    const char* spec;
    const char* host;
    const char* full;
  };
  const Row rows[] = {
      {"{}", "web", "web"},
      {"{hostname: db}", "db", "db"},
      {"{hostname: db, subdomain: set}", "db", "db.set.default.svc.cluster.local"},
      {"{hostname: db, subdomain: set, hostnameOverride: own.name}", "own.name", "own.name"},
  };
  for (const Row& row : rows) {
    INFO(row.spec);
    const HostName name = host_name_of(*builders::typed_pod(row.spec), "cluster.local");
    CHECK(name.host == row.host);
    CHECK(name.full() == row.full);
  }
  CHECK(host_name_of(*builders::typed_pod("{hostnameOverride: " + std::string(64, 'h') + "}"), "")
            .host.size() == 63);
  const auto hosts = hosts_file(
      *builders::typed_pod("{subdomain: set, hostAliases: [{ip: 192.0.2.3, hostnames: [a, b]}]}"),
      {"10.42.0.5", "fd00:42::5"}, "cluster.local");
  CHECK(hosts.starts_with("# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n"));
  CHECK(hosts.find("10.42.0.5\tweb.set.default.svc.cluster.local\tweb\n") != std::string::npos);
  CHECK(hosts.find("fd00:42::5\tweb.set.default.svc.cluster.local\tweb\n") != std::string::npos);
  CHECK(hosts.ends_with("192.0.2.3\ta\tb\n"));
}

TEST_CASE("environment files") {
  const std::string text =
      "# comment\n\n  A='one' # more\nB='two\nlines'\r\nC= 'none'\nD='a=b # c'\n";
  struct Row {
    const char* name;
    const char* value;  // null: not set
  };
  const Row rows[] = {
      {"A", "one"}, {"B", "two\nlines"}, {"C", nullptr}, {"D", "a=b # c"}, {"E", nullptr}};
  for (const Row& row : rows) {
    INFO(row.name);
    const auto value = env_file_value(text, row.name);
    REQUIRE(value.has_value());
    CHECK(value->has_value() == (row.value != nullptr));
    if (row.value != nullptr) CHECK(**value == row.value);
  }
  for (const char* bad : {"A", "A = 'x'", "A=x", "A='x", "A='x' y", "='x'"}) {
    INFO(bad);
    CHECK_FALSE(env_file_value(bad, "A").has_value());
  }
}

TEST_CASE("the downward API sorts by key, and takes a limit of zero for none") {
  const auto pod = builders::typed_pod("{containers: [{name: a, resources: {limits: {cpu: '0'}}}]}",
                                       "{labels: {a.b: x, a: z}}");
  EnvironmentSources sources;
  sources.node_allocatable["cpu"] = "4";
  CHECK(downward_field(*pod, "metadata.labels", sources).value() == "a=\"z\"\na.b=\"x\"");
  const Value cpu = yaml("{resource: limits.cpu}");
  CHECK(downward_resource(*pod, api::ContainersByName(pod->spec()), "a",
                          corev1::ResourceFieldSelector(cpu), sources)
            .value() == "4");
}

TEST_CASE("subPathExpr requires all of its variables") {
  const Environment env = {{"POD", "web"}, {"EMPTY", ""}};
  CHECK(expand_path("logs/$(POD)", env).value() == "logs/web");
  CHECK(expand_path("$(NONE)/$(EMPTY)", env).error().message == "missing value for EMPTY, NONE");
}

TEST_CASE("variable expansion is limited") {
  Fixture f;
  std::string doubling = "{name: a, env: [{name: X, value: xxx}";
  for (int i = 0; i < 24; ++i) doubling += ", {name: X, value: $(X)$(X)}";
  CHECK(f.of(doubling + "]}").substr(0, 21) == "failed to expand $(X)");

  const Environment env = {{"X", std::string(5 << 20, 'x')}};
  CHECK_FALSE(expand_path("$(X)", env).has_value());
  const Value container = yaml("{command: [$(X)], args: [$(X)]}");
  const auto config =
      container_config(*builders::typed_pod("{}"), corev1::Container(container), {}, env, {});
  CHECK(config.error().message.starts_with("failed to expand $(X)"));
}

}  // namespace environment_test
