// Starts a pod's containers: restart back-off, images, configuration, the runtime's calls and the
// postStart hook. Use on the node's strand.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "pod/resize.hpp"

namespace skiff::kubelet {

class ContainerStarter {
 public:
  ContainerStarter(ManagedPod& pod, const PodSandbox& sandbox, ContainerRecords& containers,
                   ContainerStopper& stopper, PodResize& resize)
      : pod_(pod),
        ctx_(pod.context()),
        sandbox_(sandbox),
        containers_(containers),
        stopper_(stopper),
        resize_(resize) {}

  // Starts these containers in order, until the pod is stopping. Requires a ready sandbox. Returns
  // when to retry those that did not start, or TimePoint::max().
  Task<TimePoint> start_all(std::vector<std::string> names);
  // Makes an exited container start over for a RestartAllContainers rule, without back-off.
  void reset(const std::string& name);
  // Why containers have not started, by name.
  const std::map<std::string, Waiting>& waiting() const noexcept { return waiting_; }

 private:
  struct CrashLoop {
    int exits = 0;        // since the back-off was reset
    std::string last_id;  // the instance that was counted last
    TimePoint until{};
    std::size_t spec = 0;  // identifies the image and the resources, whose change is a reset
  };

  // Returns when to retry, or nothing if the container has started.
  Task<std::optional<TimePoint>> start(std::string name);
  // Counts a new exit of the container and reports its back-off. Returns when the container may run
  // again; empty if now.
  std::optional<TimePoint> update_back_off(corev1::Container container);
  // The ID or a digest of the image that the container ran last; "" if its spec names another now.
  std::string last_image_id(const std::string& name) const;
  Task<std::optional<runtime::Image>> last_image(std::string name);
  Task<std::optional<PullError>> mount_image_volumes(std::string name);
  // The environment, and the configuration without mounts and devices.
  struct Expanded {
    Shares::Lease memory;  // to be held until the container has started; none for a small one
    Environment environment;
    runtime::ContainerConfig config;
  };
  // In these, `container` is a view into `pod`.
  Task<Result<Expanded>> expand_within(PodPtr pod, corev1::Container container,
                                       const runtime::Image* image, std::size_t max_bytes);
  Task<Result<Expanded>> expand_in_turn(PodPtr pod, corev1::Container container,
                                        const runtime::Image* image);
  Task<Result<runtime::ContainerConfig>> make_config(PodPtr pod, corev1::Container container,
                                                     Environment environment,
                                                     runtime::ContainerConfig config);
  Task<Result<std::vector<runtime::Mount>>> write_files(PodPtr pod, corev1::Container container,
                                                        int attempt);
  Task<Result<void>> create_and_start(std::string name, runtime::Image image);
  // Awaits the runtime's call to create or start a container. If it takes long, says so in an Event
  // and gives up once the pod is stopping.
  template <class T>
  Task<Result<T>> await_runtime_call(std::string name, Task<Result<T>> call);
  Task<void> report_blocked(std::string name, const char* cause);
  Task<Result<void>> confirm_images(std::string id);
  Task<void> link_log(std::string name);
  Task<Result<void>> run_post_start(corev1::Container container, std::string id);
  void set_waiting(const std::string& name, std::string reason, std::string_view message);
  // Reports the error in the status and as an Event, and returns it.
  Error report_failure(const std::string& name, const char* reason, const Error& error);

  ManagedPod& pod_;
  const Context& ctx_;
  const PodSandbox& sandbox_;
  ContainerRecords& containers_;
  ContainerStopper& stopper_;
  PodResize& resize_;
  std::map<std::string, Waiting> waiting_;
  std::map<std::string, CrashLoop> crash_loops_;  // by container name
  // By container name. A runtime's error can differ each time, and each new status causes a sync.
  std::map<std::string, TimePoint> next_creation_;
};

}  // namespace skiff::kubelet
