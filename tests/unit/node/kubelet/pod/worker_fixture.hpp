// A pod worker on virtual time: everything is real but the runtime and the API server.
#pragma once

#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "pod/worker.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"
#include "unit/node/kubelet/builders.hpp"
#include "unit/node/kubelet/fake_runtime.hpp"

namespace skiff::kubelet::builders {

using client::resources::kPods;
namespace fs = std::filesystem;

const client::Ref kPod = kPods.at("default", "web");

struct Directory {
  Directory() {
    std::string name = (fs::temp_directory_path() / "skiff-worker-XXXXXX").string();
    REQUIRE(::mkdtemp(name.data()) != nullptr);
    path = name;
  }
  ~Directory() { fs::remove_all(path); }
  std::string path;
};

inline runtime::ImageOptions image_options(const std::string& root) {
  runtime::ImageOptions options;
  options.root = root + "/images";
  return options;
}

inline Options kubelet_options(const std::string& root) {
  Options options;
  options.node_name = "n1";
  options.node_ip = "192.0.2.1";
  options.root_dir = root + "/kubelet";
  options.memory_dir = root + "/memory";
  options.storage_dir = root + "/n1/storage";
  options.log_dir = root + "/logs";
  return options;
}

// A node that runs one pod on the host's network.
struct Node {
  skiff::test::Loop loop;
  Directory directory;
  skiff::test::FakeClient api{loop.env};
  builders::FakeRuntime runtime{loop.env};
  runtime::ImageStore images{loop.env, image_options(directory.path)};
  Options options = kubelet_options(directory.path);
  ObjectCache objects{loop.env, api};
  VolumeManager volumes{loop.env, api, objects, options, runtime.state_account()};
  client::EventRecorder events{loop.env, api, "kubelet", "n1"};
  ImagePuller puller{loop.env, api, images, objects, events, options};
  StatusWriter statuses{loop.env, api};
  http::Client probes{loop.env};
  client::Informer service_informer{loop.env, api, client::resources::kServices};
  client::TypedInformer<corev1::Service> services{service_informer};
  client::Informer pods{loop.env, api, kPods};
  std::map<std::string, std::string> allocatable;
  AllocationManager allocations{allocatable};
  PressureSet pressures;
  DeviceManager devices{loop.env, options};
  DraManager claims{loop.env, api, options};
  Context context{loop.env,    api,         runtime,   nullptr, options, objects,
                  volumes,     puller,      statuses,  events,  probes,  services,
                  allocatable, allocations, pressures, devices, claims};
  std::unique_ptr<PodWorker> worker;
  bool ended = false;
  skiff::test::Tasks tasks{loop};
  skiff::test::Tasks worker_task{loop};

  explicit Node(const std::string& spec, const std::string& status = "{}") {
    const std::string program = directory.path + "/program";
    std::ofstream(program) << "not to be run";
    images.register_builtin("demo:1", program, {});
    tasks.group.spawn("open images", open(&images));
    loop.run();
    Value pod = builders::pod(spec);
    pod.member("spec").set("hostNetwork", true);
    pod.member("spec").set("nodeName", "n1");
    if (!pod["spec"].has("terminationGracePeriodSeconds"))
      pod.member("spec").set("terminationGracePeriodSeconds", 30);
    pod.set("status", yaml(status));
    REQUIRE(api.create_now(kPod, std::move(pod)).has_value());
    events.start(tasks.group);
    tasks.group.spawn("statuses", statuses.run());
    worker = std::make_unique<PodWorker>(context, PodPtr(api.find(kPod)));
    pods.add_handler([this](const ObjectPtr& old, const ObjectPtr& now) {
      if (ended || (now ? now : old)->name() != kPod.name) return;
      // As the kubelet does, give the deletion of a finished pod to a new worker.
      if (worker->finished() && (!now || PodPtr(now)->deleting())) {
        worker = std::make_unique<PodWorker>(context, PodPtr(old));
        worker->update(PodPtr(now));
        worker_task.group.spawn("worker", run(this));
      }
      worker->update(PodPtr(now));
    });
    pods.start(tasks.group);
    objects.on_change([this](const std::string&) { worker->request_sync(); });
  }
  ~Node() {
    worker_task.group.cancel();
    tasks.group.cancel();
    loop.run();
    tasks.group.reopen();
    tasks.group.spawn("stop watches", objects.stop());
    loop.run();
  }
  void start() {
    worker_task.group.spawn("worker", run(this));
    loop.run(10ms);
  }
  // Replaces the worker with one that knows only the runtime's records and the files on disk.
  void restart_kubelet() {
    worker_task.group.cancel();
    loop.run();
    worker_task.group.reopen();
    statuses.forget("u1");
    volumes.forget("u1");
    worker = std::make_unique<PodWorker>(context, PodPtr(api.find(kPod)));
    for (const auto& [id, sandbox] : runtime.sandboxes) {
      std::vector<runtime::ContainerStatus> containers;
      for (const auto& entry : runtime.containers) {
        if (entry.second.sandbox_id == id) containers.push_back(entry.second);
      }
      worker->adopt(sandbox, containers);
    }
    start();
  }
  static Task<void> open(runtime::ImageStore* images) {
    const Result<void> opened = co_await images->open();
    CHECK(opened.has_value());
  }
  static Task<void> run(Node* self) {
    co_await self->worker->run();
    self->ended = !self->worker->finished();
  }
  void exit(const std::string& name, int code) {
    runtime.exit(name, code);
    worker->request_sync();
    loop.run(10ms);
  }
  Value status() { return Value((*api.find(kPod))["status"]); }
  Value container(std::size_t i = 0) { return Value(status()["containerStatuses"][i]); }
  std::string waiting() { return container()["state"]["waiting"]["reason"].as_string(); }
  std::size_t events_of(const std::string& reason) {
    loop.run(5s);
    std::size_t n = 0;
    for (const auto& e : api.all(client::resources::kEvents))
      n += (*e)["reason"].as_string() == reason ? 1 : 0;
    return n;
  }
};

const std::string kDemo = "image: 'demo:1', imagePullPolicy: IfNotPresent";
const std::string kMountV = "volumeMounts: [{name: v, mountPath: /v}]";

}  // namespace skiff::kubelet::builders
