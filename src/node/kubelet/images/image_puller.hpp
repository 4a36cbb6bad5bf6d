// Pulls a container's image according to its imagePullPolicy, with backoff after failures.
#pragma once

#include <map>
#include <set>
#include <string>

#include "common/api_types.hpp"
#include "common/object_cache.hpp"
#include "images/credential_providers.hpp"
#include "images/host_images.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::kubelet {

// Why an image is unavailable: a waiting reason with its message, and when to try again.
struct PullError {
  std::string reason;
  std::string message;
  TimePoint retry_at{};
  bool unreachable = false;  // the registry did not answer, as opposed to refusing
};

struct PullOutcome {
  std::optional<runtime::Image> image;
  PullError problem;  // when there is no image
};

class ImagePuller {
 public:
  // All references outlive this.
  ImagePuller(Env env, client::Client& client, runtime::ImageService& images, ObjectCache& objects,
              client::EventRecorder& events, const Options& options)
      : env_(env),
        images_(images),
        objects_(objects),
        events_(events),
        options_(options),
        providers_(env, client, options.credential_providers),
        host_images_(env, images, options.root_dir) {}

  // In these, `container` is a view into `pod`. `last` is the ID or a digest of the image that this
  // pod has had under that name, which it keeps; "" for none.
  Task<PullOutcome> ensure(PodPtr pod, corev1::Container container, std::string last = "");
  // The image of an image volume that the container mounts (KEP-4639).
  Task<PullOutcome> ensure_volume(PodPtr pod, corev1::Container container, std::string volume,
                                  std::string last);
  // Whether ensure() would have to fetch the image (or is waiting to).
  Task<bool> would_pull(PodPtr pod, corev1::Container container, std::string last);
  Task<Result<runtime::Image>> find_local(std::string id) { return images_.resolve(std::move(id)); }
  bool has_layer_directories() const { return images_.store() != nullptr; }
  void forget(const std::string& pod_uid);

 private:
  struct PullFailure {
    Backoff delay{10s, 300s};
    TimePoint until{};
    std::string message;
    bool unreachable = false;
    std::optional<Error> unresolved;  // if the registry lacks the name or was not reached
  };
  struct PullRequest {
    std::string image;
    corev1::PullPolicy policy;  // a view into the pod
    std::string field_path;
    std::string last;
  };
  static PullRequest request_for(corev1::Pod pod, corev1::Container container, std::string last);
  // Whether the policy is Always, and there is a registry to ask.
  bool asks_registry(const PullRequest& request) const;
  // Who may use it under Options::image_verification.
  runtime::ImageAccess access_to(const PullRequest& request, const runtime::Image& image) const;
  // Returns the node's image `ref` if the pod may use it without asking its registry (KEP-2535).
  Task<std::optional<runtime::Image>> usable_image(PodPtr pod, PullRequest request,
                                                   std::string ref);
  // PullRequest::last, unless the policy overrides it.
  Task<std::optional<runtime::Image>> kept_image(PodPtr pod, PullRequest request);
  // The image that has the name on this node, once that has the host's.
  Task<std::optional<runtime::Image>> present_image(PodPtr pod, PullRequest request);
  // For the policy Always: a loaded image or the host's, after the pull has failed with `cause`.
  Task<std::optional<runtime::Image>> stand_in(PodPtr pod, PullRequest request, Error cause);
  // Repairs an image that is present if it needs that, and reports its use.
  Task<PullOutcome> use_present(PodPtr pod, PullRequest request, runtime::Image image);
  // Also erases the IDs of the images that the node no longer has.
  Task<void> add_image_id(std::set<std::string>* ids, std::string id);
  Task<HostUpdate> load_from_host(PodPtr pod, PullRequest request);
  // The result has no image.
  Task<PullOutcome> repair_damage(PodPtr pod, PullRequest request, std::string id);
  // Returns the image, with its files' real owners if a pull can provide them.
  Task<runtime::Image> repair_owners(PodPtr pod, PullRequest request, runtime::Image image);
  Task<Result<runtime::Image>> pull_or_take_cached(PodPtr pod, PullRequest request,
                                                   runtime::Keyring keys);
  Task<PullOutcome> ensure_image(PodPtr pod, PullRequest request);
  Task<PullOutcome> follow_policy(PodPtr pod, PullRequest request);
  Task<Result<runtime::Keyring>> pull_secrets(PodPtr pod);
  Task<Result<runtime::Keyring>> keyring(PodPtr pod, std::string image);
  Task<PullOutcome> pull(PodPtr pod, PullRequest request);

  Env env_;
  runtime::ImageService& images_;
  ObjectCache& objects_;
  client::EventRecorder& events_;
  const Options& options_;
  CredentialProviders providers_;
  HostImages host_images_;
  std::map<std::pair<std::string, std::string>, PullFailure> failures_;  // (pod uid, image)
  // IDs of the private images that a pod has shown its credentials for, by pod UID. Its containers
  // can then restart while the API server, which has its Secrets, is unreachable.
  std::map<std::string, std::set<std::string>> verified_;
  std::set<std::string> public_images_;  // IDs that were verified without a pod's credentials
  std::set<std::string> unrepaired_;     // IDs for which repair_owners() has failed
};

}  // namespace skiff::kubelet
