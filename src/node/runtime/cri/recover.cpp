// Finds and adopts the sandboxes and containers of an earlier run.
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>

#include "cri/codec.hpp"
#include "cri/runtime_impl.hpp"
#include "cri/shim_client.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/file_system.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::runtime {
namespace {

using protocol::Frame;
using protocol::Message;
using protocol::State;
using protocol::Tag;
using protocol::Type;

constexpr int unknown_exit_code = 255;  // CRI convention for an unobserved exit
constexpr Duration recovery_timeout = 5s;

struct RecoveredContainer {
  std::string id;
  ContainerFile record;
};
struct RecoveredSandbox {
  std::string id;
  std::optional<SandboxFile> record;  // absent if creation was interrupted
  bool stopped = false;
  std::vector<RecoveredContainer> containers;
  std::vector<std::string> incomplete;
};
struct RecoveredState {
  std::vector<RecoveredSandbox> sandboxes;
  sys::FileSystemSupport file_system;
};

// Without its record a running pod would be removed, so a field that this version cannot read
// only reverts to its default.
template <class File>
std::optional<File> load_record(const std::string& path) {
  using api::Value;
  const auto failed = [&](const ResultBase& result) {
    if (!result && result.error().code != Code::not_found)
      log::warn("runtime", "failed to read a record", {{"path", path}, {"error", result.error()}});
    return !result;
  };
  Result<Value> document = api::read_json_file(path);
  if (failed(document)) return std::nullopt;
  Result<File> file = api::decode_record<File>(*document);
  if (!file && (*document)["config"].is_object()) {
    std::erase_if(document->member("config").mutable_members(), [&](const api::Member& field) {
      Value alone;
      alone.member("config").set(field.name, field.value);
      return failed(api::decode_record<File>(alone));
    });
    std::erase_if(document->mutable_members(), [&](const api::Member& field) {
      Value alone;
      alone.set("config", Value::object());
      alone.set(field.name, field.value);
      return failed(api::decode_record<File>(alone));
    });
    file = api::decode_record<File>(*document);
  }
  if (failed(file)) return std::nullopt;
  return std::move(*file);
}

bool exists(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

// 0.2.0 has written config.json into the bundle, which may be on a disk.
Result<void> move_config_to_memory(const Layout& layout, const std::string& sandbox_id,
                                   const std::string& id) {
  const std::string path = layout.container(sandbox_id, id) + "/config.json";
  struct stat status {};
  if (::lstat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) return {};
  SKIFF_TRY(const std::string json,
            files::read(path, static_cast<std::size_t>(status.st_size) + 1));
  const std::string file = layout.config(id), link = path + ".link";
  SKIFF_CHECK(make_directories(layout.configs(), 0700));
  SKIFF_CHECK(write_text(file, json));
  if ((::symlink(file.c_str(), link.c_str()) != 0 && errno != EEXIST) ||
      ::rename(link.c_str(), path.c_str()) != 0) {
    return errno_error(errno, "failed to replace " + path);
  }
  return {};
}

Result<RecoveredState> open_state_directory(const Layout& layout) {
  SKIFF_CHECK(make_directories(layout.sandboxes(), 0711));
  // Other local users must neither read the pods' Secrets, nor run the setuid programs that
  // containers create (CVE-2021-41103).
  for (const std::string& path :
       {layout.state_dir, layout.writable_layers(), layout.all_shared_files()}) {
    SKIFF_CHECK(make_directories(path, 0711));
    if (::chmod(path.c_str(), 0700) != 0)
      return errno_error(errno, "failed to set the mode of " + path);
  }
  RecoveredState found;
  found.file_system = sys::probe_file_system(layout.writable_layers());
  for (const auto& id : files::list_or_empty(layout.sandboxes())) {
    RecoveredSandbox s;
    s.id = id;
    if (exists(layout.sandbox(id) + "/ready"))
      s.record = load_record<SandboxFile>(layout.sandbox(id) + "/sandbox.json");
    s.stopped = exists(layout.sandbox(id) + "/stopped");
    for (const auto& cid : files::list_or_empty(layout.containers(id))) {
      auto record = load_record<ContainerFile>(layout.container(id, cid) + "/container.json");
      if (!record) {
        s.incomplete.push_back(cid);
      } else {
        drop_process(record->status.config);  // 0.1.0 has recorded it
        if (const Result<void> moved = move_config_to_memory(layout, id, cid); !moved) {
          log::warn("runtime", "failed to move a container's environment into memory",
                    {{"container", cid}, {"error", moved.error()}});
        }
        s.containers.push_back({cid, std::move(*record)});
      }
    }
    found.sandboxes.push_back(std::move(s));
  }
  return found;
}

void log_shortcomings(const sys::FileSystemSupport& found) {
  if (found.unusable) {
    log::error("runtime", "no container can run; use another --data-dir",
               {{"error", found.describe(*found.unusable)}});
  } else if (found.incomplete) {
    log::warn("runtime", "some images will fail; use another --data-dir",
              {{"error", found.describe(*found.incomplete)}});
  } else if (found.no_overlay) {
    log::warn("runtime",
              "overlayfs is unavailable; each container gets a full copy of its image, which is "
              "slower and uses more disk space",
              {{"error", found.describe(*found.no_overlay)}});
  }
}

std::string prepare_netns_directory(const std::string& wanted, const std::string& fallback) {
  if (wanted.empty()) return fallback;
  const Result<void> shared = share_netns_directory(wanted);
  if (shared) return wanted;
  log::warn("runtime", "CNI tools will not find the network namespaces of pods",
            {{"error", shared.error()}});
  return fallback;
}

ContainerPtr recovered_container(skiff::Executor executor, const SandboxStatus& sandbox,
                                 const RecoveredContainer& found) {
  auto c = std::make_shared<ContainerRecord>(std::move(executor));
  c->status = found.record.status;
  c->status.id = found.id;
  c->status.sandbox_id = sandbox.id;
  c->state_bytes = found.record.state_bytes;
  c->overlay = found.record.overlay;
  const auto& log_path = c->status.config.log_path;
  if (!log_path.empty()) {
    c->status.log_path = sandbox.config.log_directory + "/" + log_path;
  }
  return c;
}

// Removes what belongs to no known sandbox or container.
void sweep_files(const Layout& layout, const std::set<std::string>& sandboxes,
                 const std::set<std::string>& containers, const std::set<std::string>& pod_groups,
                 sys::Cgroups& cgroups) {
  auto log_failure = [](const Result<void>& r) {
    if (!r) log::warn("runtime", "sweeping", {{"error", r.error()}});
  };
  std::set<std::string> pins;
  for (const auto& id : sandboxes) pins.insert(layout.netns(id));
  for (const auto& name : files::list_or_empty(layout.netns_dir)) {
    const std::string path = layout.netns_dir + "/" + name;
    if (path.starts_with(layout.netns_prefix()) && !pins.contains(path)) {
      log_failure(sys::unpin_namespace(path));
    }
  }
  for (const auto& id : files::list_or_empty(layout.writable_layers())) {
    if (containers.count(id) == 0) log_failure(remove_all(layout.layer(id)));
  }
  for (const auto& id : files::list_or_empty(layout.configs())) {
    if (!containers.contains(id)) log_failure(remove_all(layout.config(id)));
  }
  for (const auto& id : files::list_or_empty(layout.all_shared_files())) {
    if (!sandboxes.contains(id)) log_failure(remove_all(layout.shared_files(id)));
  }
  for (const char* qos : qos_classes) {
    auto pods = cgroups.children(qos_cgroup(qos));
    if (!pods) continue;
    for (const auto& pod : *pods) {
      if (!pod.starts_with("pod")) continue;
      std::string group = qos_cgroup(qos) + "/" + pod;
      auto members = cgroups.children(group);
      if (!members) continue;
      for (const auto& id : *members) {
        if (containers.count(id) != 0) continue;
        log_failure(cgroups.kill(group + "/" + id));
        log_failure(cgroups.remove(group + "/" + id));
      }
      if (pod_groups.count(group) == 0) log_failure(cgroups.remove(group));
    }
  }
}

}  // namespace

std::set<std::string> recorded_images(const std::string& state_dir) {
  const Layout layout{state_dir, "", ""};
  std::set<std::string> images;
  for (const std::string& sandbox : files::list_or_empty(layout.sandboxes())) {
    for (const std::string& id : files::list_or_empty(layout.containers(sandbox))) {
      const auto record =
          load_record<ContainerFile>(layout.container(sandbox, id) + "/container.json");
      if (!record) continue;
      const ContainerConfig& config = record->status.config;
      images.insert(config.image_id);
      images.insert(config.volume_images.begin(), config.volume_images.end());
    }
  }
  return images;
}

void RuntimeImpl::load_exit_status(SandboxPtr sandbox, const std::string& id) {
  std::string dir = layout_.container(sandbox->status.id, id);
  auto it = containers_.find(id);
  if (it == containers_.end()) return;
  const ContainerPtr& c = it->second;
  if (auto text = files::read(dir + "/exit")) return set_exited(c, parse_exit_record(*text));
  auto text = files::read(dir + "/start");
  if (!text) return;  // never started
  ExitRecord record = parse_exit_record(*text);
  record.exit_code = unknown_exit_code;
  set_exited(c, record);
  c->status.reason = "ContainerStatusUnknown";
  c->status.message =
      "the container's exit status is unknown: its shim died or the machine restarted";
}

void RuntimeImpl::record_running(const Message& m) {
  auto it = containers_.find(std::string(m.text(Tag::container)));
  if (it == containers_.end()) return;
  ContainerStatus& s = it->second->status;
  // An exit that arrives together with the list is handled first, although it is newer.
  if (s.state == ContainerState::exited) return;
  s.state = ContainerState::running;
  s.pid = static_cast<int>(m.number(Tag::pid));
  s.started_at = WallTime{std::chrono::microseconds(m.number(Tag::started_at) / 1000)};
}

// Connects to a sandbox's shim if necessary, and asks which containers run there.
Task<Result<void>> RuntimeImpl::list_running(SandboxPtr sandbox, std::set<std::string>* running) {
  if (!sandbox->shim || !sandbox->shim->connected()) {
    SKIFF_CO_CHECK(co_await connect(sandbox, layout_.sandbox(sandbox->status.id)));
  }
  auto shim = sandbox->shim;
  auto request = shim->next_request();
  auto response = co_await with_timeout(*env_.clock, kShimTimeout, "listing containers",
                                        shim->call(request, Frame(Type::list, request).finish()));
  if (!response) co_return response.error();
  for (const auto& entry : (*response)->entries) {
    if (static_cast<State>(entry->message.number(Tag::state)) == State::exited) continue;
    if (!recovered_) record_running(entry->message);
    running->emplace(entry->message.text(Tag::container));
  }
  co_return Result<void>();
}

Task<Result<void>> RuntimeImpl::resync_sandbox(SandboxPtr sandbox) {
  const auto lock = co_await sandbox->mutex.lock();
  if (sandbox->released) co_return Result<void>();
  if (sandbox->stopping) co_return Error{Code::unavailable, "the pod was stopped only in part"};
  // A container that starts during the call may be missing from the response.
  std::vector<std::string> started = containers_of(sandbox->status.id);
  std::erase_if(started, [this](const std::string& id) {
    return containers_.at(id)->status.state != ContainerState::running;
  });
  std::set<std::string> running;
  SKIFF_CO_CHECK(co_await list_running(sandbox, &running));
  for (const std::string& id : started) {
    const auto c = containers_.find(id);
    if (running.contains(id) || c == containers_.end()) continue;
    if (c->second->status.state != ContainerState::running) continue;
    load_exit_status(sandbox, id);
    finish_exit(sandbox, c->second);
  }
  co_return Result<void>();
}

Task<void> RuntimeImpl::resync() {
  const auto sandboxes = sandboxes_;  // they may be removed meanwhile
  for (const auto& [id, sandbox] : sandboxes) {
    if (events_.closed()) break;
    const Result<void> synced = co_await uninterrupted("resync", resync_sandbox(sandbox));
    if (synced || events_.closed()) continue;
    log::warn("runtime", "failed to reconnect to shim; stopping the pod",
              {{"sandbox", id}, {"error", synced.error()}});
    const Result<void> stopped = co_await stop_sandbox(id);
    if (stopped) continue;
    log::error("runtime", "failed to clean up stopped pod",
               {{"sandbox", id}, {"error", stopped.error()}});
  }
}

// Adopts the running containers of a sandbox from an earlier run, or stops it if its shim is gone.
// After `deadline` that continues in the background: its processes may be blocked on a hung mount.
Task<void> RuntimeImpl::adopt(SandboxPtr sandbox, TimePoint deadline) {
  const std::string id = sandbox->status.id;
  std::set<std::string> running;
  const Result<void> connected = co_await list_running(sandbox, &running);
  if (connected) sandbox->status.state = SandboxState::ready;
  for (const auto& cid : containers_of(id)) {
    const auto& c = containers_[cid];
    if (c->status.state != ContainerState::running) load_exit_status(sandbox, cid);
  }
  if (connected) co_return;
  log::warn("runtime", "failed to reconnect to shim; stopping the pod",
            {{"sandbox", id}, {"error", connected.error()}});
  const Result<void> stopped =
      co_await with_timeout(*env_.clock, deadline - env_.clock->now(), "stopping the pod",
                            uninterrupted("stop sandbox", do_stop_sandbox(sandbox)));
  if (!stopped) {
    log::error("runtime", "failed to clean up stopped pod",
               {{"sandbox", id}, {"error", stopped.error()}});
  }
}

// A sandbox that was being made, or removed, when skiff was interrupted.
Task<void> RuntimeImpl::remove_incomplete(std::string id) {
  auto sandbox = std::make_shared<SandboxRecord>(env_.executor);
  sandbox->status.id = id;
  sandbox->stopping = true;
  if (co_await connect(sandbox, layout_.sandbox(id))) co_await stop_shim(sandbox);
  auto work = [layout = layout_, id, cgroups = cgroups_.get()]() -> Result<void> {
    const auto record = load_record<SandboxFile>(layout.sandbox(id) + "/sandbox.json");
    const SandboxConfig config = record ? record->config : SandboxConfig();
    std::vector<std::string> containers;
    if (!config.uid.empty()) containers = files::list_or_empty(layout.containers(id));
    SKIFF_CHECK(release_sandbox(layout, config, id, containers, *cgroups));
    for (const auto& c : containers) {
      SKIFF_CHECK(remove_container_files(layout, config, id, c, *cgroups));
    }
    return remove_all(layout.sandbox(id));
  };
  auto cleared = co_await env_.blocking->run(work);
  if (!cleared) {
    log::warn("runtime", "failed to remove partially created pod",
              {{"sandbox", id}, {"error", cleared.error()}});
  }
}

Task<Result<void>> RuntimeImpl::recover() {
  layout_.netns_dir =
      co_await env_.blocking->run([wanted = options_.netns_dir, fallback = layout_.netns_dir] {
        return prepare_netns_directory(wanted, fallback);
      });
  SKIFF_CO_TRY(RecoveredState found, co_await env_.blocking->run([layout = layout_] {
    return open_state_directory(layout);
  }));
  overlay_ = !found.file_system.no_overlay;
  log_shortcomings(found.file_system);
  const TimePoint deadline = env_.clock->now() + recovery_timeout;
  for (auto& f : found.sandboxes) {
    if (!f.record) {
      co_await remove_incomplete(f.id);
      continue;
    }
    auto sandbox = std::make_shared<SandboxRecord>(env_.executor);
    sandbox->status.id = f.id;
    sandbox->status.config = f.record->config;
    sandbox->status.config.drop_metadata();  // 0.1.0 has recorded it
    sandbox->status.created_at = f.record->created_at;
    if (!sandbox->status.config.host_network) sandbox->status.netns_path = layout_.netns(f.id);
    sandboxes_[f.id] = sandbox;
    for (const auto& fc : f.containers) {
      const ContainerPtr c = recovered_container(env_.executor, sandbox->status, fc);
      const SandboxConfig& pod = sandbox->status.config;
      c->state_charge = state_account().charge(pod.name_space, pod.uid, c->state_bytes);
      containers_[fc.id] = c;
    }
    sandbox->released = f.stopped;
    if (f.stopped) {
      for (const auto& fc : f.containers) load_exit_status(sandbox, fc.id);
    } else {
      co_await adopt(sandbox, deadline);
      // If the last run used another mount namespace, the pin is an empty file. The shim is in the
      // pod's network namespace, so its path works too.
      const int shim_pid = sandbox->status.shim_pid;
      if (shim_pid > 0 && !sandbox->status.netns_path.empty() &&
          !sys::is_namespace(sandbox->status.netns_path)) {
        sandbox->status.netns_path = fmt::format("/proc/{}/ns/net", shim_pid);
      }
    }
    for (const auto& id : f.incomplete) {
      auto removed = co_await env_.blocking->run([layout = layout_, config = sandbox->status.config,
                                                  sid = f.id, id, cgroups = cgroups_.get()] {
        return remove_container_files(layout, config, sid, id, *cgroups);
      });
      if (!removed) {
        log::warn("runtime", "failed to remove partially created container",
                  {{"container", id}, {"error", removed.error()}});
      }
    }
  }
  co_await sweep();
  recovered_ = true;
  co_return Result<void>();
}

Task<void> RuntimeImpl::sweep() {
  std::set<std::string> sandboxes;
  std::set<std::string> containers;
  std::set<std::string> pod_groups;
  for (const auto& [id, s] : sandboxes_) {
    sandboxes.insert(id);
    pod_groups.insert(pod_cgroup(s->status.config));
  }
  std::vector<std::string> live_groups;
  for (const auto& [id, c] : containers_) {
    containers.insert(id);
    if (c->status.state == ContainerState::exited) continue;
    live_groups.push_back(container_cgroup(sandboxes_.at(c->status.sandbox_id)->status.config, id));
  }
  auto work = [layout = layout_, sandboxes, containers, pod_groups, live_groups,
               cgroups = cgroups_.get()] {
    // An exec joins every hierarchy, and the version that started a container may have used fewer.
    for (const std::string& group : live_groups) {
      const Result<void> created = cgroups->create(group);
      if (!created)
        log::warn("runtime", "failed to complete a container's cgroups",
                  {{"error", created.error()}});
    }
    sweep_files(layout, sandboxes, containers, pod_groups, *cgroups);
    return 0;
  };
  (void)co_await env_.blocking->run(work);
}

}  // namespace skiff::runtime
