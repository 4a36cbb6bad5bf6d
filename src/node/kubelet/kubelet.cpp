// The kubelet: wires up its components and runs the pod workers.
#include "skiff/node/kubelet/kubelet.hpp"
#include "common/node_policy.hpp"
#include "common/plugin_watcher.hpp"
#include "common/pod.hpp"
#include "devices/device_plugins.hpp"
#include "devices/pod_resources_api.hpp"
#include "eviction/eviction_manager.hpp"
#include "images/peer_mirror.hpp"
#include "node/node.hpp"
#include "node/oom_watcher.hpp"
#include "plugin_handlers.hpp"
#include "pod/adoption.hpp"
#include "pod/host_shutdown.hpp"
#include "pod/static_pods.hpp"
#include "pod/terminal_state.hpp"
#include "pod/worker.hpp"
#include "prober/actions.hpp"
#include "server/node_api.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/local_volumes.hpp"

namespace skiff::kubelet {

namespace resources = client::resources;

namespace {

constexpr Duration kNetworkTimeout = 5s;
constexpr Duration kOrphanTimeout = 10s;
constexpr Duration kApiTimeout = 3s;  // for startup steps that can proceed without the API

}  // namespace

class Kubelet::Impl {
 public:
  Impl(Env env, client::Client& client, client::InformerFactory& informers,
       runtime::Runtime& runtime, runtime::ImageService& images, network::PodNetwork* network,
       Options options)
      : env_(env),
        options_(std::move(options)),
        runtime_(runtime),
        network_(network),
        objects_(env, client),
        drivers_(env, client, options_),
        events_(env, client, "kubelet", options_.node_name),
        csi_(env, client, objects_, drivers_, events_, options_),
        devices_(env, options_),
        dra_(env, client, options_),
        pod_resources_(env, devices_, dra_, [this] { return all_pods(); }),
        plugins_(env, options_.root_dir + "/plugins_registry",
                 plugin_handlers(&drivers_, &dra_, &devices_)),
        volumes_(env, client, objects_, options_, runtime.state_account()),
        local_volumes_(env, client, options_),
        puller_(env, client, images, objects_, events_, options_),
        statuses_(env, client),
        node_(env, client, runtime, images, events_, options_),
        allocations_(node_.allocatable()),
        eviction_(
            env, options_, runtime, images, local_volumes_, node_, pressures_, informers,
            [this] { return workers(); }, [this] { return finished_pods(); }),
        probes_(env, probe_client_options()),
        services_(informers),
        peers_(make_peer_mirror(env, informers, options_)),
        pod_informer_(env, client, resources::kPods, api::select_by_node(options_.node_name)),
        static_pods_(env, client, pods_, statuses_, options_),
        context_{env,
                 client,
                 runtime,
                 network,
                 options_,
                 objects_,
                 volumes_,
                 puller_,
                 statuses_,
                 events_,
                 probes_,
                 services_,
                 node_.allocatable(),
                 allocations_,
                 pressures_,
                 devices_,
                 dra_,
                 [this] { return workers(); }},
        api_(
            env, client, options_, runtime, images, volumes_,
            [this](const std::string& ns, const std::string& name) { return find(ns, name); },
            [this] { return all_pods(); }),
        server_(env, api_, server_options()),
        registration_(env.executor),
        worker_tasks_(env.executor) {
    if (peers_ && images.store() != nullptr && !options_.client_identity.empty()) {
      images.store()->set_peers([mirror = std::weak_ptr(peers_)](std::string image,
                                                                 runtime::LayerDigests layer,
                                                                 std::uint64_t from) {
        return PeerImageMirror::request_layer(mirror.lock(), std::move(image), std::move(layer),
                                              from);
      });
    }
    volumes_.set_csi(&csi_);
    const auto report_lost = std::bind_front(&NodeReporter::event, &node_, "Warning", "PodLost");
    volumes_.lost_pods().set_node([this] { return node_.is_deleted(); }, report_lost);
    csi_.on_in_use_change([this] { return node_.report(); });
    devices_.on_change([this] {
      worker_tasks_.spawn("node's devices", node_.report());
      for (const auto& [uid, w] : workers_) w->request_sync();
    });
    dra_.on_health_change([this](const std::string& uid) { request_sync(uid); });
    node_.set_extras([this] {
      return NodeReporter::Extras{
          devices_.counts(), csi_.in_use(), devices_.is_first_start(),
          network_ && !network_->ready() ? network_->not_ready_reason() : ""};
    });
  }

  Task<Result<void>> start(TaskGroup& group) {
    SKIFF_CO_CHECK(eviction_.load_thresholds());
    node_.set_pressures(&pressures_);
    SKIFF_CO_CHECK(server_.listen());
    listening_ = true;
    if (const Result<void> open = devices_.start(); !open) {
      log::warn("kubelet", "failed to open the device plugin registration socket",
                {{"error", open.error()}});
      worker_tasks_.spawn("kubelet socket", retry([this] { return devices_.listen(); }));
    }
    const auto start_pod_resources = [this] { return pod_resources_.start(options_.root_dir); };
    if (const Result<void> open = start_pod_resources(); !open) {
      log::warn("kubelet", "failed to open the pod-resources socket", {{"error", open.error()}});
      worker_tasks_.spawn("kubelet socket", retry(start_pod_resources));
    }
    // Driver manifests mount these with the hostPath type Directory.
    std::error_code ec;
    for (const char* name : {"/pods", "/plugins"})
      std::filesystem::create_directories(options_.root_dir + name, ec);
    objects_.on_change([this](const std::string& uid) { request_sync(uid); });
    allocations_.on_capacity([this](const std::string& uid) {
      const auto it = workers_.find(uid);
      if (it != workers_.end()) it->second->try_resize();
    });
    // Pods with hostNetwork run even while the pod network is not ready.
    if (network_ != nullptr && !network_->ready()) {
      node_.set_ready(false, network_->not_ready_reason());
      waiting_for_network_ = true;
    }
    events_.start(group);
    group.spawn("storage directory", local_volumes_.restrict_storage());
    group.spawn("kubelet statuses", statuses_.run());
    group.spawn("kubelet", run(&group));
    co_return Result<void>();
  }

  Task<void> stop() {
    stopping_ = true;  // ignore further informer events
    if (listening_) co_await server_.stop(1s);
    co_await pod_resources_.stop();
    co_await devices_.stop();
    co_await dra_.stop();
    co_await worker_tasks_.cancel_and_join();
    co_await objects_.stop();
  }

  Result<void> set_tls(http::TlsServerOptions tls, http::TlsIdentity client_identity) {
    options_.tls = tls;  // for the expiry metrics
    if (peers_) SKIFF_CHECK(peers_->set_tls(tls.client_ca_pem, client_identity));
    options_.client_identity = std::move(client_identity);
    return server_.set_tls(std::move(tls));
  }

  http::Server& server() { return server_; }
  const NodeReporter& node() const { return node_; }
  const EvictionManager& eviction() const { return eviction_; }

  void rewrite_checkpoint(std::string_view name) {
    if (name == "dra_manager_state") return dra_.write_checkpoint();
    if (next_token(name, '/') == "device-plugins")
      return name == "resources" ? devices_.write_resources() : devices_.write_checkpoint();
    const std::string uid(next_token(name, '/'));
    if (name.starts_with("volumes/")) worker_tasks_.spawn("CSI", csi_.rewrite_checkpoints(uid));
    if (workers_.contains(uid)) workers_.at(uid)->rewrite_checkpoints();
  }

  Task<void> kill_pods() {
    // A terminated pod needs a control plane to replace it, and a bare pod would be lost.
    context_.rejects_for_shutdown =
        options_.shutdown_grace > Duration::zero() && !options_.autonomous;
    log::info("kubelet", "node is shutting down; stopping pods");
    shutting_down_ = true;
    node_.event("Normal", "Shutdown", "Shutdown manager detected shutdown event");
    node_.set_ready(false, "node is shutting down");
    worker_tasks_.spawn("node status", node_.report());
    co_await shut_down_pods(&context_);
    co_await env_.clock->sleep_for(1s);  // allow final status updates
  }

 private:
  // A disk that was full or failing at the start may recover.
  Task<void> retry(std::function<Result<void>()> attempt) {
    for (;;) {
      co_await env_.clock->sleep_for(10s);
      if (stopping_ || attempt()) co_return;
    }
  }

  Task<Result<void>> remove_sandbox(std::string id) {
    if (network_ != nullptr) SKIFF_CO_CHECK(co_await network_->detach(id));
    co_return co_await runtime_.remove_sandbox(id);
  }

  Task<void> remove_orphans(std::vector<std::string> sandboxes) {
    co_await stop_orphans(&context_, &worker_tasks_, sandboxes);
    for (const std::string& id : sandboxes) {
      log::info("kubelet", "removing orphaned pod sandbox", {{"sandbox", id}});
      const Result<void> removed = co_await remove_sandbox(id);
      if (!removed) log::warn("kubelet", "failed to remove sandbox", {{"error", removed.error()}});
    }
  }

  // Removes the sandboxes, volumes and claims of a pod that has no worker. Retries until that
  // succeeds; a volume's driver, for example, may not have registered yet.
  Task<void> remove_leftovers(std::string uid) {
    for (;;) {
      Result<void> done;
      const std::vector<runtime::SandboxStatus> sandboxes = runtime_.list_sandboxes();
      for (const runtime::SandboxStatus& sandbox : sandboxes) {
        const std::string id = sandbox.id;
        if (done && sandbox.config.uid == uid) done = co_await remove_sandbox(id);
      }
      if (done) done = co_await volumes_.lost_pods().keep_data_if_lost(uid);
      if (done) {
        // One missing driver must not delay the other.
        const Result<void> unprepared = co_await dra_.unprepare(uid);
        done = co_await volumes_.tear_down(uid);
        if (done) done = unprepared;
      }
      if (done) done = co_await forget_terminal_state(uid);
      if (done) co_return;
      log::warn("kubelet", "failed to clean up an orphaned pod",
                {{"uid", uid}, {"error", done.error()}});
      co_await env_.clock->sleep_for(10s);
    }
  }

  Task<Result<void>> forget_terminal_state(std::string uid) {
    co_return co_await env_.blocking->run(
        [&root = options_.root_dir, &uid] { return remove_terminal_state(root, uid); });
  }

  http::ServerOptions server_options() const {
    http::ServerOptions o;
    o.address = options_.bind_address;
    o.port = options_.port;
    o.port_flag = "--kubelet-port";
    o.tls = options_.tls;
    o.name = "kubelet";
    return o;
  }

  // Pods and eviction do not depend on the registration, which needs a reachable, writable API.
  Task<void> run(TaskGroup* group) {
    group->spawn("node registration", register_node(group));
    co_await race(wait_registered(), env_.clock->sleep_for(kApiTimeout));
    if (options_.has_offline_cache) start_plugins(group);  // pods need their CSI drivers too
    group->spawn("runtime events", watch_runtime());
    group->spawn("clock steps", watch_clock());
    const auto report_oom = std::bind_front(&NodeReporter::event, &node_, "Warning", "SystemOOM");
    group->spawn("OOM watcher", watch_system_ooms(env_, "/dev/kmsg", report_oom));
    pod_informer_.start(*group);
    local_volumes_.start(*group);  // eviction needs it, also if a full disk blocks the registration
    co_await race(wait_synced(), env_.clock->sleep_for(kApiTimeout));
    co_await static_pods_.load();
    // Adopt all pods before starting any, unless the API server is unreachable.
    const bool synced = pods_.synced() && services_.synced();
    co_await adopt(true);
    if (synced) co_await start_api_pods();
    static_pods_.start(*group, std::bind_front(&Impl::on_pod, this));
    group->spawn("eviction", eviction_.run(group));
    if (!synced) {
      co_await wait_synced();
      co_await start_api_pods();
    }
    if (held_events_) co_await replace_cached_pods();
  }

  Task<void> register_node(TaskGroup* group) {
    co_await node_.register_node();
    // Needed even if the network is ready by now, because the Node status is outdated.
    if (waiting_for_network_) group->spawn("node network", await_network());
    group->spawn("node status", node_.run([this] { drivers_.publish_again(); }));
    co_await dra_.start();
    group->spawn("drivers of devices", dra_.run());
    group->spawn("CSI volume limits", drivers_.run(group));
    group->spawn("CSI unstaging", csi_.run());
    start_plugins(group);
    registered_ = true;
    registration_.notify_all();
  }

  void start_plugins(TaskGroup* group) {
    if (!std::exchange(plugins_started_, true)) group->spawn("plugins", plugins_.run());
  }

  Task<void> wait_registered() {
    while (!registered_) co_await registration_.wait();
  }

  Task<void> wait_synced() {
    co_await pods_.wait_synced();
    co_await services_.wait_synced();
  }

  Task<void> start_api_pods() {
    const std::vector<PodPtr> adopted = all_pods();
    // A pod that the offline cache lacks may still exist, so nothing is removed yet.
    const bool from_cache = options_.has_offline_cache && !pod_informer_.reached(1);
    if (from_cache) adopt_sandboxes(false);
    if (!from_cache) co_await adopt(false);
    pods_.add_handler(std::bind_front(&Impl::on_api_pod, this));
    if (from_cache) held_events_.emplace();
    // The handler gets no event for pods that were deleted during the adoption.
    for (const PodPtr& pod : adopted) {
      const PodPtr cached = pods_.get(pod->key());
      if (is_static_uid(pod->uid()) || (cached && cached->uid() == pod->uid())) continue;
      on_pod(nullptr, pod);
      on_pod(pod, nullptr);
    }
    api_.mark_pods_adopted();
  }

  void on_api_pod(const PodPtr& old, const PodPtr& now) {
    if (held_events_) return held_events_->push_back({old, now});
    if (now && !has_usable_names(*now))
      log::error("kubelet", "ignoring a pod with invalid names", {{"pod", now->key().to_string()}});
    on_pod(old, now && gets_worker(*now) ? now : nullptr);
  }

  // Waits for the first list from the API, and completes the adoption.
  Task<void> replace_cached_pods() {
    pod_informer_.on_progress([this] { pods_listed_.notify_all(); });
    while (!pod_informer_.reached(1)) co_await pods_listed_.wait();
    co_await adopt(false);
    const auto events = *std::exchange(held_events_, std::nullopt);
    for (const auto& [old, now] : events) on_api_pod(old, now);
    for (const auto& worker : workers()) start_worker(worker->pod());
  }

  // Allow time for pod CIDR allocation before reporting NotReady, which would taint the node.
  Task<void> await_network() {
    const auto ready_in_time =
        co_await with_timeout(*env_.clock, kNetworkTimeout, "pod network", network_->wait_ready());
    if (!ready_in_time) {
      log::warn("kubelet", "waiting for the pod network",
                {{"reason", network_->not_ready_reason()}});
      co_await node_.report();
      const Result<void> ready = co_await network_->wait_ready();
      SKIFF_ENSURE(ready, "waiting for the pod network without a timeout failed");
    }
    if (shutting_down_) co_return;
    node_.set_ready(true, "");
    co_await node_.report();
  }

  // Returns the sandboxes that belong to no pod.
  std::vector<std::string> adopt_sandboxes(bool static_pods) {
    auto is_due = [&](auto& id) { return is_static_uid(id) == static_pods && !started_.count(id); };
    const auto worker_of = std::bind_front(&Impl::ensure_worker, this);
    return assign_sandboxes(runtime_, all_pods(), is_due, worker_of);
  }

  // Assigns the state left by a previous kubelet to its pods, and removes orphans: either for the
  // static pods or for the others.
  Task<void> adopt(bool static_pods) {
    std::set<std::string> known = started_;
    for (const PodPtr& pod : all_pods()) known.insert(pod->uid());
    const auto selected = [&](const std::string& uid) { return is_static_uid(uid) == static_pods; };
    // Their processes may be blocked on a hung mount. remove_leftovers() takes over what remains.
    co_await race(remove_orphans(adopt_sandboxes(static_pods)),
                  env_.clock->sleep_for(kOrphanTimeout));
    const std::set<std::string> with_leftovers = co_await pods_with_leftovers(&context_);
    for (const std::string& uid : with_leftovers) {
      if (selected(uid) && !known.contains(uid))
        worker_tasks_.spawn("leftovers of " + uid, remove_leftovers(uid));
    }
    for (const std::string& uid : devices_.pods()) {
      if (selected(uid) && !known.contains(uid)) devices_.release(uid);
    }
    if (!static_pods) {
      co_await adopt_terminal_pods();
      co_return co_await env_.blocking->run([&root = options_.root_dir, &known] {
        remove_pod_logs(root, [&](const std::string& uid) { return !known.contains(uid); });
      });
    }
    // A static pod that was rejected or has ended is tried again when the kubelet restarts.
    for (const PodPtr& pod : static_pods_.all()) {
      const Result<void> reset = co_await forget_terminal_state(pod->uid());
      if (!reset) log::warn("kubelet", "failed to reset a static pod", {{"error", reset.error()}});
    }
  }

  // A pod that is terminal in the API gets a worker only if it still has something to release.
  Task<void> adopt_terminal_pods() {
    std::set<std::string> unreleased = co_await volumes_.pods_with_directories();
    unreleased.merge(dra_.pods());
    unreleased.merge(devices_.pods());
    for (const PodPtr& pod : finished_pods()) {
      if (unreleased.contains(pod->uid())) ensure_worker(pod);
    }
  }

  PodWorker& ensure_worker(const PodPtr& pod) {
    auto& slot = workers_[pod->uid()];
    if (!slot) slot = std::make_shared<PodWorker>(context_, pod);
    return *slot;
  }

  void on_pod(const PodPtr& old, const PodPtr& now) {
    if (old && (!now || now->uid() != old->uid())) {
      if (is_finished(*old) && !started_.contains(old->uid()) && may_run_worker(old->uid())) {
        // For its logs. The worker learns of the deletion first, because it may end within spawn().
        PodWorker& worker = ensure_worker(old);
        worker.update(old);
        worker.update(nullptr);
        start_worker(old);
      } else if (const auto it = workers_.find(old->uid()); it != workers_.end()) {
        it->second->update(nullptr);
      }
      finalizing_.erase(old->uid());
    }
    if (now && (now->deleting() || !is_finished(*now))) update_worker(now);
  }

  bool may_run_worker(const std::string& uid) const {
    if (stopping_ || finalizing_.contains(uid)) return false;
    return !shutting_down_ || context_.rejects_for_shutdown || workers_.contains(uid);
  }

  // Starts the worker if necessary.
  void update_worker(const PodPtr& pod) {
    if (!may_run_worker(pod->uid())) return;
    ensure_worker(pod).update(pod);
    start_worker(pod);
  }

  // Does nothing if the worker has been started.
  void start_worker(const PodPtr& pod) {
    if (!started_.insert(pod->uid()).second) return;
    worker_tasks_.spawn("pod " + pod->key().to_string(), run_worker(workers_.at(pod->uid())));
  }

  Task<void> run_worker(std::shared_ptr<PodWorker> worker) {
    const std::string uid = worker->pod()->uid();
    co_await worker->run();
    if (worker->finished()) {
      workers_.erase(uid);
      started_.erase(uid);
      // The worker may have ignored the last change.
      on_pod(nullptr, worker->pod());
      if (worker->removed()) on_pod(worker->pod(), nullptr);
      co_return;
    }
    // While the pod is cached, an outdated version of it must not start another worker, which would
    // overwrite the last status.
    const PodPtr cached = pods_.get(worker->pod()->key());
    if (cached && cached->uid() == uid) finalizing_.insert(uid);
    workers_.erase(uid);
    co_await remove_leftovers(uid);
    started_.erase(uid);
    static_pods_.finished(uid);
  }

  // activeDeadlineSeconds is measured in wall-clock time.
  Task<void> watch_clock() {
    for (;;) {
      co_await env_.clock->wait_for_wall_step();
      for (const auto& [uid, w] : workers_) w->request_sync();
    }
  }

  void request_sync(const std::string& uid) {
    if (const auto it = workers_.find(uid); it != workers_.end()) it->second->request_sync();
  }

  Task<void> watch_runtime() {
    while (const auto event = co_await runtime_.next_event()) {
      if (event->type == runtime::RuntimeEvent::Type::resync) {
        if (registered_ && !stopping_) worker_tasks_.spawn("node status", node_.report());
        for (const auto& [uid, w] : workers_) w->request_sync();
        continue;
      }
      request_sync(event->pod_uid);
    }
  }

  PodWorkers workers() const {
    PodWorkers out;
    for (const auto& [uid, worker] : workers_) out.push_back(worker);
    return out;
  }

  // See PodWorker::finished(). Nothing is kept in memory for such a pod.
  bool is_finished(corev1::Pod pod) const {
    return api::is_pod_terminal(pod) && !is_static_uid(pod.uid()) && gets_worker(pod) &&
           !workers_.contains(pod.uid());
  }

  std::vector<PodPtr> finished_pods() {
    std::vector<PodPtr> out = all_pods();
    std::erase_if(out, [this](const PodPtr& pod) { return !is_finished(*pod); });
    return out;
  }

  FoundPod find(const std::string& ns, const std::string& name) {
    PodPtr pod = pods_.get(ns, name);
    if (!pod || is_mirror_pod(*pod)) pod = static_pods_.find({ns, name});
    const auto it = pod ? workers_.find(pod->uid()) : workers_.end();
    if (it != workers_.end()) return {it->second->pod(), it->second.get()};
    return {pod && is_finished(*pod) ? pod : nullptr};
  }

  bool has_usable_names(corev1::Pod pod) const {
    return options_.pod_security == SecurityLevel::privileged || has_safe_file_names(pod);
  }
  // `pod` comes from the API.
  bool gets_worker(corev1::Pod pod) const { return !is_mirror_pod(pod) && has_usable_names(pod); }

  // The static pods and those from the API, without mirror pods.
  std::vector<PodPtr> all_pods() {
    std::vector<PodPtr> out = static_pods_.all();
    for (const PodPtr& pod : pods_.all()) {
      if (gets_worker(*pod)) out.emplace_back(pod);
    }
    return out;
  }

  Env env_;
  Options options_;
  runtime::Runtime& runtime_;
  network::PodNetwork* network_;
  ObjectCache objects_;
  CsiDrivers drivers_;
  client::EventRecorder events_;
  CsiVolumes csi_;
  DeviceManager devices_;
  DraManager dra_;
  PodResourcesApi pod_resources_;
  PluginWatcher plugins_;
  VolumeManager volumes_;
  LocalVolumes local_volumes_;
  ImagePuller puller_;
  StatusWriter statuses_;
  NodeReporter node_;
  AllocationManager allocations_;
  PressureSet pressures_;
  EvictionManager eviction_;
  http::Client probes_;
  client::TypedInformer<corev1::Service> services_;
  std::shared_ptr<PeerImageMirror> peers_;
  client::Informer pod_informer_;
  client::TypedInformer<corev1::Pod> pods_{pod_informer_};
  StaticPods static_pods_;
  Context context_;
  NodeApi api_;
  http::Server server_;
  bool listening_ = false;
  bool waiting_for_network_ = false;  // it was not ready when the kubelet started
  bool stopping_ = false;
  bool shutting_down_ = false;  // the host; no further pods are started
  std::map<std::string, std::shared_ptr<PodWorker>> workers_;  // by pod uid
  std::set<std::string> started_;     // pods whose run_worker() has not returned
  std::set<std::string> finalizing_;  // pods that only their finalizers keep
  // While the pods are those of the offline cache: the changes since then, as (old, now).
  std::optional<std::vector<std::pair<PodPtr, PodPtr>>> held_events_;
  bool registered_ = false;
  bool plugins_started_ = false;
  Signal registration_, pods_listed_{env_.executor};
  TaskGroup worker_tasks_;
};

Kubelet::Kubelet(Env env, client::Client& client, client::InformerFactory& informers,
                 runtime::Runtime& runtime, runtime::ImageService& images,
                 network::PodNetwork* network, Options options)
    : impl_(std::make_unique<Impl>(env, client, informers, runtime, images, network,
                                   std::move(options))) {}

Kubelet::~Kubelet() = default;

Task<Result<void>> Kubelet::start(TaskGroup& group) { return impl_->start(group); }
Task<void> Kubelet::kill_pods() { return impl_->kill_pods(); }
void Kubelet::rewrite_checkpoint(std::string_view name) { impl_->rewrite_checkpoint(name); }
Task<void> Kubelet::stop() { return impl_->stop(); }

std::string Kubelet::disk_problems() const { return impl_->eviction().disk_problems(); }
std::string Kubelet::duplicate_machines() const { return impl_->node().duplicate_machines(); }

Result<UniqueFd> Kubelet::connect_in_process() { return impl_->server().connect_in_process(); }
Result<void> Kubelet::set_tls(http::TlsServerOptions tls, http::TlsIdentity client_identity) {
  return impl_->set_tls(std::move(tls), std::move(client_identity));
}

}  // namespace skiff::kubelet
