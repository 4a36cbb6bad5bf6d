#include "skiff/program/daemon/own_kubelet.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::daemon {

http::TlsClientOptions own_kubelet_tls(const client::ClusterAccess& access,
                                       const std::string& data_dir) {
  http::TlsClientOptions tls = access.tls;
  const std::string chain = files::read_or_empty(data_dir + "/pki/kubelet.crt");
  const auto certificate = pki::Certificate::from_pem(chain);
  const bool has_name = certificate && !certificate->dns_names().empty();
  tls.server_name = has_name ? certificate->dns_names().front() : "";
  // With --kubeconfig, the kubelet's certificate may be followed by a CA of its own.
  if (!chain.empty()) tls.ca_pem += "\n" + chain;
  return tls;
}

}  // namespace skiff::daemon
