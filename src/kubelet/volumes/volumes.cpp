#include "volumes/volumes.hpp"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <set>

#include "common/pod.hpp"
#include "common/token.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/views/authentication.hpp"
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
constexpr std::size_t kSmallVolumeBytes = 256U << 10U;
constexpr std::size_t kFileOverhead = 1024;

// Unmounts the volumes in a pod's directory, and removes it unless a mount remains.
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

// Mounts the layers, lowest first, as one read-only directory.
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
  const int read_errno = errno;
  ::close(fd);
  if (n < 0) return errno_error(read_errno, "read " + path);
  if (static_cast<std::size_t>(n) > kMaxEnvFile) return invalid(path + " is longer than 1 MiB");
  out.resize(static_cast<std::size_t>(n));
  return out;
}

// Of a volume for which is_from_api() is true.
int default_mode_of(corev1::Volume volume) {
  const auto mode = [](auto source) {
    return source.has_default_mode() ? static_cast<int>(source.default_mode()) : 0644;
  };
  if (volume.has_projected()) return mode(volume.projected());
  if (volume.has_config_map()) return mode(volume.config_map());
  return volume.has_secret() ? mode(volume.secret()) : mode(volume.downward_api());
}

// If the spec sets a user or group, only they can read the file.
VolumeFile credential_file(corev1::Pod pod, const std::string& text, int mode) {
  const auto spec = pod.spec();
  const auto context = spec.security_context();
  const std::int64_t pod_user = context.has_run_as_user() ? context.run_as_user() : -1;
  std::set<std::int64_t> users;
  for (const auto containers : {spec.init_containers(), spec.containers()}) {
    for (const auto container : containers) {
      const auto context = container.security_context();
      users.insert(context.has_run_as_user() ? context.run_as_user() : pod_user);
    }
  }
  const std::int64_t owner = users.size() == 1 ? *users.begin() : -1;
  return {text, owner >= 0 || context.has_fs_group() ? 0600 : mode, owner};
}

Duration wall_offset(const Clock& clock) {
  return clock.wall().time_since_epoch() - clock.now().time_since_epoch();
}

// The shortest-lived token has two minutes left when it is renewed, so small steps do no harm.
bool offset_changed(const Clock& clock, Duration earlier) {
  return std::chrono::abs(wall_offset(clock) - earlier) > 30s;
}

}  // namespace

struct VolumeManager::Content {
  Content(Budget* budget, int mode) : bytes(budget), default_mode(mode) {}
  template <class Item>
  int mode_of(Item item) const {
    return item.has_mode() ? static_cast<int>(item.mode()) : default_mode;
  }
  Result<void> add(const std::string& path, VolumeFile file) {
    if (!bytes->spend(file.content.size() + kFileOverhead)) {
      return invalid(
          "the pod's configMap, secret, downwardAPI and projected volumes exceed 64 MiB");
    }
    if (!namespace_turn && !small.spend(file.content.size() + kFileOverhead))
      return unavailable("a large volume must wait for its turn");
    files[path] = std::move(file);
    return {};
  }
  Budget* bytes;
  int default_mode;
  Budget small{kSmallVolumeBytes};
  Lock pod_lock, namespace_turn;
  VolumeFiles files;
  std::map<std::string, std::string> fields;  // by fieldPath; formatting all labels takes long
};

// A ConfigMap or Secret as a volume or a projection.
struct VolumeManager::ObjectSource {
  enum class Kind : std::uint8_t { config_map, secret };
  template <class Source>
  ObjectSource(Kind of, const std::string& object, Source source)
      : kind(of), name(object), items(source.items()), optional(source.optional()) {}
  Kind kind;
  std::string name;
  api::ListView<corev1::KeyToPath> items;
  bool optional;
};

VolumeManager::VolumeManager(Env env, client::Client& client, ObjectCache& objects,
                             std::string root, std::string memory)
    : env_(env),
      client_(client),
      objects_(objects),
      root_(std::move(root)),
      memory_root_(memory.empty() ? root_ : std::move(memory)) {}

const VolumeManager::VolumePath* VolumeManager::find_volume_path(const std::string& uid,
                                                                 const std::string& volume) const {
  const auto pod_paths = volume_paths_.find(uid);
  if (pod_paths == volume_paths_.end()) return nullptr;
  const auto it = pod_paths->second.find(volume);
  return it == pod_paths->second.end() ? nullptr : &it->second;
}

std::string VolumeManager::path_of(corev1::Pod pod, corev1::Volume volume) const {
  const VolumeType type = volume_type(volume);
  if (type == VolumeType::host_path) return volume.host_path().path();
  if (type == VolumeType::claim || type == VolumeType::csi || type == VolumeType::unsupported) {
    const VolumePath* claim = find_volume_path(pod.uid(), volume.name());
    return claim != nullptr ? claim->path : "";
  }
  if (const auto pod_paths = image_paths_.find(pod.uid()); pod_paths != image_paths_.end()) {
    const auto it = pod_paths->second.find(volume.name());
    if (it != pod_paths->second.end()) return it->second;
  }
  return volume_directory(is_in_memory(type) ? memory_root_ : root_, pod.uid(), type) +
         volume.name();
}

Task<Result<void>> VolumeManager::set_up(PodPtr pod, EnvironmentSources sources) {
  SKIFF_CO_CHECK(check_node_policy(security_level_, *pod));
  Result<void> result;
  Budget budget(kMaxProjectedBytes);  // of the volumes that come from the API
  std::size_t ready = 0;
  const auto volumes = pod->spec().volumes();
  for (const corev1::Volume volume : volumes) {
    if (budget.exceeded()) break;
    if (is_unused_storage(*pod, volume)) continue;
    Result<void> done = co_await set_up_one(pod, volume, &sources, &budget);
    ready += done ? 1U : 0U;
    if (!done && result) {
      result =
          annotate(done.error(), "MountVolume.SetUp failed for volume \"" + volume.name() + "\" ");
    }
  }
  set_up_counts_[pod->uid()] = ready;
  co_return result;
}

std::size_t VolumeManager::count_set_up(const std::string& uid) const {
  const auto it = set_up_counts_.find(uid);
  return it == set_up_counts_.end() ? 0 : it->second;
}

Task<Result<void>> VolumeManager::prepare_mounts(PodPtr pod, runtime::ContainerConfig* container) {
  std::set<std::string> volumes;
  std::vector<VolumePath> claims;
  std::vector<corev1::HostPathVolumeSource> host_paths;
  for (const corev1::Volume volume : pod->spec().volumes()) {
    const std::string path = path_of(*pod, volume);
    if (is_from_api(volume_type(volume))) volumes.insert(path);
    if (std::ranges::count(container->mounts, path, &runtime::Mount::host_path) == 0) continue;
    if (volume.has_host_path()) host_paths.push_back(volume.host_path());
    if (const VolumePath* claim = find_volume_path(pod->uid(), volume.name())) {
      if (claim->requirement != Requirement::none) claims.push_back(*claim);
    }
  }
  // `pod` keeps the views valid.
  auto prepare = [pod, volumes, claims, host_paths, mounts = container->mounts,
                  rootfs = container->rootfs]() -> Result<std::vector<runtime::Mount>> {
    for (const auto source : host_paths) SKIFF_CHECK(ensure_host_path(source));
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

Task<Result<void>> VolumeManager::set_up_one(PodPtr pod, corev1::Volume volume,
                                             const EnvironmentSources* sources, Budget* budget) {
  const VolumeType type = volume_type(volume);
  if (is_from_api(type)) co_return co_await set_up_from_api(pod, volume, sources, budget);
  if (type == VolumeType::claim) co_return co_await set_up_claim(pod, volume);
  if (type == VolumeType::image) co_return Result<void>();  // pulled when a container needs it
  if (type == VolumeType::empty_dir) {
    // A container can mount a file system there.
    const std::string path = path_of(*pod, volume);
    auto make = [path, pod, volume] { return make_empty_dir(path, *pod, volume.empty_dir()); };
    auto making = isolated(pod->uid() + " emptyDir " + path, std::move(make));
    co_return co_await std::move(making);
  }
  if (type == VolumeType::host_path) {
    const auto source = volume.host_path();
    // `pod` keeps the view valid.
    auto check = [pod, source] { return ensure_host_path(source); };
    auto checking =
        isolated("hostPath " + source.type().str() + " " + source.path(), std::move(check));
    co_return co_await std::move(checking);
  }
  if (type == VolumeType::csi) {
    if (csi_ == nullptr) co_return invalid("CSI is not available on this node");
    SKIFF_CO_TRY(std::string target, co_await csi_->publish_inline(pod, volume));
    volume_paths_[pod->uid()][volume.name()].path = std::move(target);
    co_return Result<void>();
  }
  if (type != VolumeType::nfs) co_return unsupported_source(volume);
  auto mounting = set_up_nfs(pod, volume.name(),
                             nfs_share(volume.nfs(), api::absent<api::ListView<std::string>>()));
  co_return co_await std::move(mounting);
}

Task<Result<void>> VolumeManager::set_up_from_api(PodPtr pod, corev1::Volume volume,
                                                  const EnvironmentSources* sources,
                                                  Budget* budget) {
  const Budget before = *budget;
  {
    Content attempt(budget, default_mode_of(volume));
    const Result<void> done = co_await collect_and_write(pod, volume, sources, &attempt);
    if (!attempt.small.exceeded()) co_return done;
  }
  // The content is held outside the pod's cgroup, so a namespace has one large volume in progress.
  // The pod's lock comes first, because a hung mount can hold it.
  *budget = before;
  Content content(budget, default_mode_of(volume));
  content.pod_lock = co_await pod_locks_.lock(pod->uid());
  content.namespace_turn = co_await large_volume_turns_.lock(pod->ns());
  co_return co_await collect_and_write(pod, volume, sources, &content);
}

Task<Result<void>> VolumeManager::collect_and_write(PodPtr pod, corev1::Volume volume,
                                                    const EnvironmentSources* sources,
                                                    Content* out) {
  const VolumeType type = volume_type(volume);
  Content& content = *out;
  if (type == VolumeType::projected) {
    const auto projections = volume.projected().sources();
    // Goes on after a failure, so that all of the volume's certificates are requested at once.
    Result<void> complete;
    for (const corev1::VolumeProjection projection : projections) {
      const Result<void> added =
          co_await add_projection(pod, volume, projection, sources, &content);
      if (complete) complete = added;
      co_await yield();
      if (!added && !projection.has_pod_certificate()) break;
    }
    SKIFF_CO_CHECK(complete);
  } else if (type == VolumeType::downward_api) {
    SKIFF_CO_CHECK(add_downward(*pod, volume.downward_api().items(), *sources, content));
  } else {
    using enum ObjectSource::Kind;
    const ObjectSource source =
        type == VolumeType::secret
            ? ObjectSource(secret, volume.secret().secret_name(), volume.secret())
            : ObjectSource(config_map, volume.config_map().name(), volume.config_map());
    SKIFF_CO_CHECK(co_await add_object(pod, source, &content));
  }
  if (!content.pod_lock) content.pod_lock = co_await pod_locks_.lock(pod->uid());
  const std::uint64_t bytes = tmpfs_bytes(content.files);
  std::optional<runtime::StateUsage> usage;
  if (is_in_memory(type)) usage = state_usage(*pod, volume.name());
  auto write = [path = path_of(*pod, volume), files = std::move(content.files),
                group = fs_group_of(*pod), usage,
                top = (is_in_memory(type) ? memory_root_ : root_) + "/pods/" + pod->uid(),
                visible = volume_directory(root_, pod->uid(), type)]() -> Result<void> {
    SKIFF_CHECK(make_directory(top, 0750, -1));  // the files' modes are for the pod's users
    SKIFF_CHECK(write_atomically(path, files, group, usage));
    return link_volume(path, visible);
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(write)));
  if (usage) {
    InMemory& written = in_memory_[pod->uid()];
    written.ns = pod->ns();
    written.bytes[volume.name()] = bytes;
  }
  co_return Result<void>();
}

runtime::StateUsage VolumeManager::state_usage(corev1::Pod pod, const std::string& volume) const {
  runtime::StateUsage usage;
  for (const auto& [uid, other] : in_memory_) {
    if (other.ns != pod.ns()) continue;
    const bool is_this_pod = uid == pod.uid();
    for (const auto& [name, bytes] : other.bytes) {
      if (is_this_pod && name == volume) continue;
      usage.name_space += bytes;
      if (is_this_pod) usage.pod += bytes;
    }
  }
  return usage;
}

Task<Result<void>> VolumeManager::add_projection(PodPtr pod, corev1::Volume volume,
                                                 corev1::VolumeProjection source,
                                                 const EnvironmentSources* sources,
                                                 Content* content) {
  if (source.has_config_map() || source.has_secret()) {
    using enum ObjectSource::Kind;
    const ObjectSource object =
        source.has_secret()
            ? ObjectSource(secret, source.secret().name(), source.secret())
            : ObjectSource(config_map, source.config_map().name(), source.config_map());
    co_return co_await add_object(pod, object, content);
  }
  if (source.has_downward_api()) {
    co_return add_downward(*pod, source.downward_api().items(), *sources, *content);
  }
  if (source.has_service_account_token()) {
    co_return co_await add_token(pod, source.service_account_token(), content);
  }
  // Before these were enabled by default, a cluster serves them in another API version, if at all.
  if (source.has_pod_certificate() && api::feature_enabled("PodCertificateRequest")) {
    co_return co_await add_certificate(pod, volume, source.pod_certificate(), content);
  }
  if (source.has_cluster_trust_bundle() && api::feature_enabled("ClusterTrustBundleProjection")) {
    const auto bundle = source.cluster_trust_bundle();
    SKIFF_CO_TRY(const std::string pem, co_await read_trust_bundles(&objects_, pod, bundle));
    co_return content->add(bundle.path(), credential_file(*pod, pem, content->default_mode));
  }
  const std::string field = source_field_name(source);
  if (field.empty()) co_return Result<void>();
  co_return invalid("projected source " + field + " is not supported by this node");
}

Task<Result<void>> VolumeManager::add_object(PodPtr pod, ObjectSource source, Content* content) {
  const bool secret = source.kind == ObjectSource::Kind::secret;
  const int mode = content->default_mode;
  const client::Ref ref = (secret ? kSecrets : kConfigMaps).at(pod->ns(), source.name);
  objects_.use(pod->uid(), ref);
  Result<ObjectPtr> object = co_await objects_.get(ref);
  if (!object) {
    if (source.optional && object.error().code == Code::not_found) co_return Result<void>();
    co_return object.error();
  }
  // Secrets have the same layout, but their `data` is base64.
  const corev1::ConfigMap map((*object)->root());
  const auto add = [&](std::string_view key, const std::string& path,
                       int file_mode) -> Result<void> {
    const bool binary = map.binary_data().contains(key);
    std::string text = binary ? map.binary_data()[key] : map.data()[key];
    if (binary || secret) {
      SKIFF_TRY(text, base64_decode(text));
    }
    return content->add(path, {std::move(text), file_mode});
  };
  // A key becomes a file name, so the node does not rely on the API server to have validated it.
  const auto add_key = [&](const std::string& key) -> Result<void> {
    if (key.find('/') == std::string::npos && !key.starts_with("..")) return add(key, key, mode);
    return invalid("the key \"" + key + "\" is not a valid file name");
  };
  if (source.items.empty()) {
    for (const api::Member& m : map.data().members()) SKIFF_CO_CHECK(add_key(std::string(m.name)));
    for (const api::Member& m : map.binary_data().members()) {
      SKIFF_CO_CHECK(add_key(std::string(m.name)));
    }
  }
  for (const corev1::KeyToPath item : source.items) {
    if (!map.data().contains(item.key()) && !map.binary_data().contains(item.key())) {
      if (source.optional) continue;
      co_return invalid("references non-existent " + std::string(secret ? "secret" : "config") +
                        " key: " + item.key());
    }
    SKIFF_CO_CHECK(add(item.key(), item.path(), content->mode_of(item)));
  }
  co_return Result<void>();
}

Result<void> VolumeManager::add_downward(corev1::Pod pod,
                                         api::ListView<corev1::DownwardAPIVolumeFile> items,
                                         const EnvironmentSources& sources, Content& content) {
  for (const corev1::DownwardAPIVolumeFile item : items) {
    const std::string& path = item.field_ref().field_path();
    if (item.has_field_ref() && !content.fields.contains(path)) {
      SKIFF_TRY(std::string formatted, downward_field(pod, path, sources));
      content.fields.emplace(path, std::move(formatted));
    }
    Result<std::string> text = item.has_field_ref()
                                   ? Result<std::string>(content.fields.at(path))
                                   : downward_resource(pod, "", item.resource_field_ref(), sources);
    if (!text) return text.error();
    SKIFF_CHECK(content.add(item.path(), {std::move(*text), content.mode_of(item)}));
  }
  return {};
}

// KEP-1205: a token bound to the pod, renewed when four fifths of its life are over, and at
// least once a day.
Task<Result<void>> VolumeManager::add_token(PodPtr pod,
                                            corev1::ServiceAccountTokenProjection source,
                                            Content* content) {
  const std::string& audience = source.audience();
  const std::string& path = source.path();
  const std::int64_t seconds = source.has_expiration_seconds() ? source.expiration_seconds() : 3600;
  const std::string key = std::to_string(seconds) + "/" + audience + "//" + path;
  Token token = tokens_[pod->uid()][key];
  if (token.token.empty() || token.renew_at <= env_.clock->now() ||
      offset_changed(*env_.clock, token.clock_offset)) {
    token.clock_offset = wall_offset(*env_.clock);
    const TimePoint requested = env_.clock->now();
    const auto response = co_await request_token(&client_, pod, audience, seconds);
    if (response) {
      const api::authenticationv1::TokenRequest granted = **response;
      // The API server may grant a shorter lifetime than was requested.
      const std::chrono::seconds lifetime(
          granted.spec().has_expiration_seconds() ? granted.spec().expiration_seconds() : seconds);
      token.token = granted.status().token();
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
  co_return content->add(path, credential_file(*pod, token.token, content->default_mode));
}

Task<Result<void>> VolumeManager::add_certificate(PodPtr pod, corev1::Volume volume,
                                                  corev1::PodCertificateProjection source,
                                                  Content* content) {
  auto getting = certificates_.get(pod, volume.name(), source);
  SKIFF_CO_TRY(const pki::KeyPair pair, co_await std::move(getting));
  const auto add = [&](const std::string& path, const std::string& text) {
    return path.empty() ? Result<void>()
                        : content->add(path, credential_file(*pod, text, content->default_mode));
  };
  SKIFF_CO_CHECK(add(source.credential_bundle_path(), pair.key_pem + pair.certificate_pem));
  SKIFF_CO_CHECK(add(source.key_path(), pair.key_pem));
  co_return add(source.certificate_chain_path(), pair.certificate_pem);
}

Error VolumeManager::unsupported_source(api::View source) {
  return invalid("volumes of the type " + source_field_name(source) +
                 " have no built-in support; install a CSI driver for them");
}

Task<Result<void>> VolumeManager::set_up_nfs(PodPtr pod, std::string volume, NfsShare share) {
  const std::string path = volume_directory(root_, pod->uid(), VolumeType::nfs) + volume;
  auto mount = [share, path] { return mount_nfs(share, path); };
  auto mounting = isolated(pod->uid() + " nfs " + volume, std::move(mount));
  SKIFF_CO_CHECK(co_await std::move(mounting));
  volume_paths_[pod->uid()][volume].path = path;
  co_return Result<void>();
}

Task<Result<void>> VolumeManager::mount_image(PodPtr pod, std::string volume, std::string image,
                                              std::vector<std::string> layers) {
  if (layers.size() == 1) {
    image_paths_[pod->uid()][volume] = layers.front();
    co_return Result<void>();
  }
  // The path includes the image's ID, because a container that starts later may get a newer image.
  const std::string path =
      pod_directory(pod->uid()) + "/volumes/image/" + volume + "." + image.substr(image.size() / 2);
  image_paths_[pod->uid()][volume] = path;
  auto mount = [path, layers = std::move(layers)] { return mount_layers(path, layers); };
  co_return co_await env_.blocking->run(std::move(mount));
}

Task<Result<std::string>> VolumeManager::read_file(PodPtr pod, std::string volume,
                                                   std::string path) {
  const corev1::Volume found = find_named(pod->spec().volumes(), volume);
  if (!found.is_set()) co_return invalid("volume " + volume + " not found");
  auto read = [root = path_of(*pod, found), path] { return read_inside(root, path); };
  auto reading = isolated("read " + pod->uid() + "/" + volume + "/" + path, std::move(read));
  co_return co_await std::move(reading);
}

TimePoint VolumeManager::next_renewal(const std::string& uid) const {
  TimePoint soonest = csi_ != nullptr ? csi_->next_renewal(uid) : TimePoint::max();
  soonest = std::min(soonest, certificates_.next_check(uid));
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
  certificates_.forget(uid);
  image_paths_.erase(uid);
  volume_paths_.erase(uid);
  set_up_counts_.erase(uid);
  in_memory_.erase(uid);
  std::erase_if(exclusive_claims_, [&](const auto& entry) { return entry.second == uid; });
  objects_.release(uid);
}

bool VolumeManager::has_csi_volumes(const std::string& uid) const {
  return csi_ != nullptr && csi_->has_checkpoints(uid);
}

Task<Result<void>> VolumeManager::tear_down(std::string uid) {
  if (csi_ != nullptr) SKIFF_CO_CHECK(co_await csi_->unpublish_all(uid));
  forget(uid);
  // A call in progress could still mount a volume in the directory that is being removed.
  auto draining = calls_.drain(uid + " ", kVolumeCallTimeout);
  SKIFF_CO_CHECK(co_await std::move(draining));
  auto remove = [path = pod_directory(uid),
                 memory = memory_root_ + "/pods/" + uid]() -> Result<void> {
    SKIFF_CHECK(remove_tree(memory));
    return remove_tree(path);
  };
  auto removing = isolated("remove " + uid, std::move(remove));
  co_return co_await std::move(removing);
}

Task<std::vector<std::string>> VolumeManager::pods_with_directories() {
  auto list = [roots = std::array{root_, memory_root_}] {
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

}  // namespace skiff::kubelet
