#include "images/image_puller.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/base/text.hpp"
#include "skiff/runtime/image_names.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kNeverPullRetry = 10s;

std::string seconds_text(Duration d) {
  return fmt::format("{:.3g}s", std::chrono::duration<double>(d).count());
}

}  // namespace

ImagePuller::ImagePuller(Env env, client::Client& client, runtime::ImageStore& images,
                         ObjectCache& objects, client::EventRecorder& events,
                         const Options& options)
    : env_(env),
      images_(images),
      objects_(objects),
      events_(events),
      default_registry_(options.default_registry),
      providers_(env, client, options.credential_providers) {}

Result<ImagePuller::PullRequest> ImagePuller::pull_request_of(std::string image, std::string policy,
                                                              std::string field_path) {
  PullRequest out;
  out.image = std::move(image);
  out.policy = std::move(policy);
  out.field_path = std::move(field_path);
  SKIFF_TRY(const auto reference, runtime::ImageReference::parse(out.image));
  out.has_registry = !reference.registry.empty();
  return out;
}

Result<ImagePuller::PullRequest> ImagePuller::wanted(const Value& pod,
                                                     const std::string& container) {
  const Value* spec = find_container(pod, container);
  if (spec == nullptr) return Error{Code::invalid, "container " + container + " not found"};
  return pull_request_of((*spec)["image"].as_string(), (*spec)["imagePullPolicy"].as_string(),
                         container_field(pod, container));
}

// An imported or built-in image with a short name has no source registry. Pulling it from the
// default registry would fetch an unrelated image.
bool ImagePuller::always_pulls(const PullRequest& wanted, const runtime::Image& local) const {
  if (wanted.policy != "Always" || local.pinned) return false;
  if (wanted.has_registry) return true;
  const auto name = runtime::ImageReference::parse(wanted.image);
  const bool own = name && std::find(local.tags.begin(), local.tags.end(), name->to_string()) !=
                               local.tags.end();
  return !own && !default_registry_.empty();
}

Task<bool> ImagePuller::would_pull(ObjectPtr pod, std::string container) {
  const auto want = wanted(pod->root(), container);
  if (!want) co_return false;
  auto finding = usable_image(pod, *want);
  const std::optional<runtime::Image> local = co_await std::move(finding);
  co_return !local;
}

Task<std::optional<runtime::Image>> ImagePuller::usable_image(ObjectPtr pod, PullRequest want) {
  Result<runtime::Image> local = co_await images_.resolve(want.image);
  if (!local || always_pulls(want, *local)) co_return std::nullopt;
  if (local->access.is_restricted() && !verified_[pod->uid()].contains(local->id)) {
    // The pull that follows reports a malformed Secret.
    const Result<runtime::Keyring> keys = co_await keyring(pod, want.image);
    if (!keys || !local->access.allows(keys->identities())) co_return std::nullopt;
    verified_[pod->uid()].insert(local->id);
  }
  co_return std::move(*local);
}

Task<PullOutcome> ImagePuller::ensure(ObjectPtr pod, std::string container) {
  const auto want = wanted(pod->root(), container);
  if (want) {
    PullRequest copy = *want;
    co_return co_await pull_image(pod, std::move(copy));
  }
  const Value* spec = find_container(pod->root(), container);
  const std::string image = spec != nullptr ? (*spec)["image"].as_string() : "";
  PullOutcome out;
  out.problem = {"InvalidImageName",
                 "Failed to apply default image tag \"" + image + "\": " + want.error().message,
                 TimePoint::max()};
  events_.event(*pod, "Warning", "InspectFailed", out.problem.message,
                container_field(pod->root(), container));
  co_return out;
}

Task<PullOutcome> ImagePuller::ensure_volume(ObjectPtr pod, std::string container,
                                             std::string volume) {
  const Value* found = find_named((*pod)["spec"]["volumes"], volume);
  const Value& source = found != nullptr ? (*found)["image"] : Value();
  const auto want =
      pull_request_of(source["reference"].as_string(), source["pullPolicy"].as_string(),
                      container_field(pod->root(), container));
  if (want) {
    PullRequest copy = *want;
    co_return co_await pull_image(pod, std::move(copy));
  }
  PullOutcome out;
  out.problem = {"InvalidImageName", "image volume \"" + volume + "\": " + want.error().message,
                 TimePoint::max()};
  co_return out;
}

Task<PullOutcome> ImagePuller::pull_image(ObjectPtr pod, PullRequest want) {
  PullOutcome out;
  auto finding = usable_image(pod, want);
  std::optional<runtime::Image> local = co_await std::move(finding);
  if (local) {
    events_.event(*pod, "Normal", "Pulled",
                  "Container image \"" + want.image + "\" already present on machine",
                  want.field_path);
    out.image = std::move(*local);
    co_return out;
  }
  if (want.policy == "Never") {
    out.problem = {
        "ErrImageNeverPull",
        "Container image \"" + want.image + "\" is not present with pull policy of Never",
        env_.clock->now() + kNeverPullRetry};  // it may be imported later
    events_.event(*pod, "Warning", "ErrImageNeverPull", out.problem.message, want.field_path);
    co_return out;
  }
  const auto it = back_off_.find({pod->uid(), want.image});
  if (it != back_off_.end() && it->second.until > env_.clock->now()) {
    out.problem = {
        "ImagePullBackOff",
        "Back-off pulling image \"" + want.image + "\": ErrImagePull: " + it->second.message,
        it->second.until, it->second.unreachable};
    events_.event(*pod, "Normal", "BackOff", "Back-off pulling image \"" + want.image + "\"",
                  want.field_path);
    events_.event(*pod, "Warning", "Failed", "Error: ImagePullBackOff", want.field_path);
    co_return out;
  }
  co_return co_await pull(pod, std::move(want));
}

Task<PullOutcome> ImagePuller::pull(ObjectPtr pod, PullRequest want) {
  PullOutcome out;
  events_.event(*pod, "Normal", "Pulling", "Pulling image \"" + want.image + "\"", want.field_path);
  const TimePoint start = env_.clock->now();
  Result<runtime::Keyring> keys = co_await keyring(pod, want.image);
  Result<runtime::Image> image = Error{Code::internal, ""};
  if (keys) {
    image = co_await images_.pull(want.image, std::move(*keys));
  } else {
    image = keys.error();
  }
  const std::pair key(pod->uid(), want.image);
  if (image) {
    back_off_.erase(key);
    if (image->access.is_restricted()) verified_[pod->uid()].insert(image->id);
    const std::string took = seconds_text(env_.clock->now() - start);
    events_.event(*pod, "Normal", "Pulled",
                  fmt::format("Successfully pulled image \"{}\" in {} ({} including waiting). "
                              "Image size: {} bytes.",
                              want.image, took, took, image->size),
                  want.field_path);
    out.image = std::move(*image);
    co_return out;
  }
  BackOff& back_off = back_off_[key];
  back_off.until = env_.clock->now() + back_off.delay.next();
  back_off.message = image.error().message;
  back_off.unreachable =
      image.error().code == Code::unavailable || image.error().code == Code::timeout;
  events_.event(*pod, "Warning", "Failed",
                "Failed to pull image \"" + want.image + "\": " + image.error().message,
                want.field_path);
  events_.event(*pod, "Warning", "Failed", "Error: ErrImagePull", want.field_path);
  // The next sync changes this to ImagePullBackOff, as upstream.
  out.problem = {"ErrImagePull", image.error().message, env_.clock->now() + 1s,
                 back_off.unreachable};
  co_return out;
}

Task<Result<runtime::Keyring>> ImagePuller::keyring(ObjectPtr pod, std::string image) {
  runtime::Keyring keys;
  std::set<std::string_view> seen;
  for (const Value& reference : (*pod)["spec"]["imagePullSecrets"].items()) {
    if (!seen.insert(reference["name"].as_string()).second) continue;
    const client::Ref ref =
        client::resources::kSecrets.at(pod->ns(), reference["name"].as_string());
    // Not watched: without a server, waiting for the watch would block the pod.
    const Result<ObjectPtr> secret = co_await objects_.get(ref);
    if (!secret) continue;  // upstream goes on without it, too: the image may be public
    const Value& data = (**secret)["data"];
    const std::string owner = "Secret:" + (*secret)->uid();
    if (const Value* config = data.find(".dockerconfigjson")) {
      SKIFF_CO_TRY(const std::string json, base64_decode(config->as_string()));
      SKIFF_CO_CHECK(keys.add_docker_config_json(json, owner));
    } else if (const Value* old = data.find(".dockercfg")) {
      SKIFF_CO_TRY(const std::string json, base64_decode(old->as_string()));
      SKIFF_CO_CHECK(keys.add_docker_cfg(json, owner));
    }
  }
  const auto name = runtime::ImageReference::parse(image);
  if (name) {
    std::string full = runtime::at_registry(*name, default_registry_).name();
    keys.add(co_await providers_.credentials(pod, std::move(full)));
  }
  co_return keys;
}

void ImagePuller::forget(const std::string& pod_uid) {
  const auto first = back_off_.lower_bound({pod_uid, ""});
  auto last = first;
  while (last != back_off_.end() && last->first.first == pod_uid) ++last;
  back_off_.erase(first, last);
  verified_.erase(pod_uid);
}

}  // namespace skiff::kubelet
