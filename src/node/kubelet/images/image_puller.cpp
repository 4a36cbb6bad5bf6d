#include "images/image_puller.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "common/pod.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/api/wellknown/pull_failure.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/shorten.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxPullErrorBytes = 2048;  // kept for each image of a pod
constexpr std::size_t kMaxKeyringBytes = 1U << 20U;

// An upper bound of the memory for the entries of a pull secret, without parsing it.
std::size_t keyring_bytes(std::string_view json) {
  constexpr std::size_t kEntryBytes = 256;
  return json.size() + kEntryBytes * static_cast<std::size_t>(1 + std::ranges::count(json, ','));
}

constexpr Duration kNeverPullRetry = 10s;

wellknown::PullFailure cause_of_failed_pull(const Error& error, bool has_usable_copy) {
  using enum wellknown::PullFailure;
  if (has_usable_copy) return already_present;
  if (error.reason == runtime::kRegistryCertificate) return untrusted_registry;
  if (error.code == Code::unauthorized) return access_denied;
  if (error.code == Code::too_many_requests) return rate_limited;
  const auto has_errno = [&](int number) {
    return error.reason == ErrorReason::from_errno(number);
  };
  if (has_errno(ENOSPC) || has_errno(EDQUOT)) return disk_full;  // with the code unavailable
  if (error.code == Code::unavailable || error.code == Code::timeout) return registry_unavailable;
  if (error.code == Code::invalid || error.code == Code::too_large) return unusable_content;
  // The errors of a CRI runtime have no reason.
  const bool is_local =
      error.code == Code::not_found ? has_errno(ENOENT) : error.reason != ErrorReason();
  return is_local ? node_failure : other;
}

}  // namespace

ImagePuller::PullRequest ImagePuller::request_for(corev1::Pod pod, corev1::Container container,
                                                  std::string last) {
  return {container.image(), container.image_pull_policy(), container_field(pod, container),
          std::move(last)};
}

bool ImagePuller::asks_registry(const PullRequest& request) const {
  const auto name = runtime::ImageReference::parse(request.image);
  return request.policy == corev1::PullPolicy::kAlways && name &&
         !(name->registry.empty() && options_.default_registry.empty());
}

runtime::ImageAccess ImagePuller::access_to(const PullRequest& request,
                                            const runtime::Image& image) const {
  const auto name = runtime::ImageReference::parse(request.image);
  const auto matches = [&](std::string_view pattern) {
    if (!pattern.ends_with('*')) return name->name() == pattern;
    return name->name().starts_with(pattern.substr(0, pattern.size() - 1));
  };
  const bool built_in = image.id.empty() || (image.pinned && has_layer_directories());
  if (built_in || options_.image_verification == ImageVerification::never ||
      (name && std::ranges::any_of(options_.image_allowlist, matches)))
    return {};
  // The image service does not tell a preloaded image from one that anybody could pull.
  const bool trusted = options_.image_verification == ImageVerification::unless_preloaded ||
                       image.access.is_restricted() || public_images_.contains(image.id);
  return trusted ? image.access : runtime::ImageAccess::only({});
}

Task<bool> ImagePuller::would_pull(PodPtr pod, corev1::Container container, std::string last) {
  const auto request = request_for(*pod, container, std::move(last));
  if (!runtime::ImageReference::parse(request.image)) co_return false;
  if (co_await kept_image(pod, request)) co_return false;
  const std::optional<runtime::Image> local = co_await usable_image(pod, request, request.image);
  co_return !local || (asks_registry(request) && !local->pinned);
}

Task<std::optional<runtime::Image>> ImagePuller::usable_image(PodPtr pod, PullRequest request,
                                                              std::string ref) {
  Result<runtime::Image> local = co_await images_.resolve(std::move(ref));
  if (!local) co_return std::nullopt;
  const runtime::ImageAccess access = access_to(request, *local);
  if (access.is_restricted() && !verified_[pod->uid()].contains(local->id)) {
    // The pull that follows reports a malformed Secret.
    const Result<runtime::Keyring> keys = co_await keyring(pod, request.image);
    if (!keys || !access.allows(keys->identities())) co_return std::nullopt;
    verified_[pod->uid()].insert(local->id);
  }
  co_return std::move(*local);
}

Task<std::optional<runtime::Image>> ImagePuller::kept_image(PodPtr pod, PullRequest request) {
  if (request.last.empty() || (asks_registry(request) && !options_.always_keep_last_image))
    co_return std::nullopt;
  co_return co_await usable_image(pod, request, request.last);
}

Task<std::optional<runtime::Image>> ImagePuller::present_image(PodPtr pod, PullRequest request) {
  const HostUpdate update = co_await load_from_host(pod, request);
  std::optional<runtime::Image> image = co_await usable_image(pod, request, request.image);
  const bool is_outdated = image && image->origin == runtime::TagOrigin::host &&
                           (update.outcome == HostUpdate::Outcome::failed ||
                            update.outcome == HostUpdate::Outcome::unusable);
  if (is_outdated) image.reset();
  co_return image;
}

Task<std::optional<runtime::Image>> ImagePuller::stand_in(PodPtr pod, PullRequest request,
                                                          Error cause) {
  using enum runtime::TagOrigin;
  if (!asks_registry(request)) co_return std::nullopt;
  std::optional<runtime::Image> image = co_await present_image(pod, request);
  if (!image || (image->origin != loaded && image->origin != host)) co_return std::nullopt;
  // Registries also deny access to names that they do not know.
  const bool lacks_name = cause.reason == runtime::kUnresolvedName &&
                          (cause.code == Code::not_found || cause.code == Code::unauthorized);
  events_.event(
      *pod, lacks_name ? "Normal" : "Warning", "UsingLocalImage",
      fmt::format("Using the {} image \"{}\", because its registry did not supply one: {}",
                  image->origin == loaded ? "loaded" : "host's", request.image, cause.message),
      request.field_path);
  co_return image;
}

Task<PullOutcome> ImagePuller::ensure(PodPtr pod, corev1::Container container, std::string last) {
  return ensure_image(pod, request_for(*pod, container, std::move(last)));
}

Task<PullOutcome> ImagePuller::ensure_volume(PodPtr pod, corev1::Container container,
                                             std::string volume, std::string last) {
  const auto source = find_named(pod->spec().volumes(), volume).image();
  return ensure_image(pod, {source.reference(), source.pull_policy(),
                            container_field(*pod, container), std::move(last)});
}

Task<HostUpdate> ImagePuller::load_from_host(PodPtr pod, PullRequest request) {
  using enum HostUpdate::Outcome;
  const auto name = runtime::ImageReference::parse(request.image);
  if (!name) co_return HostUpdate();
  const auto report_delay = [&] {
    events_.event(
        *pod, "Normal", "Loading",
        fmt::format("Waiting for image \"{}\" from the host's Docker or Podman", request.image),
        request.field_path);
  };
  HostUpdate update = co_await host_images_.update(*name, report_delay);
  if (update.outcome == loaded) {
    events_.event(*pod, "Normal", "Loaded",
                  fmt::format("Loaded image \"{}\" from the host's {}", request.image, update.text),
                  request.field_path);
  } else if (update.outcome == unusable) {
    events_.event(*pod, "Normal", "NotLoaded",
                  fmt::format("Not using the host's image \"{}\": {}", request.image, update.text),
                  request.field_path);
  } else if (update.outcome != unchanged) {
    events_.event(
        *pod, "Warning", "FailedToLoadImage",
        fmt::format("Failed to load image \"{}\" from the host: {}", request.image, update.text),
        request.field_path);
  }
  co_return update;
}

Task<void> ImagePuller::add_image_id(std::set<std::string>* ids, std::string id) {
  std::set<std::string> removed = *ids;  // the list may lack those that are added meanwhile
  if (!ids->insert(std::move(id)).second || removed.empty()) co_return;
  const Result<std::vector<runtime::Image>> present = co_await images_.list();
  if (!present) co_return;  // the next call catches up
  for (const runtime::Image& image : *present) removed.erase(image.id);
  for (const std::string& gone : removed) ids->erase(gone);
}

// By digest, since the tag may have moved. The image ran before, so a failure does not stop the
// pod.
Task<runtime::Image> ImagePuller::repair_owners(PodPtr pod, PullRequest request,
                                                runtime::Image image) {
  if (unrepaired_.contains(image.id)) co_return image;
  const std::string name = image.digests.front();
  Result<runtime::Keyring> keys = co_await keyring(pod, name);
  const Result<runtime::Image> repaired =
      co_await images_.pull(name, keys ? std::move(*keys) : runtime::Keyring());
  if (repaired && repaired->id == image.id) image = *repaired;
  if (image.wrong_owners) co_await add_image_id(&unrepaired_, image.id);
  if (!repaired) {
    events_.event(*pod, "Warning", "FailedToRepairImage",
                  fmt::format("The files of image \"{}\" may have wrong owners: {}", request.image,
                              repaired.error().message),
                  request.field_path);
  }
  co_return image;
}

Task<PullOutcome> ImagePuller::repair_damage(PodPtr pod, PullRequest request, std::string id) {
  const std::pair key(pod->uid(), request.image);
  if (failures_[key].until <= env_.clock->now()) {
    Result<runtime::Keyring> keys = co_await keyring(pod, request.image);
    const Result<void> repaired =
        co_await images_.store()->repair(id, keys ? *keys : runtime::Keyring());
    if (repaired) {
      failures_.erase(key);
      co_return PullOutcome();
    }
    PullFailure& failure = failures_[key];
    failure.until = env_.clock->now() + failure.delay.next();
    failure.message = shorten(repaired.error().message, kMaxPullErrorBytes);
    events_.event(*pod, "Warning", "FailedToRepairImage", failure.message, request.field_path);
  }
  PullOutcome out;
  // It may be imported meanwhile.
  out.problem = {"ErrImagePull", failures_[key].message, env_.clock->now() + kNeverPullRetry};
  co_return out;
}

// A pod that does not ask for the current image gets the one that the user's clusters last pulled.
Task<Result<runtime::Image>> ImagePuller::pull_or_take_cached(PodPtr pod, PullRequest request,
                                                              runtime::Keyring keys) {
  using enum wellknown::PullFailure;
  Result<runtime::Image> image =
      co_await images_.pull(request.image, keys, runtime::LayerCheck::metadata, pod->ns());
  if (image || request.policy == corev1::PullPolicy::kAlways || images_.store() == nullptr)
    co_return image;
  const wellknown::PullFailure cause = cause_of_failed_pull(image.error(), false);
  if (cause != registry_unavailable && cause != rate_limited) co_return image;
  Result<runtime::Image> cached =
      co_await images_.store()->pull_offline(request.image, keys, pod->ns());
  if (!cached) co_return image;
  events_.event(*pod, "Warning", "UsingCachedImage",
                fmt::format("Using image \"{}\" as it was last pulled: {}", request.image,
                            image.error().message),
                request.field_path);
  co_return cached;
}

Task<PullOutcome> ImagePuller::ensure_image(PodPtr pod, PullRequest request) {
  PullOutcome out;
  if (const auto name = runtime::ImageReference::parse(request.image); !name) {
    out.problem = {"InvalidImageName",
                   fmt::format("Failed to apply default image tag \"{}\": {}", request.image,
                               name.error().message),
                   TimePoint::max()};
    events_.event(*pod, "Warning", "InspectFailed", out.problem.message, request.field_path);
    co_return out;
  }
  if (options_.wait_for_images) co_await options_.wait_for_images();
  if (std::optional<runtime::Image> kept = co_await kept_image(pod, request)) {
    co_return co_await use_present(pod, request, std::move(*kept));
  }
  const bool is_lost = !request.last.empty() && !co_await images_.resolve(request.last);
  out = co_await follow_policy(pod, request);
  // A built-in image changes with the program.
  if (is_lost && out.image && !out.image->pinned && out.image->id != request.last &&
      !contains(out.image->digests, request.last)) {
    events_.event(*pod, "Warning", "ImageChanged",
                  fmt::format("The node no longer has {}, which the pod had as \"{}\"; using {}",
                              request.last, request.image, out.image->id),
                  request.field_path);
  }
  co_return out;
}

Task<PullOutcome> ImagePuller::use_present(PodPtr pod, PullRequest request, runtime::Image image) {
  PullOutcome out;
  if (images_.store() != nullptr && !co_await images_.store()->is_intact(image.id)) {
    out = co_await repair_damage(pod, request, image.id);
    if (!out.problem.message.empty()) co_return out;
  }
  if (image.wrong_owners && request.policy != corev1::PullPolicy::kNever) {
    image = co_await repair_owners(pod, request, std::move(image));
  }
  // Only for the Event about missing Secrets, which would fail the pod on another node.
  if (!pod->spec().image_pull_secrets().empty()) {
    (void)co_await with_timeout(*env_.clock, 1s, "pull secrets", pull_secrets(pod));
  }
  events_.event(*pod, "Normal", "Pulled",
                fmt::format("Container image \"{}\" already present on machine{}", request.image,
                            api::feature_enabled("KubeletEnsureSecretPulledImages")
                                ? " and can be accessed by the pod"
                                : ""),
                request.field_path);
  out.image = std::move(image);
  co_return out;
}

Task<PullOutcome> ImagePuller::follow_policy(PodPtr pod, PullRequest request) {
  PullOutcome out;
  std::optional<runtime::Image> local;
  if (asks_registry(request)) {
    local = co_await usable_image(pod, request, request.image);
    if (local && !local->pinned) local.reset();
  } else {
    local = co_await present_image(pod, request);
  }
  if (local) co_return co_await use_present(pod, request, std::move(*local));
  if (request.policy == corev1::PullPolicy::kNever) {
    out.problem = {
        "ErrImageNeverPull",
        "Container image \"" + request.image + "\" is not present with pull policy of Never",
        env_.clock->now() + kNeverPullRetry};  // it may be imported later
    events_.event(*pod, "Warning", "ErrImageNeverPull", out.problem.message, request.field_path);
    co_return out;
  }
  const auto it = failures_.find({pod->uid(), request.image});
  if (it != failures_.end() && it->second.until > env_.clock->now()) {
    const PullFailure failure = it->second;
    // It may have been loaded or built meanwhile.
    if (failure.unresolved) local = co_await stand_in(pod, request, *failure.unresolved);
    if (local) co_return co_await use_present(pod, request, std::move(*local));
    out.problem = {
        "ImagePullBackOff",
        "Back-off pulling image \"" + request.image + "\": ErrImagePull: " + failure.message,
        failure.until, failure.unreachable};
    events_.event(*pod, "Normal", "BackOff", "Back-off pulling image \"" + request.image + "\"",
                  request.field_path);
    events_.event(*pod, "Warning", "Failed", "Error: ImagePullBackOff", request.field_path);
    co_return out;
  }
  // The pull replaces the layers that this finds damaged.
  if (images_.store() != nullptr) (void)co_await images_.store()->is_intact(request.image);
  co_return co_await pull(pod, std::move(request));
}

Task<PullOutcome> ImagePuller::pull(PodPtr pod, PullRequest request) {
  PullOutcome out;
  events_.event(*pod, "Normal", "Pulling", "Pulling image \"" + request.image + "\"",
                request.field_path);
  const TimePoint start = env_.clock->now();
  Result<runtime::Keyring> keys = co_await keyring(pod, request.image);
  Result<runtime::Image> image = Error{Code::internal, ""};
  const bool anonymous = keys && keys->identities().empty();
  if (keys) {
    image = co_await pull_or_take_cached(pod, request, std::move(*keys));
  } else {
    image = keys.error();
  }
  const std::pair key(pod->uid(), request.image);
  if (image) {
    failures_.erase(key);
    const bool restricted = access_to(request, *image).is_restricted();
    if (restricted && !anonymous) verified_[pod->uid()].insert(image->id);
    if (restricted && anonymous) co_await add_image_id(&public_images_, image->id);
    const std::string took = api::format_go_duration(env_.clock->now() - start);
    events_.event(*pod, "Normal", "Pulled",
                  fmt::format("Successfully pulled image \"{}\" in {} ({} including waiting). "
                              "Image size: {} bytes.",
                              request.image, took, took, image->size),
                  request.field_path);
    out.image = std::move(*image);
    co_return out;
  }
  std::optional<Error> unresolved;
  if (const Error& error = image.error();
      error.reason == runtime::kUnresolvedName || error.reason == runtime::kRegistryCertificate) {
    std::optional<runtime::Image> other;
    if (!request.last.empty()) other = co_await usable_image(pod, request, request.last);
    if (!other) {
      unresolved = error;
      unresolved->message = shorten(error.message, kMaxPullErrorBytes);
      other = co_await stand_in(pod, request, *unresolved);
    }
    // For a last image that was pulled, see Options::reuse_last_image.
    if (other && other->imported) co_return co_await use_present(pod, request, std::move(*other));
  }
  const Result<runtime::Image> local = co_await images_.resolve(request.image);
  const bool has_usable_copy = request.policy == corev1::PullPolicy::kAlways && local &&
                               !access_to(request, *local).is_restricted();
  PullFailure& failure = failures_[key];
  failure.until = env_.clock->now() + failure.delay.next();
  failure.message = shorten(image.error().message, kMaxPullErrorBytes);
  failure.message +=
      wellknown::pull_failure_note(cause_of_failed_pull(image.error(), has_usable_copy));
  failure.unresolved = std::move(unresolved);
  failure.unreachable =
      image.error().code == Code::unavailable || image.error().code == Code::timeout;
  events_.event(*pod, "Warning", "Failed",
                "Failed to pull image \"" + request.image + "\": " + image.error().message,
                request.field_path);
  events_.event(*pod, "Warning", "Failed", "Error: ErrImagePull", request.field_path);
  // The next sync changes this to ImagePullBackOff, as upstream.
  out.problem = {"ErrImagePull", failure.message, env_.clock->now() + 1s, failure.unreachable};
  co_return out;
}

Task<Result<runtime::Keyring>> ImagePuller::pull_secrets(PodPtr pod) {
  std::vector<std::string> missing;
  runtime::Keyring keys;
  Budget bytes(kMaxKeyringBytes);
  std::set<std::string_view> seen;
  const auto references = pod->spec().image_pull_secrets();
  for (const corev1::LocalObjectReference reference : references) {
    if (reference.name().empty() || !seen.insert(reference.name()).second) continue;
    const client::Ref ref = client::resources::kSecrets.at(pod->ns(), reference.name());
    // Not watched: without a server, waiting for the watch would block the pod.
    const Result<ObjectPtr> secret = co_await objects_.get(ref);
    if (!secret) missing.push_back(reference.name());
    if (!secret) continue;  // upstream goes on without it, too: the image may be public
    const auto data = corev1::Secret((*secret)->root()).data();
    const std::string type = corev1::Secret((*secret)->root()).type();
    const std::string owner = "Secret:" + (*secret)->uid();
    const bool is_legacy = type == "kubernetes.io/dockercfg";
    if (!is_legacy && type != "kubernetes.io/dockerconfigjson") continue;
    SKIFF_CO_TRY(const std::string json,
                 base64_decode(data[is_legacy ? ".dockercfg" : ".dockerconfigjson"]));
    if (!bytes.spend(keyring_bytes(json))) {
      events_.event(*pod, "Warning", "FailedToRetrieveImagePullSecret",
                    "The image pull secrets are too large; those from " + reference.name() +
                        " on are not used.");
      break;
    }
    SKIFF_CO_CHECK(is_legacy ? keys.add_docker_cfg(json, owner)
                             : keys.add_docker_config_json(json, owner));
  }
  if (!missing.empty()) {
    events_.event(*pod, "Warning", "FailedToRetrieveImagePullSecret",
                  fmt::format("Unable to retrieve some image pull secrets ({}); attempting to pull "
                              "the image may not succeed.",
                              join(missing, ", ")));
  }
  co_return keys;
}

Task<Result<runtime::Keyring>> ImagePuller::keyring(PodPtr pod, std::string image) {
  SKIFF_CO_TRY(runtime::Keyring keys, co_await pull_secrets(pod));
  const std::string path = options_.root_dir + "/config.json";
  const auto of_node = co_await env_.blocking->run([path] { return files::read(path); });
  const Result<void> added =
      of_node ? keys.add_docker_config_json(*of_node, "") : Result<void>(of_node.error());
  if (!added && added.error().code != Code::not_found) {
    log::warn("kubelet", "failed to read registry credentials",
              {{"path", path}, {"error", added.error()}});
  }
  const auto name = runtime::ImageReference::parse(image);
  if (name) {
    std::string qualified_name =
        runtime::normalize_reference(*name, options_.default_registry).name();
    keys.add(co_await providers_.credentials(pod, std::move(qualified_name)));
  }
  co_return keys;
}

void ImagePuller::forget(const std::string& pod_uid) {
  std::erase_if(failures_, [&](const auto& failure) { return failure.first.first == pod_uid; });
  verified_.erase(pod_uid);
}

}  // namespace skiff::kubelet
