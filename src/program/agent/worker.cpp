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
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/node/network/policy_metrics.hpp"
#include "skiff/node/runtime/pause_image.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/agent/images_lock.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/daemon/zpages.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::agent {
namespace {

constexpr const char* kDemoImage = "skiff/demo:latest";

runtime::ImageConfig demo_image() {
  runtime::ImageConfig config;
  config.entrypoint = {"/skiff", "demo"};
  config.working_dir = "/";
  config.exposed_ports = {"8080/tcp"};
  return config;
}

http::TlsServerOptions kubelet_tls(const joining::KubeletIdentity& identity) {
  http::TlsServerOptions tls;
  tls.identity = joining::tls_identity(identity.serving);
  tls.client_ca_pem = identity.client_ca_pem;
  return tls;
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

// Applies the KubeletConfiguration file, then the flags.
Result<void> configure(const daemon::ServerOptions& options, kubelet::Options& o) {
  o.eviction_hard =
      kubelet::default_eviction_hard(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE));
  if (!options.kubelet_config.empty()) {
    const auto text = files::read(options.kubelet_config);
    if (!text) return annotate(text.error(), "--kubelet-config");
    const auto ignored = kubelet::read_configuration(*text, o);
    if (!ignored) return annotate(ignored.error(), options.kubelet_config);
    std::string names;
    for (const std::string& name : *ignored) names += (names.empty() ? "" : ", ") + name;
    if (!names.empty()) {
      log::warn("agent", "ignoring unsupported KubeletConfiguration fields", {{"fields", names}});
    }
  }
  if (options.seccomp_default) o.seccomp_default = true;
  o.pod_security = options.node_pod_security_level;
  if (o.pod_security != api::pod_security::Level::privileged) o.node_log_dir.clear();
  if (!options.nameservers.empty()) o.cluster_dns = options.nameservers;
  if (o.log_dir.empty()) o.log_dir = ensure_pod_log_dir(options.data_dir);
  // The kubelet would create them without a record. It reports a failure for each pod.
  (void)sys::create_host_directories(o.log_dir);
  (void)sys::create_host_directories(std::filesystem::path(o.log_dir).parent_path() / "containers");
  if (!options.credential_providers.empty()) {
    auto read = kubelet::read_credential_providers(options.credential_providers,
                                                   options.credential_provider_dir);
    if (!read) return annotate(read.error(), "--image-credential-provider-config");
    o.credential_providers = std::move(*read);
  }
  for (const std::string& label : options.node_labels) {
    const std::size_t equals = label.find('=');
    o.node_labels[label.substr(0, equals)] = label.substr(equals + 1);
  }
  o.node_taints.insert(o.node_taints.end(), options.node_taints.begin(), options.node_taints.end());
  return {};
}

Result<void> add_registries(const std::string& given, runtime::ImageOptions& options) {
  const std::string path = given.empty() ? "/etc/skiff/registries.yaml" : given;
  const auto text = files::read(path);
  if (!text && given.empty() && text.error().code == Code::not_found) return {};
  if (!text) return annotate(text.error(), "--registries");
  const Result<void> read = runtime::read_registries(*text, options);
  return read ? read : Result<void>(annotate(read.error(), path));
}

bool changes_host(const daemon::ServerOptions& options) {
  return ::geteuid() == 0 && !(options.disabled("kubelet") && options.disabled("proxy"));
}

Task<void> restart_kubelet(kubelet::Kubelet* kubelet, TaskGroup* group) {
  const Result<void> started = co_await kubelet->start(*group);
  if (!started) throw std::runtime_error(started.error().message);
}

}  // namespace

Worker::Worker(Env env, daemon::ExitStack& exits, const daemon::ServerOptions& options,
               WorkerAddresses addresses, client::Client& client, client::Client* informer_client)
    : env_(env),
      exits_(exits),
      options_(options),
      addresses_(std::move(addresses)),
      client_(client),
      informers_(component_env(env, "node-informers"),
                 informer_client != nullptr ? *informer_client : client),
      problems_(env, client, options.node_name) {}
Worker::~Worker() = default;

Task<Result<void>> Worker::make(const joining::KubeletIdentity& identity) {
  if (options_.disabled("kubelet") && ::geteuid() != 0) {
    log::info("agent", "running without root: the service proxy and the Ingress proxy are off");
    co_return Result<void>();
  }
  if (changes_host(options_)) {
    begin_host_record(options_.data_dir);
    disable_route_localnet();  // until the proxy has written its rules
  }
  const bool has_pod_network = !options_.disabled("kubelet") && !options_.disabled("network");
  if (options_.kubelet_only()) {
    nftables_ = false;  // all rules are the cluster's
  } else if (has_pod_network || !options_.disabled("proxy")) {
    SKIFF_CO_CHECK(detect_nftables());
  }
  if (has_pod_network && options_.pod_network == "cni" && !options_.kubelet_only())
    component_pods_ = std::make_unique<NodeComponentPods>(env_, options_.node_name);
  if (!options_.disabled("proxy")) {
    watch_server_addresses();
    make_proxy();
  }
  if (!options_.kubelet_only()) make_feature_controllers();
  if (!options_.disabled("kubelet")) {
    if (const Result<void> open = make_dns(); !open) {
      log::warn("agent", "failed to start cluster DNS; pods on this node cannot resolve Services",
                {{"error", open.error()}});
      problems_.add({"cluster DNS is not running: " + open.error().message, kRestartAdvice});
    }
    SKIFF_CO_CHECK(co_await make_kubelet(identity));
    if (kubelet_) add_problem_sources();
  }
  // The rules of a component that an earlier run had enabled would become stale. A server without
  // pods may share its host with another node, so it leaves them alone.
  if (pod_network() == nullptr || !nftables_) co_return Result<void>();
  for (const auto& [enabled, table] :
       {std::pair(proxy_ != nullptr, "skiff-proxy"),
        std::pair(policies_ != nullptr, "skiff-policy"), std::pair(dns_ != nullptr, "skiff-dns")}) {
    const Result<void> removed = enabled ? Result<void>() : remove_ipv4_and_ipv6_tables(table);
    if (!removed) log::warn("agent", "failed to delete stale rules", {{"error", removed.error()}});
  }
  co_return Result<void>();
}

void Worker::add_problem_sources() {
  client::ListOptions readable;  // upstream's Node authorizer lets a node read only itself
  if (options_.kubelet_only()) readable.field_selector = "metadata.name=" + options_.node_name;
  problems_.expect_node(client::TypedInformer<api::corev1::Node>(informers_, readable));
  if (options_.kubelet_only() && kubelet_options_.cluster_dns.empty()) {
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
  if (!network_) return;
  problems_.add_source([this]() -> NodeProblems::Problem {
    if (env_.metrics == nullptr || network::policy_sync_failing(*env_.metrics).value() == 0)
      return {};
    return {"failed to write the rules for NetworkPolicies, so they may not be enforced",
            "remove the cause, which that node's log names; skiff retries"};
  });
  problems_.report_overlap_with(addresses_.cluster);
  problems_.report_overlap_with(addresses_.service);
  problems_.add_source([this] {
    if (!network_->ready() || !network_->failure().empty()) return NodeProblems::Problem();
    return check_route_to_pods(network_->gateway(), addresses_.cluster);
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
  if (changes_host(options_)) exits_.defer(disable_route_localnet);
  if (test_pods_) exits_.defer_task("test pods", [this] { return test_pods_->remove_pods(); });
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
  if (images_open_) {
    supervise(env_, "image-preload", group, [this](TaskGroup& tasks) {
      tasks.spawn("preload images",
                  preload_images(env_, &node_images(), &problems_, options_.data_dir + "/preload"));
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
  if (component_pods_ && network != nullptr) {
    component_pods_->set_network(*std::exchange(network, component_pods_.get()));
    kubelet_options_.builtin_pods = component_pods_->manifests();
  }
  kubelet_ = std::make_unique<kubelet::Kubelet>(env, client_, informers_, *runtime_, node_images(),
                                                network, kubelet_options_);
}

Task<void> Worker::kill_pods() {
  if (kubelet_) co_await kubelet_->kill_pods();
}

Task<void> Worker::kill_pods_on_host_shutdown() {
  if (!kubelet_) co_return;
  const bool shutting_down =
      co_await env_.blocking->run([] { return daemon::host_shutting_down(); });
  if (shutting_down) co_await kubelet_->kill_pods();
}

Task<void> Worker::stop_kubelet() {
  if (kubelet_) co_await kubelet_->stop();
}

void Worker::set_identity(const joining::KubeletIdentity& identity) {
  kubelet_options_.tls = kubelet_tls(identity);
  kubelet_options_.client_identity = joining::tls_identity(identity.client);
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
  if (!options_.disabled("kubelet")) {
    descriptors.push_back({"load-balancer-ports", "", [this](controllers::Context context) {
                             return make_balancer_ports(context, options_.node_name);
                           }});
  }
  for (const auto& feature : options_.features)
    feature->add_node_controllers(options_, descriptors);
  for (const controllers::ControllerDescriptor& descriptor : descriptors) {
    const controllers::Context context{component_env(env_, descriptor.name), &client_, &informers_,
                                       nullptr, component_pods_.get()};
    feature_controllers_.push_back({descriptor, context, nullptr});
    feature_controllers_.back().create();
  }
}

Task<Result<void>> Worker::open_images() {
  for (bool reported = false;; reported = true) {
    SKIFF_CO_TRY(const bool locked, try_lock_images(options_.data_dir));
    if (locked) break;
    if (!reported)
      log::info("agent", "waiting for another skiff process to release the image store lock");
    co_await env_.clock->sleep_for(100ms);
  }
  runtime::ImageOptions image_options;
  image_options.root = options_.data_dir + "/images";
  image_options.default_registry = options_.default_registry;
  SKIFF_CO_CHECK(add_registries(options_.registries, image_options));
  images_ = std::make_unique<runtime::ImageStore>(component_env(env_, "images"),
                                                  std::move(image_options));
  runtime::ImageConfig demo = demo_image();
  std::error_code ec;
  const std::string program = std::filesystem::read_symlink("/proc/self/exe", ec);
  images_->register_builtin(kDemoImage, demo_executable(program), std::move(demo));
  if (component_pods_) {
    runtime::ImageConfig pause;
    pause.entrypoint = {"/skiff", kPauseCommand};
    images_->register_builtin(runtime::kPauseImage, demo_executable(program), std::move(pause));
  }
  SKIFF_CO_CHECK(co_await images_->open());
  images_open_ = true;
  exits_.defer_task("the image store", [this] { return images_->stop(); });
  co_return Result<void>();
}

Task<Result<void>> Worker::make_runtime() {
  const Env env = component_env(env_, "runtime");
  const std::string& socket = options_.container_runtime_socket;
  if (!uses_cri()) SKIFF_CO_CHECK(sys::check_kernel());
  SKIFF_CO_CHECK(co_await open_images());
  SKIFF_CO_CHECK(co_await switch_runtime(env, options_.data_dir, socket));
  if (uses_cri()) {
    const runtime::RemoteOptions remote = remote_options(options_.data_dir, socket);
    SKIFF_CO_TRY(cri_images_, runtime::make_remote_images(env, remote, options_.default_registry));
  }
  auto created = make_node_runtime(env, options_.data_dir, socket);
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
  SKIFF_CO_CHECK(co_await make_runtime());
  if (!runtime_) co_return Result<void>();
  if (!options_.disabled("network")) SKIFF_CO_CHECK(co_await make_network());

  kubelet::Options o;
  o.node_name = options_.node_name;
  o.node_ip = options_.node_ip;
  o.second_node_ip = options_.second_node_ip;
  o.external_ips = options_.node_external_ips;
  o.root_dir = options_.data_dir + "/kubelet";
  o.storage_dir = options_.data_dir + "/storage";
  o.memory_dir = daemon::runtime_state_dir(options_.data_dir) + "/volumes";
  o.node_log_dir = "/var/log";
  o.deleted_volume_retention = options_.deleted_volume_age;
  o.cluster_dns = options_.kubelet_only() ? addresses_.cluster_dns : options_.cluster_dns();
  o.policies = policies_.get();
  o.static_pods = options_.data_dir + "/static-pods";
  o.cluster_domain = options_.cluster_domain;
  o.version = daemon::kubernetes_version();
  o.default_registry = options_.default_registry;
  o.upstream_cluster = options_.kubelet_only();
  if (o.upstream_cluster) o.api_clients.clear();  // the cluster authorizes its API server
  if (!o.upstream_cluster) add_network_annotations(o);
  o.zpages = daemon::kubelet_zpages(env_.clock, &options_);
  o.autonomous = options_.autonomous;
  o.node_annotations[wellknown::kAutonomousNode] = options_.autonomous ? "true" : "";
  o.node_annotations[wellknown::kClusterVersionsAnnotation] =
      wellknown::cluster_versions_annotation();
  if (!options_.agent) o.node_labels = {{"node-role.kubernetes.io/control-plane", ""}};
  o.port = static_cast<std::uint16_t>(options_.kubelet_port);
  o.bind_address = options_.bind_address;
  o.tls = kubelet_tls(identity);
  o.client_identity = joining::tls_identity(identity.client);
  std::error_code ec;
  std::filesystem::create_directories(o.root_dir, ec);
  o.root_alias = ensure_kubelet_alias(o.root_dir, options_.data_dir == cmdutil::default_data_dir());
  SKIFF_CO_CHECK(configure(options_, o));
  o.reuse_last_image =
      options_.autonomous || !options_.agent || o.node_labels.contains(wellknown::kLocalCluster);
  const Result<void> limited = co_await runtime_->limit_all_pods(kubelet::limits_of_all_pods(o));
  if (!limited)
    log::warn("agent", "failed to enforce the reserved resources", {{"error", limited.error()}});
  kubelet_options_ = std::move(o);
  if (!options_.kubelet_only()) make_test_pods(kDemoImage);
  create_kubelet();
  exits_.defer([this] { kubelet_.reset(); });  // before its runtime is closed
  co_return Result<void>();
}

}  // namespace skiff::agent
