// The content of podCertificate (KEP-4317) and clusterTrustBundle (KEP-3257) projections.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "common/object_cache.hpp"
#include "common/pod.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/stub_request.hpp"

namespace skiff::kubelet {

// Returns the certificates of the bundles that `source` selects, as PEM without duplicates. Fails
// with not_found if a bundle is required and there is none. `source` is a part of `pod`, which is
// then notified of changes through `objects`.
Task<Result<std::string>> read_trust_bundles(ObjectCache* objects, PodPtr pod,
                                             corev1::ClusterTrustBundleProjection source);

// Generates keys, and has them certified through PodCertificateRequests. Keys are kept only in
// memory and in the pod's volume, so after a restart each pod gets a new certificate.
class PodCertificates {
 public:
  PodCertificates(Env env, client::Client& client) : env_(env), client_(client) {}

  // Returns the current key and certificate chain for `source`, a part of the volume `volume` of
  // `pod`, and takes the next step of a request or a renewal. Fails until the first is issued.
  Task<Result<pki::KeyPair>> get(PodPtr pod, std::string volume,
                                 corev1::PodCertificateProjection source);
  // When get() must be called again for the pod; TimePoint::max() for never.
  TimePoint next_check(const std::string& uid) const;
  void forget(const std::string& uid) { pods_.erase(uid); }

 private:
  struct Request {
    std::string name;
    std::string key_pem;
    TimePoint abandon_at;
    int polls = 0;
  };
  struct Credential {
    std::optional<pki::KeyPair> issued;
    WallTime renew_at;
    std::optional<Request> request;
    std::optional<Error> denial;  // the signer's answer to `request`
    TimePoint next_check = TimePoint::max();
  };

  Task<Result<void>> advance(PodPtr pod, corev1::PodCertificateProjection source,
                             Credential* credential);
  Task<Result<Request>> create_request(PodPtr pod, corev1::PodCertificateProjection source);
  Task<Result<pki::StubRequest>> generate_key(std::string ns, std::string type);
  // Succeeds once the certificate is issued.
  Task<Result<void>> poll(std::string ns, Credential* credential);

  Env env_;
  client::Client& client_;
  KeyedMutex namespace_turns_{env_.executor};
  Mutex generating_{env_.executor};
  std::map<std::string, std::map<std::string, Credential>> pods_;  // by UID, then by projection
};

}  // namespace skiff::kubelet
