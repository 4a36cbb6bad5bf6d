#include "protected_table.hpp"

#include <fmt/format.h>

#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/program/daemon/kept_files.hpp"

namespace skiff::daemon {
namespace {

std::string encode_copy(std::string_view text) {
  return fmt::format("{:016x}\n{}", fnv1a_64(text), text);
}

}  // namespace

std::span<const ProtectedFile> protected_table() {
  using enum ProtectedFile::Format;
  using enum ProtectedFile::IfMissing;
  constexpr std::string_view kClusterState = "state.db raft pki/ca.crt";

  // docs/reference/data-directory.md describes these.
  static constexpr ProtectedFile kProtectedFiles[] = {
      {"pki/ca.crt", pem, restore, "state.db raft pki/ca.key pki/node.crt"},
      {"pki/ca.key", pem, restore, kClusterState},
      {"pki/service-account.key", pem, restore, kClusterState},
      {"pki/cluster-id", cluster_id, restore, kClusterState},
      {"pki/encryption.keys", root_keys, restore, kClusterState},
      {"pki/ca-trust.crt", pem, accept},
      {"pki/ca-cross.crt", pem, accept},
      {"pki/service-account-trust.pem", pem, accept},
      {"pki/node.crt", pem, restore, "kubeconfig"},
      {"pki/node.key", pem, restore, "pki/node.crt"},
      {"pki/node-former.crt", pem, accept},
      {"pki/admin.crt", pem, renew, "pki/admin.key"},
      {"pki/admin.key", pem, renew, "pki/admin.crt"},
      {"pki/front-proxy-ca.crt", pem, renew, "pki/front-proxy-ca.key"},
      {"pki/front-proxy-ca.key", pem, renew, "pki/front-proxy-ca.crt"},
      {"pki/front-proxy-client.crt", pem, renew, "pki/front-proxy-client.key"},
      {"pki/front-proxy-client.key", pem, renew, "pki/front-proxy-client.crt"},
      {"pki/kubelet.crt", pem, renew, "pki/kubelet.key"},
      {"pki/kubelet.key", pem, renew, "pki/kubelet.crt"},
      {"pki/node-api-user.crt", pem, renew, "pki/node-api-user.key"},
      {"pki/node-api-user.key", pem, renew, "pki/node-api-user.crt"},
      {"pki/peer.crt", pem, renew, "pki/peer.key"},
      {"pki/peer.key", pem, renew, "pki/peer.crt"},
      {"pki/server.crt", pem, renew, "pki/server.key"},
      {"pki/server.key", pem, renew, "pki/server.crt"},
      {"server.json", record, restore, "raft"},
      {"node.json", record, restore, "state.db raft pki/ca.crt pki/kubelet.crt"},
      {"agent.json", record, restore, "pki/node.crt pki/kubelet.crt"},
      {"owner.json", record, restore, "node.json"},
      {"kubeconfig", kubeconfig, renew, "pki/admin.crt pki/node.crt"},
      {"servers", servers, renew, "pki/node.crt"},
      {"pod-range", pod_range, restore, "kubelet"},
      {"ipv6-only", lines, restore, kClusterState},
      {"cri-socket", lines, accept},
      {"runtime/cri-image-access.json", json, restore, "cri-socket"},
  };
  return kProtectedFiles;
}

std::string ProtectedFile::path_in(const std::string& data_dir) const {
  return fmt::format("{}/{}", data_dir, name);
}

std::string ProtectedFile::copy_in(const std::string& data_dir) const {
  return fmt::format("{}/{}/{}", data_dir, is_secret_file(name) ? "pki/.copies" : "copies",
                     name.substr(name.rfind('/') + 1));
}

Result<std::string> read_copy(const std::string& path) {
  SKIFF_TRY(const std::string encoded, files::read_uncached(path));
  std::string text = encoded.substr(encoded.find('\n') + 1);
  if (encoded != encode_copy(text)) return invalid(path + " is damaged");
  return text;
}

Result<void> write_copy(const std::string& path, std::string_view text) {
  return files::write_private(path, encode_copy(text));
}

}  // namespace skiff::daemon
