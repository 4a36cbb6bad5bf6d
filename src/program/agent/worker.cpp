#include "skiff/program/agent/worker.hpp"
#include "skiff/lib/linux/kernel.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "balancer_ports.hpp"
#include "image_preload.hpp"
#include "skiff/api/wellknown/autonomous_node.hpp"
#include "skiff/api/wellknown/cluster_versions.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/nftables.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/node/kubelet/memory_dir.hpp"
#include "skiff/node/network/policies.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/daemon/shutdown.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::agent {
namespace {

constexpr const char* kDemoImage = "skiff/demo:latest";

runtime::ImageConfig demo_image() {
  return runtime::ImageConfig{.entrypoint = {"/skiff", "demo"}, .working_dir = "/"};
}

http::TlsServerOptions kubelet_tls(const joining::KubeletIdentity& identity) {
  return http::TlsServerOptions{.identity = joining::tls_identity(identity.serving),
                                .client_ca_pem = identity.client_ca_pem};
}

NodeProblems::Problem check_pods_on_disk(const std::string& memory_dir) {
  const std::size_t pods = kubelet::count_pods_on_disk(memory_dir);
  if (pods == 0) return {};
  return {
      fmt::format("an earlier release has left Secret volumes on disk, for {} of the pods", pods),
      "delete the pods that started before the upgrade, or drain the node"};
}

// As upstream's kubelet, unless whoever started skiff has chosen a score. Containers set their own.
void protect_from_oom_killer() {
  constexpr const char* kScoreFile = "/proc/self/oom_score_adj";
  if (const auto score = files::read(kScoreFile); !score || *score != "0\n") return;
  if (const int r = sys::real_system().write_file(kScoreFile, "-999"); r < 0) {
    log::info("agent", "skiff is not protected from the OOM killer; that needs CAP_SYS_RESOURCE",
              {{"error", sys::error_text(-r)}});
  }
}

// CSI driver manifests mount /var/lib/kubelet, so alias `root` there unless another kubelet uses
// that path.
std::string ensure_kubelet_alias(const std::string& root, bool is_default_data_dir) {
  constexpr const char* kStandardRoot = "/var/lib/kubelet";
  std::error_code ec;
  if (is_default_data_dir &&
      !std::filesystem::exists(std::filesystem::symlink_status(kStandardRoot, ec))) {
    // Relative, so that it also resolves in a pod that mounts the host's root at /host.
    const auto target = std::filesystem::relative(root, "/var/lib", ec);
    std::filesystem::create_directory_symlink(target, kStandardRoot, ec);
  }
  return std::filesystem::equivalent(root, kStandardRoot, ec) ? kStandardRoot : "";
}

// Log collectors expect /var/log/pods, which is not writable on every host.
std::string ensure_pod_log_dir(const std::string& data_dir) {
  constexpr const char* kStandard = "/var/log/pods";
  (void)sys::create_host_directories(kStandard);
  if (::access(kStandard, W_OK) == 0) return kStandard;
  std::string fallback = data_dir + "/logs/pods";
  log::warn("agent", "/var/log/pods is not writable; log collectors need a custom path",
            {{"path", fallback}});
  return fallback;
}

bool changes_host(const daemon::NodeOptions& options) {
  return ::geteuid() == 0 && !(options.disabled("kubelet") && options.disabled("proxy"));
}

Task<void> restart_kubelet(kubelet::Kubelet* kubelet, TaskGroup* group) {
  const Result<void> started = co_await kubelet->start(*group);
  if (!started) throw std::runtime_error(started.error().message);
}

}  // namespace

Worker::Worker(Env env, daemon::ExitStack& exits, const daemon::NodeOptions& node,
               WorkerOptions options, WorkerAddresses addresses, client::Client& client,
               client::Client* informer_client)
    : env_(env),
      exits_(exits),
      node_(node),
      options_(std::move(options)),
      addresses_(std::move(addresses)),
      client_(client),
      informers_(component_env(env, "node-informers"),
                 informer_client != nullptr ? *informer_client : client),
      problems_(env, client, node.node_name) {
  cmdutil::StatusWarnings of_features;
  for (const auto& feature : node.features) feature->add_node_problems(node, of_features);
  for (NodeProblems::Problem& problem : of_features) problems_.add(std::move(problem));
}
Worker::~Worker() = default;

Task<Result<void>> Worker::make(const joining::KubeletIdentity& identity) {
  if (node_.disabled("kubelet") && ::geteuid() != 0) {
    log::info("agent", "running without root: the service proxy and the Ingress proxy are off");
    co_return Result<void>();
  }
  if (kubelet_only()) serving::end_processes(serving_host(node_.data_dir));
  if (!node_.disabled("kubelet"))
    reclaim_port(node_.data_dir, node_.bind_address, node_.kubelet_port);
  if (changes_host(node_)) {
    begin_host_record(node_.data_dir);
    disable_route_localnet();  // until the proxy has written its rules
  }
  const bool has_pod_network = node_.runs_pod_network();
  if (kubelet_only()) {
    nftables_ = false;  // all rules are the cluster's
  } else if (has_pod_network || !node_.disabled("proxy")) {
    SKIFF_CO_CHECK(detect_nftables());
  }
  if (has_pod_network && node_.cluster.uses_cni() && !kubelet_only())
    component_pods_ = std::make_unique<NodeComponentPods>(env_, node_.node_name);
  if (!node_.disabled("proxy")) {
    watch_server_addresses();
    make_proxy();
  }
  if (!kubelet_only()) make_feature_controllers();
  if (!node_.disabled("kubelet")) {
    if (const Result<void> open = make_dns(); !open) {
      log::warn("agent", "failed to start cluster DNS; pods on this node cannot resolve Services",
                {{"error", open.error()}});
      problems_.add({"cluster DNS is not running: " + open.error().message, kRestartAdvice});
    }
    SKIFF_CO_CHECK(co_await make_kubelet(identity));
    if (kubelet_) add_problem_sources();
  }
  if (!dns_) serving::end_processes(serving_host(node_.data_dir), dns::kCommand);
  // The rules of a component that an earlier run had enabled would become stale. A server without
  // pods may share its host with another node, so it leaves them alone.
  if (pod_network() == nullptr || !nftables_) co_return Result<void>();
  for (const auto& [enabled, table] :
       {std::pair(proxy_ != nullptr, "skiff-proxy"),
        std::pair(policies_ != nullptr, "skiff-policy"), std::pair(dns_ != nullptr, "skiff-dns")}) {
    const Result<void> removed = enabled ? Result<void>() : nft::delete_ip_tables(table);
    if (!removed) log::warn("agent", "failed to delete stale rules", {{"error", removed.error()}});
  }
  co_return Result<void>();
}

void Worker::add_problem_sources() {
  client::ListOptions readable;  // upstream's Node authorizer lets a node read only itself
  if (kubelet_only()) readable.field_selector = "metadata.name=" + node_.node_name;
  problems_.expect_node(client::TypedInformer<api::corev1::Node>(informers_, readable));
  if (kubelet_only() && options_.kubelet.cluster_dns.empty()) {
    const NodeProblems::Problem problem{
        "pods use the host's name servers, because there is no Service kube-system/kube-dns",
        "restart skiff once it exists, or set --cluster-dns"};
    log::warn("agent", problem.what, {{"advice", problem.advice}});
    problems_.add(problem);
  }
  // A rootless node has no cgroups at all, which `skiff up` reports.
  if (const sys::Finding cgroups = check_cgroup_controllers();
      !cgroups.ok && sys::user_range().maps_all_uids) {
    log::warn("agent", cgroups.detail, {{"advice", cgroups.advice}});
    problems_.add({cgroups.detail, cgroups.advice});
  }
  const auto retried_problem = [](const char* what, const std::string& error) {
    return NodeProblems::Problem{error.empty() ? "" : what + error,
                                 "remove the cause; skiff retries"};
  };
  problems_.add_source([this, retried_problem] {
    return retried_problem("failed to write the rules for Services: ",
                           proxy_ ? proxy_->failure() : "");
  });
  problems_.add_source([this]() -> NodeProblems::Problem {
    const std::string machines = kubelet_ ? kubelet_->duplicate_machines() : "";
    if (machines.empty()) return {};
    return {"two machines run as this node, and both run its pods: " + machines,
            "on the one with the cloned disk, uninstall skiff with its data, and join under "
            "another name"};
  });
  problems_.add_source([this]() -> NodeProblems::Problem {
    return {kubelet_ ? kubelet_->disk_problems() : "", "check that disk, and free space on it"};
  });
  problems_.add_source([this] { return check_pods_on_disk(options_.kubelet.memory_dir); });
  if (!network_) return;
  problems_.add_source([this]() -> NodeProblems::Problem {
    if (env_.metrics == nullptr || network::policy_sync_failing(*env_.metrics).value() == 0)
      return {};
    return {"failed to write the rules for NetworkPolicies, so they may not be enforced",
            "remove the cause, which that node's log names; skiff retries"};
  });
  problems_.report_overlap_with(node_.cluster.cluster_cidr);
  problems_.report_overlap_with(node_.cluster.service_cidr);
  problems_.add_source([this] {
    if (!network_->ready() || !network_->failure().empty()) return NodeProblems::Problem();
    if (const std::string route = network_->conflicting_route(); !route.empty()) {
      return NodeProblems::Problem{
          fmt::format("the route {} takes traffic for this node's pods", route),
          "remove it from the host's network settings, and run: ip route del " + route};
    }
    return check_route_to_pods(network_->gateway(), node_.cluster.cluster_cidr);
  });
  problems_.add_source([this, retried_problem] {
    return retried_problem("failed to restore the pod network: ", network_->failure());
  });
  problems_.add_source([this, retried_problem] {
    return retried_problem("failed to install the CNI plugin: ", extensible_network_->failure());
  });
  problems_.add_source([this, retried_problem] {
    return retried_problem("failed to add routes to other nodes: ",
                           routes_ ? routes_->failure() : "");
  });
}

Task<Result<void>> Worker::start(TaskGroup& group) {
  if (changes_host(node_)) exits_.defer(disable_route_localnet);
  if (test_pods_) {
    // A slow runtime must not use up the time for the shutdown. The next start removes the rest.
    exits_.defer_task(
        "test pods", [this] { return race(test_pods_->remove_pods(), env_.clock->sleep_for(5s)); });
  }
  exits_.defer_join("node components", group);
  supervise(env_, "node-informers", group, [this](TaskGroup& tasks) { informers_.start(tasks); });
  supervise(component_env(env_, "proxy"), group, &proxy_, [this] {
    make_proxy();
    return Result<void>();
  });
  supervise(component_env(env_, "dns"), group, &dns_, [this] { return make_dns(); });
  for (FeatureController& entry : feature_controllers_) {
    supervise(entry.context.env, group, &entry.instance, [&entry] {
      entry.create();
      return Result<void>();
    });
  }
  // These keep their state, which the kubelet uses.
  supervise(env_, "pod-network", group, [this](TaskGroup& tasks) {
    if (pod_cidr_) pod_cidr_->start(tasks);
    if (cni_) cni_->start(tasks);
    if (network_) network_->watch(tasks);
    if (extensible_network_) extensible_network_->start(tasks);
    if (firewall_) firewall_->start(tasks);
    if (routes_) routes_->start(tasks);
  });
  supervise(env_, "network-policy", group, [this](TaskGroup& tasks) {
    if (policies_) policies_->start(tasks);
  });
  if (runtime_) {
    supervise(env_, "runtime", group, [this, first = true](TaskGroup& tasks) mutable {
      if (!std::exchange(first, false)) tasks.spawn("resync", runtime_->resync());
    });
  }
  if (kubelet_) SKIFF_CO_CHECK(co_await start_kubelet(&group));
  supervise(env_, "node-problems", group, [this](TaskGroup& tasks) {
    tasks.spawn("node problems", problems_.run());
    if (test_pods_) tasks.spawn("test pods", test_pods_->remove_expired());
  });
  if (preload_) {
    supervise(env_, "image-preload", group, [this](TaskGroup& tasks) {
      tasks.spawn("preload images", preload_->run(&node_images()));
    });
  }
  co_return Result<void>();
}

// A new kubelet adopts the running pods, as after a restart of the process.
Task<Result<void>> Worker::start_kubelet(TaskGroup* parent) {
  Lifecycle lifecycle;
  // The first start is awaited below, so that its error fails the process.
  lifecycle.start = [this, first = true](TaskGroup& tasks) mutable {
    if (!std::exchange(first, false)) tasks.spawn("start", restart_kubelet(kubelet_.get(), &tasks));
  };
  lifecycle.stop = [this] { return stop_kubelet(); };
  exits_.defer_task("the kubelet", lifecycle.stop);
  lifecycle.destroy = [this] { kubelet_.reset(); };
  lifecycle.create = [this] {
    create_kubelet();
    return Result<void>();
  };
  return kubelet_->start(supervise(component_env(env_, "kubelet"), *parent, std::move(lifecycle)));
}

void Worker::create_kubelet() {
  const Env env = component_env(env_, "kubelet");
  const ComponentScope scope(env);
  network::PodNetwork* network = pod_network();
  if (options_.wrap_pod_network && network != nullptr) {
    if (!wrapped_network_) wrapped_network_ = options_.wrap_pod_network(env_, *network);
    network = wrapped_network_.get();
  }
  if (component_pods_ && network != nullptr) {
    component_pods_->set_network(*std::exchange(network, component_pods_.get()));
    options_.kubelet.builtin_pods = component_pods_->manifests();
  }
  kubelet_ = std::make_unique<kubelet::Kubelet>(env, client_, informers_, *runtime_, node_images(),
                                                network, options_.kubelet);
}

std::set<std::string> Worker::running_pods() const {
  return runtime_ ? kubelet::running_api_pods(*runtime_) : std::set<std::string>();
}

Task<void> Worker::kill_pods() {
  if (kubelet_) co_await kubelet_->kill_pods();
}

Task<void> Worker::kill_pods_on_host_shutdown() {
  if (!kubelet_) co_return;
  const bool shutting_down =
      co_await env_.blocking->run([] { return daemon::host_shutting_down(); });
  if (!shutting_down) log::info("agent", "pods keep running");
  if (shutting_down) co_await kubelet_->kill_pods();
}

Task<void> Worker::stop_kubelet() {
  if (kubelet_) co_await kubelet_->stop();
}

void Worker::set_identity(const joining::KubeletIdentity& identity) {
  options_.kubelet.tls = kubelet_tls(identity);
  options_.kubelet.client_identity = joining::tls_identity(identity.client);
  if (!kubelet_) return;
  if (const auto ok =
          kubelet_->set_tls(kubelet_tls(identity), joining::tls_identity(identity.client));
      !ok) {
    log::error("agent", "failed to reload the kubelet serving certificate",
               {{"error", ok.error()}});
  }
}

void Worker::FeatureController::create() {
  const ComponentScope scope(context.env);
  instance = descriptor.make(context);
}

void Worker::make_feature_controllers() {
  Feature::Controllers descriptors;
  if (!node_.disabled("kubelet")) {
    descriptors.push_back({"load-balancer-ports", "", [this](controllers::Context context) {
                             return make_balancer_ports(context, node_.node_name);
                           }});
  }
  for (const auto& feature : node_.features) feature->add_node_controllers(node_, descriptors);
  for (const controllers::ControllerDescriptor& descriptor : descriptors) {
    const controllers::Context context{component_env(env_, descriptor.name), &client_, &informers_,
                                       nullptr, component_pods_.get()};
    feature_controllers_.push_back({descriptor, context, nullptr});
    feature_controllers_.back().create();
  }
}

Task<Result<void>> Worker::open_images() {
  for (bool reported = false;; reported = true) {
    SKIFF_CO_TRY(const bool locked, try_lock_images(node_.data_dir));
    if (locked) break;
    if (!reported)
      log::info("agent", "waiting for another skiff process to release the image store lock");
    co_await env_.clock->sleep_for(100ms);
  }
  options_.images.root = node_.data_dir + "/images";
  options_.images.archives = node_.data_dir + "/preload";
  options_.images.report_damage = [dir = node_.data_dir](const auto& path, const auto& what) {
    daemon::report_repair(dir, "images", what + daemon::keep_damaged_file(dir, path, "images"));
  };
  images_ = std::make_unique<runtime::ImageStore>(component_env(env_, "images"), options_.images);
  runtime::ImageConfig demo = demo_image();
  std::error_code ec;
  const std::string program = std::filesystem::read_symlink("/proc/self/exe", ec);
  images_->register_builtin(kDemoImage, demo_executable(program), std::move(demo));
  if (component_pods_) {
    images_->register_builtin(runtime::kPauseImage, demo_executable(program),
                              runtime::ImageConfig{.entrypoint = {"/skiff", kPauseCommand}});
  }
  SKIFF_CO_CHECK(co_await images_->open());
  preload_ = std::make_unique<ImagePreload>(env_, options_.images.archives);
  problems_.add_source([this] { return preload_->problem(); });
  options_.kubelet.wait_for_images = [this] { return preload_->wait_for_archives(); };
  exits_.defer_task("the image store", [this] { return images_->stop(); });
  co_return Result<void>();
}

Task<Result<void>> Worker::make_runtime() {
  const Env env = component_env(env_, "runtime");
  const std::string& socket = options_.runtime_socket;
  if (!uses_cri()) SKIFF_CO_CHECK(sys::check_kernel());
  SKIFF_CO_CHECK(co_await open_images());
  SKIFF_CO_CHECK(
      co_await env_.blocking->run([this] { return check_checkpoint_formats(node_.data_dir); }));
  co_await env_.blocking->run([this] { discard_damaged_checkpoints(node_.data_dir); });
  SKIFF_CO_CHECK(co_await switch_runtime(env, node_.data_dir, socket));
  if (uses_cri()) {
    const runtime::RemoteOptions remote = remote_options(node_.data_dir, socket);
    SKIFF_CO_TRY(cri_images_,
                 runtime::make_remote_images(env, remote, options_.images.default_registry));
  }
  auto created = make_node_runtime(env, node_.data_dir, socket);
  options_.kubelet.memory_dir = daemon::runtime_state_dir(node_.data_dir) + "/volumes";
  if (created) {
    const Result<void> mounted = co_await env_.blocking->run(
        [this] { return kubelet::mount_memory_dir(options_.kubelet.memory_dir); });
    if (!mounted) {
      co_await (*created)->close();
      created = mounted.error();
    }
  }
  if (!created) {
    log::warn(
        "agent",
        "failed to start the container runtime; no pods will run on this node; run skiff check",
        {{"error", created.error()}});
    problems_.add(
        {"the container runtime failed to start: " + created.error().message, kRestartAdvice});
    co_return Result<void>();
  }
  runtime_ = std::move(*created);
  exits_.defer_task("the container runtime", [this] { return runtime_->close(); });
  SKIFF_CO_CHECK(co_await runtime_->recover());
  node_images().set_in_use([runtime = runtime_.get()](const std::string& image_id) {
    return std::ranges::any_of(runtime->list_containers(), [&](const runtime::ContainerStatus& c) {
      const auto& mounted = c.config.volume_images;
      return c.config.image_id == image_id || std::ranges::count(mounted, image_id) != 0;
    });
  });
  co_return Result<void>();
}

Task<Result<void>> Worker::make_kubelet(const joining::KubeletIdentity& identity) {
  protect_from_oom_killer();
  SKIFF_CO_CHECK(co_await make_runtime());
  if (!runtime_) co_return Result<void>();
  if (!node_.disabled("network")) SKIFF_CO_CHECK(co_await make_network());

  kubelet::Options& o = options_.kubelet;
  o.node_name = node_.node_name;
  o.node_ip = node_.node_ip();
  o.second_node_ip = node_.second_node_ip();
  for (const auto& ip : node_.external_ips) o.external_ips.push_back(ip.to_string());
  o.root_dir = node_.data_dir + "/kubelet";
  o.storage_dir = node_.data_dir + "/storage";
  const std::set<std::string> disks = o.storage_dirs();
  o.node_annotations[wellknown::local_path::kNodePaths] =
      disks.size() > 1 ? join(std::vector(disks.begin(), disks.end()), ",") : "";
  o.image_dir = options_.images.root;
  o.layer_dir = node_.data_dir + "/runtime";
  if (o.cluster_dns == WorkerOptions::kFromCluster) {
    o.cluster_dns =
        kubelet_only() ? addresses_.cluster_dns : daemon::comma_separated(node_.cluster_dns());
  }
  if (!node_.cluster.nameservers.empty())
    o.cluster_dns = daemon::comma_separated(node_.cluster.nameservers);
  o.policies = options_.static_pods_only ? nullptr : policies_.get();
  if (o.cluster_domain == WorkerOptions::kFromCluster) o.cluster_domain = node_.cluster.domain;
  o.version = daemon::kubernetes_version();
  o.default_registry = options_.images.default_registry;
  if (o.upstream_cluster) o.api_clients.clear();  // the cluster authorizes its API server
  if (!o.upstream_cluster) add_network_annotations(o);
  o.node_annotations[wellknown::kAutonomousNode] = o.autonomous ? "true" : "";
  o.node_annotations[wellknown::kClusterVersionsAnnotation] =
      wellknown::cluster_versions_annotation();
  if (!node_.agent) o.node_labels = {{"node-role.kubernetes.io/control-plane", ""}};
  for (const auto& [key, value] : options_.labels) o.node_labels[key] = value;
  o.port = node_.kubelet_port;
  o.bind_address = node_.bind_address.to_string();
  o.tls = kubelet_tls(identity);
  o.client_identity = joining::tls_identity(identity.client);
  std::error_code ec;
  std::filesystem::create_directories(o.root_dir, ec);
  o.root_alias = ensure_kubelet_alias(o.root_dir, node_.data_dir == cmdutil::default_data_dir());
  if (o.log_dir.empty()) o.log_dir = ensure_pod_log_dir(node_.data_dir);
  // The kubelet would create them without a record. It reports a failure for each pod.
  (void)sys::create_host_directories(o.log_dir);
  (void)sys::create_host_directories(std::filesystem::path(o.log_dir).parent_path() / "containers");
  o.reuse_last_image = o.autonomous || !node_.agent || o.always_keep_last_image;
  const Result<void> limited = co_await runtime_->limit_all_pods(kubelet::limits_of_all_pods(o));
  if (!limited)
    log::warn("agent", "failed to enforce the reserved resources", {{"error", limited.error()}});
  if (!kubelet_only()) make_test_pods(kDemoImage);
  create_kubelet();
  exits_.defer([this] { kubelet_.reset(); });  // before its runtime is closed
  co_return Result<void>();
}

}  // namespace skiff::agent
