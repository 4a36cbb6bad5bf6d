#include "volumes/volumes.hpp"

#include <sys/mount.h>
#include <unistd.h>

#include <array>
#include <filesystem>

#include "common/token.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/views/authentication.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/kubelet/memory_dir.hpp"
#include "skiff/node/runtime/layers.hpp"
#include "volumes/csi_volumes.hpp"
#include "volumes/shared_paths.hpp"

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

// Mounts the layers, lowest first, as one read-only directory. All pods share them, so nothing may
// create a subPath or a mount point there.
Result<void> mount_layers(const std::string& path, const std::vector<std::string>& layers) {
  if (!is_mounted(path)) {
    SKIFF_CHECK(make_directory(path, 0755, -1));
    SKIFF_CHECK(runtime::mount_layers(layers, path));
  }
  const int status = sys::remount_read_only(sys::real_system(), path.c_str());
  if (status < 0) return errno_error(-status, "failed to make " + path + " read-only");
  return {};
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
  for (const auto containers : api::container_lists(spec)) {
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
    // Files are compared by their names on disk. With "./a", every refresh would look like a
    // change.
    SKIFF_TRY(const std::string normal, checked_path(path, "the path of an item"));
    const auto entries = 1 + static_cast<std::size_t>(std::ranges::count(normal, '/'));
    if (!namespace_turn && !small.spend(file.content.size() + entries * kFileOverhead))
      return unavailable("a large volume must wait for its turn");
    if (normal.starts_with('/') || normal.starts_with(".."))
      return invalid("invalid path: " + path);
    files[normal] = std::move(file);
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

Result<VolumeManager::ReadyVolume> VolumeManager::find_ready(const std::string& uid,
                                                             const std::string& volume) const {
  const auto pod = ready_.find(uid);
  if (pod != ready_.end() && pod->second.contains(volume)) return pod->second.at(volume);
  return unavailable("volume " + volume + " is not set up yet");
}

VolumeManager::ReadyVolume VolumeManager::from_spec(corev1::Pod pod, corev1::Volume volume) const {
  const VolumeType type = volume_type(volume);
  if (type == VolumeType::host_path) return {.path = volume.host_path().path()};
  const std::string& root = is_in_memory(type) ? memory_root_ : root_;
  return {.path = volume_directory(root, pod.uid(), type) + volume.name(),
          .read_only = is_from_api(type)};
}

void VolumeManager::adopt(corev1::Pod pod) {
  adopted_.insert(pod.uid());
  VolumeUse use;  // an ephemeral container may still be waiting for its volumes
  use.add(pod.spec().init_containers());
  use.add(pod.spec().containers());
  for (const corev1::Volume volume : pod.spec().volumes()) {
    if (!use.contains(volume.name())) continue;
    const VolumeType type = volume_type(volume);
    if (type == VolumeType::claim) {
      claims_in_use_[pod.uid()].insert(api::NamespacedName{pod.ns(), api::pvc_name(pod, volume)});
    } else if (is_from_api(type) || type == VolumeType::empty_dir ||
               type == VolumeType::host_path) {
      ready_[pod.uid()][volume.name()] = from_spec(pod, volume);
    }
  }
}

Task<Result<void>> VolumeManager::set_up(PodPtr pod, EnvironmentSources sources) {
  SKIFF_CO_CHECK(check_node_policy(options_.pod_security, *pod));
  Result<void> result;
  Budget budget(kMaxProjectedBytes);  // of the volumes that come from the API
  const VolumeUse use(*pod);
  const auto volumes = pod->spec().volumes();
  for (const corev1::Volume volume : volumes) {
    if (budget.exceeded()) break;
    // An image is pulled when a container needs it.
    if (!use.contains(volume.name()) || volume_type(volume) == VolumeType::image) continue;
    Result<ReadyVolume> done = co_await set_up_one(pod, volume, &use, &sources, &budget);
    state_account_.set_refused(pod->uid(), "volume " + volume.name(),
                               runtime::refused_state_bytes(done.error()));
    if (done) {
      ready_[pod->uid()][volume.name()] = std::move(*done);
    } else if (result) {
      result =
          annotate(done.error(), "MountVolume.SetUp failed for volume \"" + volume.name() + "\" ");
    }
  }
  co_return result;
}

std::size_t VolumeManager::count_set_up(const std::string& uid) const {
  const auto it = ready_.find(uid);
  return it == ready_.end() ? 0 : it->second.size();
}

Task<Result<VolumeManager::ReadyVolume>> VolumeManager::set_up_one(
    PodPtr pod, corev1::Volume volume, const VolumeUse* use, const EnvironmentSources* sources,
    Budget* budget) {
  const VolumeType type = volume_type(volume);
  if (type == VolumeType::unsupported) co_return unsupported_source(volume);
  if (type == VolumeType::claim) co_return co_await set_up_claim(pod, volume, use);
  ReadyVolume ready;
  ready.requirement = Requirement::exists;
  ready.read_only = volume.csi().read_only() || volume.nfs().read_only();
  if (type == VolumeType::csi) {
    if (csi_ == nullptr) co_return invalid("CSI is not available on this node");
    SKIFF_CO_TRY(ready.path, co_await csi_->publish_inline(pod, volume));
    co_return ready;
  }
  if (type == VolumeType::nfs) {
    SKIFF_CO_TRY(
        ready.path,
        co_await set_up_nfs(pod, volume.name(),
                            nfs_share(volume.nfs(), api::absent<api::ListView<std::string>>())));
    co_return ready;
  }
  ready = from_spec(*pod, volume);
  if (type == VolumeType::empty_dir) {
    // A container can mount a file system there.
    const auto& node = sources->node_allocatable;
    auto make = [path = ready.path, pod, volume,
                 memory = node.contains("memory") ? node.at("memory") : ""] {
      return make_empty_dir(path, *pod, volume.empty_dir(), memory);
    };
    SKIFF_CO_CHECK(co_await isolated(pod->uid() + " emptyDir " + ready.path, std::move(make)));
  } else if (type == VolumeType::host_path) {
    const auto source = volume.host_path();
    // `pod` keeps the view valid.
    SKIFF_CO_CHECK(co_await isolated("hostPath " + source.type().str() + " " + source.path(),
                                     [pod, source, shared = options_.shared_paths] {
                                       return prepare_host_path(shared, source);
                                     }));
  } else {
    SKIFF_CO_CHECK(co_await set_up_from_api(pod, volume, sources, budget));
  }
  co_return ready;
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
  Written& before = written_[pod->uid()];
  if (is_in_memory(type)) {
    usage = state_account_.usage(pod->uid());
    usage->replaced = before.in_memory[volume.name()];
  }
  auto write = [path = from_spec(*pod, volume).path, files = std::move(content.files),
                group = fs_group_of(*pod), usage, now = env_.clock->wall(),
                is_adopted = adopted_.contains(pod->uid()), memory = memory_root_, pod,
                top = (is_in_memory(type) ? memory_root_ : root_) + "/pods/" + pod->uid(),
                visible = volume_directory(root_, pod->uid(), type)]() -> Result<void> {
    if (!is_adopted)
      SKIFF_CHECK(remove_pod_from_disk(memory, pod->uid()));  // nothing has them open
    SKIFF_CHECK(make_directory(top, 0750, -1));  // the files' modes are for the pod's users
    SKIFF_CHECK(write_atomically(path, files, group, now, usage));
    return link_volume(path, visible);
  };
  // An update also visits the earlier content and the mount points. If that can take long, it gets
  // a thread of its own, so that the shared ones stay free for other pods.
  before.had_large_volume = before.had_large_volume || content.namespace_turn;
  std::optional<BlockingPool> own;
  if ((before.had_large_volume || before.mount_points * kFileOverhead > kSmallVolumeBytes) &&
      !calls_.is_inline()) {
    own.emplace(1);
  }
  BlockingPool& threads = own ? *own : *env_.blocking;
  SKIFF_CO_CHECK(co_await threads.run(std::move(write)));
  if (const auto written = written_.find(pod->uid()); usage && written != written_.end()) {
    Written& now = written->second;
    now.state_bytes += bytes - std::exchange(now.in_memory[volume.name()], bytes);
    now.charge = state_account_.charge(pod->ns(), pod->uid(), now.state_bytes);
  }
  co_return Result<void>();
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
      co_return invalid(fmt::format("{}references non-existent {} key: {}",
                                    secret ? "" : "configmap ", secret ? "secret" : "config",
                                    item.key()));
    }
    SKIFF_CO_CHECK(add(item.key(), item.path(), content->mode_of(item)));
  }
  co_return Result<void>();
}

Result<void> VolumeManager::add_downward(corev1::Pod pod,
                                         api::ListView<corev1::DownwardAPIVolumeFile> items,
                                         const EnvironmentSources& sources, Content& content) {
  const api::ContainersByName containers(pod.spec());
  for (const corev1::DownwardAPIVolumeFile item : items) {
    const auto& path = item.field_ref().field_path();
    if (item.has_field_ref() && !content.fields.contains(path)) {
      SKIFF_TRY(std::string formatted, downward_field(pod, path, sources));
      content.fields.emplace(path, std::move(formatted));
    }
    SKIFF_TRY(std::string text,
              item.has_field_ref()
                  ? Result<std::string>(content.fields.at(path))
                  : downward_resource(pod, containers, "", item.resource_field_ref(), sources));
    SKIFF_CHECK(content.add(item.path(), {std::move(text), content.mode_of(item)}));
  }
  return {};
}

// KEP-1205: a token bound to the pod, renewed when four fifths of its life are over, and at
// least once a day.
Task<Result<void>> VolumeManager::add_token(PodPtr pod,
                                            corev1::ServiceAccountTokenProjection source,
                                            Content* content) {
  const auto& audience = source.audience();
  const auto& path = source.path();
  const std::int64_t seconds = source.has_expiration_seconds() ? source.expiration_seconds() : 3600;
  const std::string key = fmt::format("{}/{}//{}", seconds, audience, path);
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
  SKIFF_CO_TRY(const pki::KeyPair pair, co_await certificates_.get(pod, volume.name(), source));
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

Task<Result<std::string>> VolumeManager::set_up_nfs(PodPtr pod, std::string volume,
                                                    NfsShare share) {
  const std::string path = volume_directory(root_, pod->uid(), VolumeType::nfs) + volume;
  SKIFF_CO_CHECK(co_await isolated(pod->uid() + " nfs " + volume,
                                   [share, path] { return mount_nfs(share, path); }));
  co_return path;
}

Task<Result<void>> VolumeManager::mount_image(PodPtr pod, std::string volume, std::string image,
                                              std::vector<std::string> layers) {
  // The path includes the image's ID, because a container that starts later may get a newer image.
  const std::string path =
      pod_directory(pod->uid()) + "/volumes/image/" + volume + "." + image.substr(image.size() / 2);
  SKIFF_CO_CHECK(co_await env_.blocking->run(
      [path, layers = std::move(layers)] { return mount_layers(path, layers); }));
  ready_[pod->uid()][volume] = {.path = path, .read_only = true};
  co_return Result<void>();
}

Task<Result<std::string>> VolumeManager::read_file(PodPtr pod, std::string volume,
                                                   std::string path) {
  const Result<ReadyVolume> found = find_ready(pod->uid(), volume);
  if (!found) co_return Error{Code::not_found, "no container has mounted volume " + volume};
  SKIFF_CO_TRY(std::string text, co_await isolated("read " + pod->uid() + "/" + volume + "/" + path,
                                                   [root = found->path, path] {
                                                     return read_pod_file(root, path,
                                                                          kMaxEnvFile + 1);
                                                   }));
  if (text.size() > kMaxEnvFile) co_return invalid(path + " is longer than 1 MiB");
  co_return text;
}

TimePoint VolumeManager::next_renewal(const std::string& uid) const {
  TimePoint soonest = csi_ != nullptr ? csi_->next_renewal(uid) : TimePoint::max();
  soonest = std::min(soonest, certificates_.next_check(uid));
  const auto polls = [](const auto& entry) { return entry.second.polls_size; };
  if (ready_.contains(uid) && std::ranges::any_of(ready_.at(uid), polls))
    soonest = std::min(soonest, env_.clock->now() + kClaimPollPeriod);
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
  ready_.erase(uid);
  written_.erase(uid);
  adopted_.erase(uid);
  state_account_.forget(uid);
  claims_in_use_.erase(uid);
  objects_.release(uid);
}

bool VolumeManager::has_csi_volumes(const std::string& uid) const {
  return csi_ != nullptr && csi_->has_checkpoints(uid);
}

Task<Result<void>> VolumeManager::tear_down(std::string uid) {
  if (csi_ != nullptr) SKIFF_CO_CHECK(co_await csi_->unpublish_all(uid));
  forget(uid);
  // A call in progress could still mount a volume in the directory that is being removed.
  SKIFF_CO_CHECK(co_await calls_.drain(uid + " ", kVolumeCallTimeout));
  co_return co_await isolated(
      "remove " + uid, [path = pod_directory(uid), memory = memory_root_, uid]() -> Result<void> {
        SKIFF_CHECK(remove_pod_from_disk(memory, uid));
        SKIFF_CHECK(remove_tree(memory + "/pods/" + uid));
        return remove_tree(path);
      });
}

Task<std::set<std::string>> VolumeManager::pods_with_directories() {
  co_return co_await env_.blocking->run([roots = std::array{root_, memory_root_}] {
    std::set<std::string> out;
    for (const std::string& root : roots) {
      for (const std::string& uid : files::list_or_empty(root + "/pods")) out.insert(uid);
    }
    return out;
  });
}

}  // namespace skiff::kubelet
