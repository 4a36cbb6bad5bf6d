// The controllers of ClusterTrustBundles and PodCertificateRequests. Each factory returns null in a
// release without that kind.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

// Publishes the API server's CA for the signer kubernetes.io/kube-apiserver-serving (KEP-3257).
std::unique_ptr<Controller> make_trust_bundle_publisher(Context context, const Options& options);
// Deletes PodCertificateRequests after 15 minutes (KEP-4317).
std::unique_ptr<Controller> make_pod_certificate_cleaner(Context context, const Options& options);

}  // namespace skiff::controllers
