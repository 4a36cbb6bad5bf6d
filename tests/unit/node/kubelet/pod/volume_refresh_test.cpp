#include "skiff/api/client/resource.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace volume_refresh_test {

using namespace skiff;
using namespace skiff::kubelet;
using builders::kDemo;
using builders::kMountV;
using builders::kPod;
using builders::Node;
using builders::yaml;

namespace {

const client::Ref kSettings = client::resources::kConfigMaps.at("default", "settings");
const client::Ref kOther = client::resources::kConfigMaps.at("default", "other");
const client::Ref kSecret = client::resources::kSecrets.at("default", "secret");
const std::string kMountsBoth =
    kDemo + ", volumeMounts: [{name: o, mountPath: /o}, {name: v, mountPath: /v}]";

struct NodeWithVolumes : Node {
  explicit NodeWithVolumes(const std::string& fields)
      : Node("{" + fields + R"(, volumes: [{name: o, configMap: {name: other}},
          {name: v, projected: {sources: [
            {serviceAccountToken: {path: token, expirationSeconds: 600}},
            {configMap: {name: settings}}, {secret: {name: secret}},
            {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}]}}]})") {
    for (const client::Ref& ref : {kSettings, kOther, kSecret}) {
      REQUIRE(api.create_now(ref, yaml("{metadata: {name: " + ref.name + "}}")).has_value());
    }
    start();
  }
  std::string read(const std::string& name) const {
    const auto text =
        files::read(options.memory_dir + "/pods/u1/volumes/kubernetes.io~projected/v/" + name);
    return text ? *text : text.error().message;
  }
  Duration token_age() const { return loop.clock.wall() - parse_time(read("token")).value(); }
  void check_updates_arrive() {
    REQUIRE(api.patch_now(kSettings, yaml("{data: {setting: new}}")).has_value());
    REQUIRE(api.patch_now(kSecret, yaml("{data: {password: bmV3}}")).has_value());
    REQUIRE(api.patch_now(kPod, yaml("{metadata: {labels: {a: new}}}")).has_value());
    loop.run(1s);
    CHECK(read("setting") == "new");
    CHECK(read("password") == "new");
    CHECK(read("labels") == "a=\"new\"");
  }
};

}  // namespace

TEST_CASE("a volume follows an immutable ConfigMap that is created again") {
  NodeWithVolumes node("containers: [{name: a, " + kMountsBoth + "}]");
  for (const std::string text : {"first", "second"}) {
    const Value map =
        yaml("{metadata: {name: settings}, immutable: true, data: {k: " + text + "}}");
    REQUIRE(node.api.remove_now(kSettings).has_value());
    REQUIRE(node.api.create_now(kSettings, map).has_value());
    node.loop.run(5s);
    CHECK(node.read("k") == text);
  }
}

TEST_CASE("volumes are refreshed for hours in every unhealthy pod state") {
  const std::string healthy = "containers: [{name: a, " + kMountsBoth + "}";
  const std::string crash = "{name: crash, " + kDemo;
  const std::string second = healthy + ", {name: b, ";
  const std::map<std::string, std::string> states = {
      {"crash loop", healthy + ", " + crash + "}]"},
      {"init crash loop", healthy + "], initContainers: [" + crash + "}]"},
      {"sidecar crash loop",
       healthy + "], initContainers: [" + crash + ", restartPolicy: Always}]"},
      {"pull back-off", second + "image: 'absent:1'}]"},
      {"never pull", second + "image: 'absent:1', imagePullPolicy: Never}]"},
      {"invalid image", second + "image: 'NOT VALID'}]"},
      {"config error", second + kDemo + ", envFrom: [{secretRef: {name: absent}}]}]"},
      {"blocked hook", second + kDemo + ", lifecycle: {postStart: {sleep: {seconds: 99999}}}}]"},
      {"no sandbox", healthy + "], runtimeClassName: absent"},
      {"terminating", healthy + "], terminationGracePeriodSeconds: 99999"},
      {"deleted source", healthy + ", " + crash + ", envFrom: [{configMapRef: {name: other}}]}]"},
  };
  for (const auto& [state, fields] : states) {
    INFO(state);
    NodeWithVolumes node(fields);
    if (state == "deleted source") REQUIRE(node.api.remove_now(kOther).has_value());
    if (state == "terminating") {
      node.runtime.stop_duration = 24h;
      REQUIRE(node.api.remove_now(kPod).has_value());
    }
    for (int minute = 0; minute < 180; ++minute) {
      const auto* crashing = node.runtime.newest("crash");
      if (crashing != nullptr && !crashing->finished_at) node.exit("crash", 1);
      node.loop.run(1min);
      REQUIRE(node.token_age() < 9min);
    }
    node.check_updates_arrive();
  }
}

TEST_CASE("a failed token renewal backs off and does not block other sources") {
  NodeWithVolumes node("containers: [{name: a, " + kMountsBoth + "}]");
  int requests = 0;
  node.api.check_admission = [&](std::string_view, const client::Ref& ref) -> std::optional<Error> {
    if (ref.subresource != "token") return std::nullopt;
    ++requests;
    return Error{Code::unavailable, "refused by the test"};
  };
  node.loop.run(18min);
  CHECK(requests > 10);
  CHECK(requests < 30);
  node.check_updates_arrive();
  node.api.check_admission = nullptr;
  node.loop.run(40s);
  CHECK(node.token_age() <= 40s);
}

TEST_CASE("a token is renewed once after a suspend or a clock step") {
  NodeWithVolumes node("containers: [{name: a, " + kMountsBoth + "}]");
  for (const auto jump : {8h, -2h}) {
    node.loop.clock.jump_wall(jump);
    node.loop.run(2min);
    CHECK(node.token_age() > 100s);
    CHECK(node.token_age() < 130s);
  }
}

TEST_CASE("a pod certificate is renewed with a new key, and kept until the signer answers") {
  REQUIRE(api::emulate({.release = {37}}).has_value());
  const ScopeExit restore([] { CHECK(api::emulate({}).has_value()); });
  Node node("{serviceAccountName: sa, containers: [{name: a, " + kDemo + ", " + kMountV +
            R"(}], volumes: [{name: v,
      projected: {sources: [{podCertificate: {signerName: a.io/s, keyType: ED25519, keyPath: key,
                                              certificateChainPath: chain}}]}}]})");
  for (const client::Ref& ref : {client::resources::kServiceAccounts.at("default", "sa"),
                                 client::resources::kNodes.at("", "n1")}) {
    REQUIRE(node.api.create_now(ref, yaml("{metadata: {name: " + ref.name + "}}")).has_value());
  }
  const auto requests = client::ref_of<api::certificatesv1::PodCertificateRequest>();
  const auto read = [&](const std::string& name) {
    return files::read(node.options.memory_dir + "/pods/u1/volumes/kubernetes.io~projected/v/" +
                       name)
        .value();
  };
  // Gives the unanswered requests a condition, waits for the next poll and returns their number.
  const auto answer = [&](const std::string& type, const std::string& chain) {
    int count = 0;
    for (const api::ObjectPtr& request : node.api.all(requests)) {
      if (!(*request)["status"]["conditions"].empty()) continue;
      Value doc = request->root();
      doc.set("status", yaml("{conditions: [{type: " + type + ", status: 'True'}]}"));
      doc.member("status").set("certificateChain", chain);
      doc.member("status").set("beginRefreshAt", format_time(node.loop.clock.wall() + 1h));
      client::Ref status = requests.at("default", request->name());
      status.subresource = "status";
      REQUIRE(node.api.update_now(status, std::move(doc)).has_value());
      ++count;
    }
    node.loop.run(1min);
    return count;
  };
  node.start();
  node.loop.run(1s);
  REQUIRE(answer("Issued", "first") == 1);
  const std::string first_key = read("key");
  node.loop.run(58min);
  CHECK(node.api.all(requests).size() == 1);

  node.loop.run(3min);
  CHECK(answer("Denied", "") == 1);
  CHECK(answer("Issued", "too early") == 0);
  node.loop.run(8min);
  CHECK(read("chain") == "first");
  CHECK(read("key") == first_key);
  CHECK(answer("Issued", "second") == 1);
  CHECK(read("chain") == "second");
  CHECK(read("key") != first_key);

  node.loop.clock.jump_wall(2h);  // a suspend
  node.loop.run(2min);
  CHECK(answer("Issued", "third") == 1);
  CHECK(read("chain") == "third");
}

TEST_CASE("an emptyDir keeps the mode that a container gave it") {
  namespace fs = std::filesystem;
  Node node("{containers: [{name: a, " + kDemo + ", " + kMountV +
            "}], volumes: [{name: v, emptyDir: {}}]}");
  node.start();
  const std::string path = node.options.root_dir + "/pods/u1/volumes/kubernetes.io~empty-dir/v";
  CHECK(fs::status(path).permissions() == fs::perms::all);
  fs::permissions(path, fs::perms::owner_all);
  node.restart_kubelet();
  node.exit("a", 1);
  node.loop.run(5min);
  CHECK(fs::status(path).permissions() == fs::perms::owner_all);
}

TEST_CASE("a sync loop cannot spin") {
  const auto run = [](SyncTrigger* trigger, bool request, int* count) -> Task<void> {
    for (; *count < 10'000; ++*count) {
      if (request) trigger->request();
      co_await trigger->wait(TimePoint::min());
    }
  };
  for (const bool request : {false, true}) {
    skiff::test::Loop loop;
    SyncTrigger trigger(loop.env);
    int count = 0;
    skiff::test::Tasks tasks(loop);
    tasks.group.spawn("loop", run(&trigger, request, &count));
    loop.run(1min);
    CHECK(count == (request ? 700 : 60));
  }
}

TEST_CASE("a volume cannot repeat a large key without limit") {
  std::string items;
  for (int i = 0; i < 70; ++i) items += "{key: k, path: p" + std::to_string(i) + "},";
  Node node("{containers: [{name: a, " + kDemo + ", " + kMountV +
            "}], volumes: [{name: v, configMap: {name: other, items: [" + items + "]}}]}");
  Value map = yaml("{metadata: {name: other}}");
  map.member("data").set("k", std::string(1'000'000, 'x'));
  REQUIRE(node.api.create_now(kOther, std::move(map)).has_value());
  node.start();
  CHECK(node.events_of("FailedMount") > 0);
  CHECK(node.runtime.containers.empty());
}

TEST_CASE("an ephemeral PVC is mounted only for its owner") {
  for (const std::string owner : {"u1", "other"}) {
    Node node("{containers: [{name: a, " + kDemo +
              ", volumeMounts: [{name: v, mountPath: /v}]}], volumes: [{name: v, ephemeral: "
              "{volumeClaimTemplate: {}}}]}");
    const Value volume =
        yaml("{metadata: {name: v}, spec: {claimRef: {uid: c1}, hostPath: {path: " +
             node.directory.path + "/data}}}");
    const Value claim = yaml(
        "{metadata: {name: web-v, namespace: default, uid: c1, ownerReferences: [{controller: "
        "true, uid: " +
        owner + "}]}, spec: {volumeName: v}, status: {phase: Bound}}");
    REQUIRE(node.api.create_now(client::resources::kPersistentVolumes, volume).has_value());
    REQUIRE(node.api.create_now(client::resources::kPersistentVolumeClaims, claim).has_value());
    node.start();
    CHECK((node.events_of("FailedMount") == 0) == (owner == "u1"));
  }
}

TEST_CASE("a renewed token is readable for an ephemeral container with another user") {
  NodeWithVolumes node(
      fmt::format("containers: [{{name: a, {}, securityContext: {{runAsUser: {}}}}}]", kMountsBoth,
                  ::getuid()));
  const std::string token =
      node.options.memory_dir + "/pods/u1/volumes/kubernetes.io~projected/v/token";
  CHECK(std::filesystem::status(token).permissions() == std::filesystem::perms(0600));
  REQUIRE(
      node.api.patch_now(kPod, yaml("{spec: {ephemeralContainers: [{name: e, " + kDemo + "}]}}"))
          .has_value());
  node.loop.run(9min);
  CHECK(std::filesystem::status(token).permissions() == std::filesystem::perms(0644));
}

}  // namespace volume_refresh_test
