#include "volumes/volumes.hpp"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <set>

#include "pod/token.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"
#include "skiff/linux/file_tree.hpp"
#include "skiff/linux/overlay.hpp"
#include "skiff/linux/system.hpp"
#include "skiff/runtime/state_space.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/layout.hpp"
#include "volumes/mount_points.hpp"
#include "volumes/nfs_volume.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using client::resources::kConfigMaps;
using client::resources::kSecrets;

constexpr std::size_t kMaxEnvFile = 1 << 20;
// For all volumes of a pod that come from the API. Most are in memory, outside the pod's cgroup.
constexpr std::size_t kMaxProjectedBytes = 64U << 20U;
constexpr std::size_t kFileOverhead = 1024;

// Returns the name of the volume's source field.
std::string type_of(const Value& volume) {
  for (const auto& [name, value] : volume.members()) {
    if (name != "name" && value.is_object()) return std::string(name);
  }
  return "";
}

// The files of a pod are removed only after everything mounted below is gone.
Result<void> remove_tree(const std::string& path) {
  // Our mounts are at volumes/TYPE/NAME. CSI mounts are deeper, and their drivers unmount them.
  for (const std::string& point : mounts_at(path + "/volumes")) {
    const fs::path volumes = fs::path(point).parent_path().parent_path();
    if (volumes.filename() != "volumes") continue;
    if (::umount2(point.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
      return errno_error(errno, "unmount " + point);
    }
  }
  // Never delete files in a volume that is still mounted.
  SKIFF_CHECK(check_nothing_mounted(path));
  return sys::remove_tree(path);
}

Result<std::string> sub_path_of(const Value& mount, const Environment& environment) {
  std::string path = mount["subPath"].as_string();
  if (const std::string& expression = mount["subPathExpr"].as_string(); !expression.empty()) {
    SKIFF_TRY(path, expand_path(expression, environment));
  }
  if (path.starts_with('/')) {
    return invalid("error SubPath `" + path + "` must not be an absolute path");
  }
  for (const fs::path& part : fs::path(path)) {
    if (part == "..")
      return invalid("unable to provision SubPath `" + path + "`: must not contain '..'");
  }
  return path;
}

// Layers, lowest first, as one read-only directory.
Result<void> mount_layers(const std::string& path, const std::vector<std::string>& layers) {
  SKIFF_CHECK(make_directory(path, 0755, -1));
  if (is_mounted(path)) return {};
  return sys::mount_read_only_overlay(layers, path);
}

Result<std::string> read_inside(const std::string& root, const std::string& path) {
  const int top = ::open(root.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC);
  if (top < 0) return errno_error(errno, "open " + root);
  // O_NONBLOCK, because opening a FIFO would block.
  const int fd = sys::real_system().open_at(top, path.c_str(), O_RDONLY | O_NONBLOCK, 0,
                                            RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS);
  ::close(top);
  if (fd < 0) return errno_error(-fd, "open " + path);
  std::string out(kMaxEnvFile + 1, '\0');
  const ssize_t n = ::read(fd, out.data(), out.size());
  const int failed = errno;
  ::close(fd);
  if (n < 0) return errno_error(failed, "read " + path);
  if (static_cast<std::size_t>(n) > kMaxEnvFile) return invalid(path + " is longer than 1 MiB");
  out.resize(static_cast<std::size_t>(n));
  return out;
}

Error not_set_up(const Value& volume) {
  return {Code::unavailable, "volume " + volume["name"].as_string() + " is not set up yet"};
}

bool is_from_api(const std::string& type) {
  return type == "configMap" || type == "secret" || type == "downwardAPI" || type == "projected";
}

bool is_in_memory(const std::string& type) { return is_from_api(type) && type != "configMap"; }

// If the spec sets a user or group, only they can read the token.
VolumeFile token_file(const Value& pod, const std::string& token, int mode) {
  const auto spec = api::corev1::Pod(pod).spec();
  const auto context = spec.security_context();
  const std::int64_t pod_user = context.has_run_as_user() ? context.run_as_user() : -1;
  std::set<std::int64_t> users;
  for (const auto containers : {spec.init_containers(), spec.containers()}) {
    for (const auto container : containers) {
      const auto own = container.security_context();
      users.insert(own.has_run_as_user() ? own.run_as_user() : pod_user);
    }
  }
  const std::int64_t owner = users.size() == 1 ? *users.begin() : -1;
  return {token, owner >= 0 || context.has_fs_group() ? 0600 : mode, owner};
}

Duration wall_offset(const Clock& clock) {
  return clock.wall().time_since_epoch() - clock.now().time_since_epoch();
}

// The shortest-lived token has two minutes left when it is renewed, so small steps do no harm.
bool offset_changed(const Clock& clock, Duration earlier) {
  return std::chrono::abs(wall_offset(clock) - earlier) > 30s;
}

}  // namespace

// Of the volumes of one pod that come from the API.
struct VolumeManager::ProjectedSize {
  Budget all{kMaxProjectedBytes};
  std::uint64_t in_memory = 0;
};

struct VolumeManager::Content {
  explicit Content(Budget* budget) : bytes(budget) {}
  Result<void> add(const std::string& path, VolumeFile file) {
    if (!bytes->spend(file.content.size() + kFileOverhead)) {
      return invalid(
          "the pod's configMap, secret, downwardAPI and projected volumes exceed 64 MiB");
    }
    files[path] = std::move(file);
    return {};
  }
  Budget* bytes;
  VolumeFiles files;
  std::map<std::string, std::string> fields;  // by fieldPath; formatting all labels takes long
};

VolumeManager::VolumeManager(Env env, client::Client& client, ObjectCache& objects,
                             std::string root, std::string memory)
    : env_(env),
      client_(client),
      objects_(objects),
      root_(std::move(root)),
      memory_(memory.empty() ? root_ : std::move(memory)) {}

const VolumeManager::ClaimPath* VolumeManager::find_claim(const std::string& uid,
                                                          const std::string& volume) const {
  const auto of_pod = claims_.find(uid);
  if (of_pod == claims_.end()) return nullptr;
  const auto it = of_pod->second.find(volume);
  return it == of_pod->second.end() ? nullptr : &it->second;
}

std::string VolumeManager::path_of(const Value& pod, const Value& volume) const {
  const std::string type = type_of(volume);
  if (type == "hostPath") return volume["hostPath"]["path"].as_string();
  const std::string& uid = pod["metadata"]["uid"].as_string();
  const std::string& name = volume["name"].as_string();
  if (type == "persistentVolumeClaim" || type == "ephemeral" || type == "csi") {
    const ClaimPath* claim = find_claim(uid, name);
    return claim != nullptr ? claim->path : "";
  }
  if (const auto of_pod = images_.find(uid); of_pod != images_.end()) {
    const auto it = of_pod->second.find(name);
    if (it != of_pod->second.end()) return it->second;
  }
  return volume_directory(is_in_memory(type) ? memory_ : root_, pod["metadata"]["uid"].as_string(),
                          type) +
         volume["name"].as_string();
}

Task<Result<void>> VolumeManager::set_up(ObjectPtr pod, EnvironmentSources sources) {
  Result<void> result;
  ProjectedSize size;
  std::size_t ready = 0;
  for (const Value& volume : (*pod)["spec"]["volumes"].items()) {
    if (size.all.exceeded()) break;
    if (is_unused_storage(pod->root(), volume)) continue;
    Result<void> done = co_await set_up_one(pod, &volume, &sources, &size);
    ready += done ? 1U : 0U;
    if (!done && result) {
      result = annotate(done.error(), "MountVolume.SetUp failed for volume \"" +
                                          volume["name"].as_string() + "\" ");
    }
  }
  set_up_[pod->uid()] = ready;
  co_return result;
}

std::size_t VolumeManager::count_set_up(const std::string& uid) const {
  const auto it = set_up_.find(uid);
  return it == set_up_.end() ? 0 : it->second;
}

Task<Result<void>> VolumeManager::prepare_mounts(ObjectPtr pod,
                                                 runtime::ContainerConfig* container) {
  std::set<std::string> volumes;
  std::vector<ClaimPath> claims;
  std::vector<std::pair<std::string, std::string>> host_paths;  // with their HostPathType
  for (const Value& volume : (*pod)["spec"]["volumes"].items()) {
    const std::string path = path_of(pod->root(), volume);
    if (is_from_api(type_of(volume))) volumes.insert(path);
    if (std::ranges::count(container->mounts, path, &runtime::Mount::host_path) == 0) continue;
    if (volume.has("hostPath"))
      host_paths.emplace_back(path, volume["hostPath"]["type"].as_string());
    if (const ClaimPath* claim = find_claim(pod->uid(), volume["name"].as_string())) {
      if (claim->requirement != Requirement::none) claims.push_back(*claim);
    }
  }
  auto prepare = [volumes, claims, host_paths, mounts = container->mounts,
                  rootfs = container->rootfs]() -> Result<std::vector<runtime::Mount>> {
    for (const auto& [path, type] : host_paths) SKIFF_CHECK(check_host_path(path, type));
    for (const auto& [path, requirement] : claims) {
      const std::string failure = "failed to open the volume " + path;
      if (::access(path.c_str(), F_OK) != 0) return errno_error(errno, failure);
      if (requirement == Requirement::is_mount_point && !is_mounted(path)) {
        return invalid(failure + ": its file system is no longer mounted; mount it again");
      }
    }
    runtime::ContainerConfig config;
    config.mounts = mounts;
    config.rootfs = rootfs;
    SKIFF_CHECK(prepare_nested_mounts(volumes, config));
    return std::move(config.mounts);
  };
  auto preparing = isolated(pod->uid() + " mount points " + container->name, std::move(prepare));
  SKIFF_CO_TRY(container->mounts, co_await std::move(preparing));
  co_return Result<void>();
}

Task<Result<void>> VolumeManager::set_up_one(ObjectPtr pod, const Value* volume,
                                             EnvironmentSources* sources, ProjectedSize* size) {
  const std::string type = type_of(*volume);
  const std::string path = path_of(pod->root(), *volume);
  const std::int64_t group = fs_group_of(pod->root());
  const Value& source = (*volume)[type];
  if (type == "emptyDir" || type.empty()) {
    // A container can mount a file system there.
    auto make = [path, pod, source] { return make_empty_dir(path, pod->root(), source); };
    auto making = isolated(pod->uid() + " emptyDir " + path, std::move(make));
    co_return co_await std::move(making);
  }
  if (type == "hostPath") {
    const std::string kind = source["type"].as_string();
    auto check = [path, kind] { return check_host_path(path, kind); };
    auto checking = isolated("hostPath " + kind + " " + path, std::move(check));
    co_return co_await std::move(checking);
  }
  std::string claim = claim_name(*pod, *volume);
  if (!claim.empty()) {
    const std::string name = (*volume)["name"].as_string();
    co_return co_await set_up_claim(pod, name, std::move(claim));
  }
  if (type == "csi") {
    if (drivers_ == nullptr) co_return invalid("CSI is not available on this node");
    const std::string name = (*volume)["name"].as_string();
    SKIFF_CO_TRY(std::string where, co_await drivers_->publish_inline(pod, name));
    claims_[pod->uid()][name].path = std::move(where);
    co_return Result<void>();
  }
  if (type == "image") co_return Result<void>();  // pulled when a container needs it
  if (type == "nfs") {
    const std::string name = (*volume)["name"].as_string();
    co_return co_await set_up_nfs(pod, name, source, Value());
  }
  if (!is_from_api(type)) co_return not_ours(type);
  Content content(&size->all);
  const int mode = static_cast<int>(source["defaultMode"].as_int(0644));
  if (type == "projected") {
    for (const Value& part : source["sources"].items()) {
      for (const auto& [name, value] : part.members()) {
        std::string part_type(name);
        SKIFF_CO_CHECK(co_await add_source(pod, part_type, &value, mode, sources, &content));
      }
    }
  } else {
    SKIFF_CO_CHECK(co_await add_source(pod, type, &source, mode, sources, &content));
  }
  const Lock held = co_await lock(pod->uid());
  if (is_in_memory(type)) size->in_memory += tmpfs_bytes(content.files);
  const bool large = is_in_memory(type) && size->in_memory > runtime::kSmallStateBytes;
  auto write = [path, files = std::move(content.files), group, large,
                top = (is_in_memory(type) ? memory_ : root_) + "/pods/" + pod->uid(),
                visible = volume_directory(root_, pod->uid(), type)]() -> Result<void> {
    SKIFF_CHECK(make_directory(top, 0750, -1));  // the files' modes are for the pod's users
    SKIFF_CHECK(
        write_atomically(path, files, group, large ? SpaceCheck::keep_reserve : SpaceCheck::none));
    return link_volume(path, visible);
  };
  co_return co_await env_.blocking->run(std::move(write));
}

Task<Result<void>> VolumeManager::add_source(ObjectPtr pod, std::string type, const Value* source,
                                             int mode, EnvironmentSources* sources,
                                             Content* content) {
  if (type == "configMap" || type == "secret") {
    co_return co_await add_object(pod, type == "secret", source, mode, content);
  }
  if (type == "downwardAPI") {
    co_return add_downward(pod->root(), *source, mode, *sources, *content);
  }
  if (type == "serviceAccountToken") {
    co_return co_await add_token(pod, source, mode, content);
  }
  co_return invalid("projected source " + type + " is not supported by this node");
}

Task<Result<void>> VolumeManager::add_object(ObjectPtr pod, bool secret, const Value* source,
                                             int mode, Content* content) {
  const std::string& name =
      (*source)[secret && source->has("secretName") ? "secretName" : "name"].as_string();
  const client::Ref ref = (secret ? kSecrets : kConfigMaps).at(pod->ns(), name);
  objects_.use(pod->uid(), ref);
  Result<ObjectPtr> object = co_await objects_.get(ref);
  const bool optional = (*source)["optional"].as_bool();
  if (!object) {
    if (optional && object.error().code == Code::not_found) co_return Result<void>();
    co_return object.error();
  }
  // Secrets have the same layout, but their `data` is base64.
  const api::corev1::ConfigMap map((*object)->root());
  const auto add = [&](std::string_view key, const std::string& path,
                       int file_mode) -> Result<void> {
    const bool binary = map.binary_data().contains(key);
    std::string text = binary ? map.binary_data()[key] : map.data()[key];
    if (binary || secret) {
      SKIFF_TRY(text, base64_decode(text));
    }
    return content->add(path, {std::move(text), file_mode});
  };
  const auto items = api::corev1::ConfigMapVolumeSource(*source).items();
  if (items.empty()) {
    for (const api::Member& m : map.data().members()) SKIFF_CO_CHECK(add(m.name, m.name, mode));
    for (const api::Member& m : map.binary_data().members()) {
      SKIFF_CO_CHECK(add(m.name, m.name, mode));
    }
  }
  for (const api::corev1::KeyToPath item : items) {
    if (!map.data().contains(item.key()) && !map.binary_data().contains(item.key())) {
      if (optional) continue;
      co_return invalid("references non-existent " + std::string(secret ? "secret" : "config") +
                        " key: " + item.key());
    }
    SKIFF_CO_CHECK(
        add(item.key(), item.path(), item.has_mode() ? static_cast<int>(item.mode()) : mode));
  }
  co_return Result<void>();
}

Result<void> VolumeManager::add_downward(const Value& pod, const Value& source, int mode,
                                         const EnvironmentSources& sources, Content& content) {
  for (const Value& item : source["items"].items()) {
    const Value& field = item["fieldRef"];
    const std::string& path = field["fieldPath"].as_string();
    if (field.is_object() && !content.fields.contains(path)) {
      SKIFF_TRY(std::string formatted, downward_field(pod, path, sources));
      content.fields.emplace(path, std::move(formatted));
    }
    Result<std::string> text = field.is_object()
                                   ? Result<std::string>(content.fields.at(path))
                                   : downward_resource(pod, "", item["resourceFieldRef"], sources);
    if (!text) return text.error();
    SKIFF_CHECK(content.add(item["path"].as_string(),
                            {std::move(*text), static_cast<int>(item["mode"].as_int(mode))}));
  }
  return {};
}

// KEP-1205: a token bound to the pod, renewed when four fifths of its life are over, and at
// least once a day.
Task<Result<void>> VolumeManager::add_token(ObjectPtr pod, const Value* source, int mode,
                                            Content* content) {
  const std::string& audience = (*source)["audience"].as_string();
  const std::string& path = (*source)["path"].as_string();
  const std::int64_t seconds = (*source)["expirationSeconds"].as_int(3600);
  const std::string key = std::to_string(seconds) + "/" + audience + "//" + path;
  Token token = tokens_[pod->uid()][key];
  if (token.token.empty() || token.renew_at <= env_.clock->now() ||
      offset_changed(*env_.clock, token.clock_offset)) {
    token.clock_offset = wall_offset(*env_.clock);
    const TimePoint requested = env_.clock->now();
    Result<ObjectPtr> response = co_await request_token(&client_, pod, audience, seconds);
    if (response) {
      // The API server may grant a shorter lifetime than was requested.
      const std::chrono::seconds lifetime(
          (**response)["spec"]["expirationSeconds"].as_int(seconds));
      token.token = (**response)["status"]["token"].as_string();
      token.renew_at = requested + std::min<std::chrono::seconds>(lifetime * 4 / 5, 24h);
      token.failures = 0;
    } else if (token.token.empty()) {
      co_return annotate(response.error(), "failed to fetch token");
    } else {
      // The old token stays, so that the volume's other sources are still updated.
      token.renew_at = env_.clock->now() + set_up_retry_delay(token.failures++);
      log::warn("kubelet", "failed to renew a service account token",
                {{"pod", pod->key().to_string()}, {"error", response.error()}});
    }
    tokens_[pod->uid()][key] = token;
  }
  co_return content->add(path, token_file(pod->root(), token.token, mode));
}

// Volumes of other systems than this node's own need a driver.
Error VolumeManager::not_ours(std::string_view type) {
  return invalid("volumes of the type " + std::string(type) +
                 " have no built-in support; install a CSI driver for them");
}

Task<Result<void>> VolumeManager::set_up_nfs(ObjectPtr pod, std::string volume, Value source,
                                             Value options) {
  const std::string path = volume_directory(root_, pod->uid(), "nfs") + volume;
  auto mount = [share = nfs_share(source, options), path] { return mount_nfs(share, path); };
  auto mounting = isolated(pod->uid() + " nfs " + volume, std::move(mount));
  SKIFF_CO_CHECK(co_await std::move(mounting));
  claims_[pod->uid()][volume].path = path;
  co_return Result<void>();
}

Task<Result<void>> VolumeManager::mount_image(ObjectPtr pod, std::string volume, std::string image,
                                              std::vector<std::string> layers) {
  if (layers.size() == 1) {
    images_[pod->uid()][volume] = layers.front();
    co_return Result<void>();
  }
  // By the image's id as well: a container that starts later may get a newer image.
  const std::string path =
      pod_directory(pod->uid()) + "/volumes/image/" + volume + "." + image.substr(image.size() / 2);
  images_[pod->uid()][volume] = path;
  auto mount = [path, layers = std::move(layers)] { return mount_layers(path, layers); };
  co_return co_await env_.blocking->run(std::move(mount));
}

Task<Result<std::string>> VolumeManager::read_file(ObjectPtr pod, std::string volume,
                                                   std::string path) {
  const Value* found = find_named((*pod)["spec"]["volumes"], volume);
  if (found == nullptr) co_return invalid("volume " + volume + " not found");
  auto read = [root = path_of(pod->root(), *found), path] { return read_inside(root, path); };
  auto reading = isolated("read " + pod->uid() + "/" + volume + "/" + path, std::move(read));
  co_return co_await std::move(reading);
}

TimePoint VolumeManager::renewal(const std::string& uid) const {
  TimePoint soonest = drivers_ != nullptr ? drivers_->renewal(uid) : TimePoint::max();
  const auto it = tokens_.find(uid);
  if (it == tokens_.end()) return soonest;
  for (const auto& [key, token] : it->second) soonest = std::min(soonest, token.renew_at);
  return soonest;
}

bool VolumeManager::clock_jumped(const std::string& uid) const {
  const auto jumped = [this](const auto& entry) {
    return offset_changed(*env_.clock, entry.second.clock_offset);
  };
  const auto it = tokens_.find(uid);
  return it != tokens_.end() && std::ranges::any_of(it->second, jumped);
}

void VolumeManager::forget(const std::string& uid) {
  tokens_.erase(uid);
  images_.erase(uid);
  claims_.erase(uid);
  set_up_.erase(uid);
  std::erase_if(exclusive_, [&](const auto& entry) { return entry.second == uid; });
  objects_.release(uid);
}

bool VolumeManager::holds(const std::string& uid) const {
  return drivers_ != nullptr && drivers_->holds(uid);
}

Task<Result<void>> VolumeManager::tear_down(std::string uid) {
  if (drivers_ != nullptr) SKIFF_CO_CHECK(co_await drivers_->unpublish_all(uid));
  forget(uid);
  // A call in progress could still mount a volume in the directory that is being removed.
  auto draining = calls_.drain(uid + " ", kVolumeCallLimit);
  SKIFF_CO_CHECK(co_await std::move(draining));
  auto remove = [path = pod_directory(uid), memory = memory_ + "/pods/" + uid]() -> Result<void> {
    SKIFF_CHECK(remove_tree(memory));
    return remove_tree(path);
  };
  auto removing = isolated("remove " + uid, std::move(remove));
  co_return co_await std::move(removing);
}

Task<std::vector<std::string>> VolumeManager::pods_on_disk() {
  auto list = [roots = std::array{root_, memory_}] {
    std::set<std::string> out;
    std::error_code ec;
    for (const std::string& root : roots) {
      for (const auto& entry : fs::directory_iterator(root + "/pods", ec)) {
        out.insert(entry.path().filename());
      }
    }
    return std::vector<std::string>(out.begin(), out.end());
  };
  co_return co_await env_.blocking->run(std::move(list));
}

Result<std::vector<runtime::Mount>> VolumeManager::mounts(const Value& pod, const Value& container,
                                                          const Environment& environment) const {
  std::vector<runtime::Mount> out;
  for (const Value& m : container["volumeMounts"].items()) {
    const Value* volume = find_named(pod["spec"]["volumes"], m["name"].as_string());
    if (volume == nullptr) return invalid("volume " + m["name"].as_string() + " not found");
    runtime::Mount mount;
    mount.container_path = m["mountPath"].as_string();
    if (mount.container_path.rfind('/', 0) != 0) mount.container_path.insert(0, "/");
    mount.host_path = path_of(pod, *volume);
    if (mount.host_path.empty()) return not_set_up(*volume);
    SKIFF_TRY(mount.sub_path, sub_path_of(m, environment));
    // Volumes populated from the API are always read-only (as upstream since 1.9.6).
    const std::string type = type_of(*volume);
    mount.read_only = m["readOnly"].as_bool() || is_from_api(type) || type == "image" ||
                      (*volume)["persistentVolumeClaim"]["readOnly"].as_bool();
    mount.no_exec = type == "image";
    // A PVC can refer to any host directory; only those in the data directory are managed by skiff.
    const bool ours =
        is_from_api(type) || mount.host_path.starts_with(root_.substr(0, root_.rfind('/') + 1));
    mount.relabel = ours && type != "hostPath" && type != "image" && type != "nfs";
    mount.recursive_read_only = m["recursiveReadOnly"].as_string_or("Disabled") != "Disabled";
    const std::string& propagation = m["mountPropagation"].as_string();
    if (propagation == "HostToContainer")
      mount.propagation = runtime::Propagation::host_to_container;
    if (propagation == "Bidirectional") mount.propagation = runtime::Propagation::bidirectional;
    out.push_back(std::move(mount));
  }
  return out;
}

Result<std::vector<runtime::Device>> VolumeManager::devices(const Value& pod,
                                                            const Value& container) const {
  std::vector<runtime::Device> out;
  for (const Value& d : container["volumeDevices"].items()) {
    const Value* volume = find_named(pod["spec"]["volumes"], d["name"].as_string());
    if (volume == nullptr) return invalid("volume " + d["name"].as_string() + " not found");
    const std::string path = path_of(pod, *volume);
    if (path.empty()) return not_set_up(*volume);
    out.push_back({path, d["devicePath"].as_string(), "rwm"});
  }
  return out;
}

}  // namespace skiff::kubelet
