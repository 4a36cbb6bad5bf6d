// What a node checks for itself, because a pod that sets nodeName skips the scheduler.
#include <fcntl.h>
#include <sys/stat.h>

#include <csignal>

#include "pod/container_files.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet::node_checks_test {
namespace {

using namespace builders;
namespace resources = client::resources;

const std::string kDevice = "volumeDevices: [{name: v, devicePath: /dev/v}]";
const std::string kClaim = "persistentVolumeClaim: {claimName: c}";
const std::string kReadOnlyClaim = "persistentVolumeClaim: {claimName: c, readOnly: true}";

// A pod with the volume "v", on a node with the label zone=a.
struct CheckingNode : Node {
  explicit CheckingNode(const std::string& source, const std::string& use = kMountV,
                        const std::string& fields = "")
      : Node("{" + fields + "containers: [{name: a, " + kDemo + ", " + use +
             "}], volumes: [{name: v, " + source + "}]}") {
    add(resources::kNodes,
        "{metadata: {name: n1, labels: {zone: a}}, status: {allocatable: {ephemeral-storage: 1Gi, "
        "a.io/b: '1'}}}");
  }
  void add(const client::Ref& ref, const std::string& text) {
    REQUIRE(api.create_now(ref, yaml(text)).has_value());
  }
  // Binds the claim "c" to the hostPath volume "pv".
  void bind(const std::string& spec, const std::string& metadata = "") {
    add(resources::kPersistentVolumes,
        "{metadata: {" + metadata + "name: pv}, spec: {" + spec +
            "accessModes: [ReadWriteOncePod], claimRef: {uid: c1}, hostPath: {path: " +
            directory.path + "}}}");
    add(resources::kPersistentVolumeClaims,
        "{metadata: {name: c, namespace: default, uid: c1}, spec: {volumeName: pv, accessModes: "
        "[ReadWriteOncePod]}, status: {phase: Bound}}");
  }
  runtime::ContainerConfig started() {
    start();
    REQUIRE(runtime.running() == 1);
    return runtime.newest("a")->config;
  }
  bool refuses(const std::string& cause) { return reports(cause) && runtime.containers.empty(); }
  bool reports(const std::string& cause) {
    start();
    loop.run(20s);
    return std::ranges::any_of(api.all(resources::kEvents), [&](const ObjectPtr& event) {
      return (*event)["message"].as_string().find(cause) != std::string::npos;
    });
  }
  template <class T>
  T await(Task<T> task) {
    std::optional<T> out;
    asio::co_spawn(loop.io, std::move(task), [&](std::exception_ptr, T v) { out = std::move(v); });
    loop.run(1s);
    return out.value();
  }
};

std::string in_zone(const std::string& zone) {
  return "{nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [" + zone +
         "]}]}]}";
}

std::string provisioned_on(const std::string& node, const std::string& annotations = "") {
  return "labels: {skiff.io/node: " + node + "}, annotations: {" + annotations +
         "pv.kubernetes.io/provisioned-by: skiff.io/local-path}, ";
}

TEST_CASE("node checks: a volume's node affinity, until it is mounted") {
  CheckingNode other(kClaim);
  other.bind("nodeAffinity: {required: " + in_zone("b") + "}, ");
  CHECK(other.refuses("NodeAffinity check failed"));

  CheckingNode named(kClaim);
  named.bind(
      "nodeAffinity: {required: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: "
      "In, values: [n2]}]}]}}, ");
  CHECK(named.refuses("NodeAffinity check failed"));

  CheckingNode own(kClaim);
  own.bind("nodeAffinity: {required: " + in_zone("a") + "}, ");
  own.started();
  REQUIRE(own.api.remove_now(resources::kNodes.at("", "n1")).has_value());
  own.exit("a", 1);
  CHECK(own.events_of("FailedMount") == 0);

  own.volumes.forget("u1");  // as after a restart or a reboot
  CHECK(own.await(own.volumes.set_up(own.worker->pod(), {})).has_value());
  REQUIRE(own.api.remove_now(resources::kPersistentVolumes.at("", "pv")).has_value());
  REQUIRE(own.api.remove_now(resources::kPersistentVolumeClaims.at("default", "c")).has_value());
  own.bind("nodeAffinity: {required: " + in_zone("b") + "}, ");
  CHECK(own.await(own.volumes.set_up(own.worker->pod(), {})).has_error());
}

TEST_CASE("node checks: only its own local-path volumes, at a path that it derives") {
  for (const char* annotations : {"", "skiff.io/shared: '', "}) {
    CheckingNode node(kClaim);
    node.bind("", provisioned_on("n2", annotations));
    CHECK(node.refuses("belongs to node \"n2\""));
  }
  CheckingNode node(kClaim);
  node.bind("", provisioned_on("n1"));
  fs::create_directories(node.options.storage_dir + "/pv");
  CHECK(node.started().mounts[0].host_path == node.options.storage_dir + "/pv");

  CheckingNode local(kClaim);
  local.options.shares_storage = true;
  local.bind("", provisioned_on("n2", "skiff.io/shared: '', "));
  CHECK(local.started().mounts[0].host_path == local.directory.path + "/n2/storage/pv");
}

TEST_CASE("node checks: a volume's mode and access") {
  for (const std::string& claim : {kClaim, kReadOnlyClaim}) {
    CheckingNode node(claim, kDevice);
    node.bind("volumeMode: Block, ");
    CHECK(node.started().devices.at(0).permissions == (claim == kClaim ? "rwm" : "r"));
  }
  CheckingNode by_option(kClaim);
  by_option.bind("mountOptions: [ro], ");
  CHECK(by_option.refuses("mount options are not supported"));

  CheckingNode mounted(kClaim);
  mounted.bind("volumeMode: Block, ");
  CHECK(mounted.refuses("has volumeMode Block, but is specified in volumeMounts"));
  CheckingNode mapped(kClaim, kDevice);
  mapped.bind("");
  CHECK(mapped.refuses("has volumeMode Filesystem, but is specified in volumeDevices"));
  CheckingNode relative(kClaim, "volumeDevices: [{name: v, devicePath: dev/v}]");
  relative.bind("volumeMode: Block, ");
  CHECK(relative.refuses("must be an absolute path"));
}

TEST_CASE("volumes: a PersistentVolume grants its group") {
  CheckingNode node(kClaim);
  node.bind("", "annotations: {pv.beta.kubernetes.io/gid: '77'}, ");
  CHECK(node.started().security.supplemental_groups == std::vector<std::int64_t>{77});
}

TEST_CASE("volumes: a claim that is being deleted is mounted only while it is protected") {
  for (const std::string finalizer : {"kubernetes.io/pvc-protection", "a.test/other"}) {
    CheckingNode node(kClaim);
    node.bind("");
    const client::Ref claim = resources::kPersistentVolumeClaims.at("default", "c");
    REQUIRE(
        node.api.patch_now(claim, yaml("metadata: {finalizers: [" + finalizer + "]}")).has_value());
    REQUIRE(node.api.remove_now(claim).has_value());
    CHECK(node.refuses("is being deleted") == (finalizer == "a.test/other"));
  }
}

TEST_CASE("volumes: an item's path is normalized, and stays in the volume") {
  const std::string items = "downwardAPI: {items: [{fieldRef: {fieldPath: metadata.name}, path: ";
  CHECK(CheckingNode(items + "a/../../b}]}").refuses("invalid path"));
  CheckingNode node(items + "./a}]}");
  const std::string data = node.started().mounts[0].host_path + "/..data";
  const fs::path before = fs::read_symlink(data);
  REQUIRE(node.await(node.volumes.set_up(node.worker->pod(), {})).has_value());
  CHECK(fs::read_symlink(data) == before);
}

TEST_CASE("volumes: the type of a PersistentVolume's path") {
  CheckingNode node(kClaim);
  node.bind("");
  const std::string path = node.directory.path + "/new";
  const auto set = [&](const std::string& spec) {
    REQUIRE(node.api.patch_now(resources::kPersistentVolumes.at("", "pv"), yaml("spec: " + spec))
                .has_value());
  };
  SECTION("a hostPath directory is not writable by everyone") {
    set("{hostPath: {path: " + path + "}}");
    node.started();
    CHECK(fs::status(path).permissions() == fs::perms(0755));
  }
  SECTION("a hostPath file is created") {
    set("{hostPath: {type: FileOrCreate, path: " + path + "}}");
    node.started();
    CHECK(fs::is_regular_file(path));
  }
  SECTION("a local volume is a directory or a disk") {
    set("{hostPath: null, local: {path: /dev/null}}");
    CHECK(node.refuses("neither a directory nor a block device"));
  }
}

TEST_CASE("volumes: fsGroup gives the owner access too") {
  const CheckingNode node(kClaim);
  const std::string path = node.directory.path + "/files";
  REQUIRE(make_directory(path, 0500, -1).has_value());
  REQUIRE(apply_fs_group(path, ::getegid(), false).has_value());
  CHECK(fs::status(path).permissions() == fs::perms(02770));
}

TEST_CASE(
    "volumes: a node expands a volume after the resizer, and a shared one after other nodes") {
  const auto expansion = [](const std::string& text) {
    const Value claim = yaml(text);
    return plan_node_expansion(corev1::PersistentVolumeClaim(claim),
                               api::Quantity::parse("2").value(), api::Quantity());
  };
  const std::string state = "status: {allocatedResourceStatuses: {storage: ";
  CHECK(expansion("{}") == NodeExpansion::first);
  CHECK(expansion(state + "NodeResizePending}}") == NodeExpansion::first);
  CHECK(expansion(state + "ControllerResizeInProgress}}") == NodeExpansion::none);
  const std::string grown = "{status: {capacity: {storage: '2'}}, spec: {accessModes: ";
  CHECK(expansion(grown + "[ReadWriteOnce]}}") == NodeExpansion::none);
  CHECK(expansion(grown + "[ReadWriteMany]}}") == NodeExpansion::further);
}

TEST_CASE("node checks: a running pod keeps its claim and its port when the kubelet restarts") {
  CheckingNode node(kClaim, kMountV + ", ports: [{hostPort: 80}]");
  node.bind("");
  runtime::SandboxStatus sandbox;
  sandbox.state = runtime::SandboxState::ready;
  node.worker->adopt(sandbox, {});
  Value second = node.api.find(kPod)->root();
  second.member("metadata").set("uid", "u2");
  CHECK_FALSE(node.allocations.reserve_ports("u2", corev1::Pod(second)));
  const PodPtr waiting(api::Object::make(second));
  CHECK(node.await(node.volumes.set_up(waiting, {})).has_error());
  node.volumes.forget("u1");
  CHECK(node.await(node.volumes.set_up(waiting, {})).has_value());
}

TEST_CASE("node checks: a volume is set up only once a container uses it") {
  for (const char* source : {"hostPath: {path: /absent, type: File}", "iscsi: {lun: 0}"}) {
    CheckingNode(source, "tty: false").started();
  }
  CheckingNode node("secret: {secretName: s}", "tty: false");
  node.started();
  const Value debug =
      yaml("{spec: {ephemeralContainers: [{name: d, " + kDemo + ", " + kMountV + "}]}}");
  REQUIRE(node.api.patch_now(kPod, debug).has_value());
  CHECK(node.events_of("FailedMount") > 0);
  CHECK(node.runtime.running() == 1);
  node.add(resources::kSecrets, "{metadata: {name: s, namespace: default}}");
  node.loop.run(2s);
  CHECK(node.runtime.running() == 2);
}

TEST_CASE("node checks: NoExecute taints, and resources besides CPU and memory") {
  const auto reason = [](const std::string& requests, const std::string& effect,
                         const std::string& fields = "") {
    CheckingNode node("emptyDir: {}", "resources: {requests: {" + requests + "}}", fields);
    const Value taints = yaml("{spec: {taints: [{key: k, effect: " + effect + "}]}}");
    REQUIRE(node.api.patch_now(resources::kNodes.at("", "n1"), taints).has_value());
    const auto other = typed_pod("{containers: [{resources: {requests: {a.io/b: '1'}}}]}");
    node.allocations.reserve_resources("other", requests_of(*other));
    node.start();
    return std::string(node.status()["reason"].as_string());
  };
  CHECK(reason("", "NoExecute") == "TaintToleration");
  CHECK(reason("", "NoExecute", "tolerations: [{operator: Exists}], ").empty());
  CHECK(reason("ephemeral-storage: 1Gi, a.io/unknown: '1'", "NoSchedule").empty());
  CHECK(reason("ephemeral-storage: 2Gi", "NoSchedule") == "OutOfephemeral-storage");
  CHECK(reason("hugepages-2Mi: 2Mi", "NoSchedule") == "OutOfhugepages-2Mi");
  CHECK(reason("a.io/b: '1'", "NoSchedule") == "OutOfa.io/b");

  Node rebooted("{nodeSelector: {a: b}, containers: [{name: a, " + kDemo + "}]}",
                "{startTime: '2020-01-01T00:00:00Z'}");
  const Value tainted =
      yaml("{metadata: {name: n1, labels: {a: b}}, spec: {taints: [{key: k, effect: NoExecute}]}}");
  REQUIRE(rebooted.api.create_now(resources::kNodes, tainted).has_value());
  rebooted.start();
  CHECK(rebooted.runtime.running() == 1);
}

TEST_CASE("node checks: the owner and the node of a ResourceClaim") {
  const auto prepares = [](const std::string& owner, const std::string& zone) {
    CheckingNode node("emptyDir: {}");
    node.add(client::ref_of<api::resourcev1::ResourceClaim>(),
             "{metadata: {name: c, namespace: default, ownerReferences: [{controller: true, uid: " +
                 owner + "}]}, status: {reservedFor: [{uid: u1}], allocation: {nodeSelector: " +
                 in_zone(zone) + "}}}");
    Value user = pod("{resourceClaims: [{name: r, resourceClaimTemplateName: t}]}");
    user.set("status", yaml("{resourceClaimStatuses: [{name: r, resourceClaimName: c}]}"));
    DraManager claims(node.loop.env, node.api, node.options);
    const PodPtr consumer(api::Object::make(user));
    if (!node.await(claims.prepare(consumer))) return false;
    REQUIRE(node.api.remove_now(resources::kNodes.at("", "n1")).has_value());
    CHECK(node.await(claims.prepare(consumer)).has_value());
    return true;
  };
  CHECK(prepares("u1", "a"));
  CHECK_FALSE(prepares("u2", "a"));
  CHECK_FALSE(prepares("u1", "b"));
}

TEST_CASE("node checks: a NUL does not end a path") {
  const std::pair<std::string, std::string> cases[] = {
      {R"(hostPath: {path: "/tmp/..\0"})", kMountV},
      {R"(downwardAPI: {items: [{path: "a\0", fieldRef: {fieldPath: metadata.name}}]})", kMountV},
      {R"(nfs: {server: "\0", path: /})", kMountV},
      {"emptyDir: {}", R"(volumeMounts: [{name: v, mountPath: "/v\0"}])"},
      {"emptyDir: {}", R"(volumeMounts: [{name: v, mountPath: /v, subPath: "a/..\0"}])"},
      {"emptyDir: {}", kMountV + R"(, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v,
           path: "a\0", key: A, optional: true}}}])"}};
  for (const auto& [source, use] : cases) {
    INFO(source << use);
    CHECK(CheckingNode(source, use).refuses("NUL"));
  }
  const std::string probe = R"(readinessProbe: {tcpSocket: {host: "127.0.0.1\0", port: 1}})";
  CHECK(CheckingNode("emptyDir: {}", probe).reports("NUL"));
  const CheckingNode node(kClaim);
  fs::create_directories(node.options.storage_dir + "/.released/a_old");
  const Value volume = yaml(R"({spec: {claimRef: {namespace: a}}, metadata: {name: new, annotations:
      {skiff.io/directory: unused, skiff.io/restore-from-volume: "old\0"}}})");
  CHECK(restore_volume(node.options.storage_dir, corev1::PersistentVolume(volume)).has_error());
}

TEST_CASE("node checks: a pod's special files and leases") {
  CheckingNode node("emptyDir: {}");
  const std::string fifo = node.started().mounts[0].host_path + "/fifo";
  REQUIRE(::mkfifo(fifo.c_str(), 0600) == 0);
  const PodPtr user = node.worker->pod();
  CHECK(node.await(node.volumes.read_file(user, "v", "fifo")).has_error());

  const std::string directory = node.volumes.pod_directory("u1");
  const UniqueFd hosts(::open((directory + "/etc-hosts").c_str(), O_RDONLY | O_CLOEXEC));
  REQUIRE(::fcntl(hosts.get(), F_SETSIG, SIGURG) == 0);  // ignored by default
  REQUIRE(::fcntl(hosts.get(), F_SETLEASE, F_RDLCK) == 0);
  // A blocking open would succeed, after the kernel has broken the lease.
  CHECK(write_container_files(directory, *user, find_container(*user, "a"), 1, {}, "").has_error());
}

}  // namespace
}  // namespace skiff::kubelet::node_checks_test
