#include "skiff/program/joining/credentials.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::joining {

std::string make_kubeconfig(const std::string& ca_pem, const std::string& user,
                            const pki::KeyPair& pair, const std::string& server) {
  const auto data = [](const std::string& pem) { return base64_encode(pem); };
  // A key that was read from a file may be in a format that some clients cannot load.
  const auto key = pki::PrivateKey::from_pem(pair.key_pem);
  // Every server's certificate includes the name "kubernetes", regardless of its address.
  return "apiVersion: v1\nkind: Config\nclusters:\n- name: skiff\n  cluster:\n    server: " +
         server +
         "\n    tls-server-name: kubernetes\n    certificate-authority-data: " + data(ca_pem) +
         "\nusers:\n- name: " + user +
         "\n  user:\n    client-certificate-data: " + data(pair.certificate_pem) +
         "\n    client-key-data: " + data(key ? key->to_pem() : pair.key_pem) +
         "\ncontexts:\n- name: skiff\n  context:\n    cluster: skiff\n    user: " + user +
         "\ncurrent-context: skiff\n";
}

Result<pki::Certificate> find_certificate(const std::string& bundle_pem,
                                          const std::string& fingerprint) {
  SKIFF_TRY(const auto all, pki::Certificate::all_from_pem(bundle_pem));
  for (const pki::Certificate& certificate : all) {
    if (certificate.fingerprint() == fingerprint) return certificate;
  }
  return Error{Code::not_found, "no certificate has the fingerprint " + fingerprint};
}

}  // namespace skiff::joining
