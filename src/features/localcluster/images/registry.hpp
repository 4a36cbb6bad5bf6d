// The image registry of a local cluster: push, pull and lists of the OCI distribution-spec v1.1,
// over plain HTTP on localhost. Deletion is not supported. `skiff image prune` sends
// POST /prune[?all=true] with a digest to keep on each line, and gets the number of removed
// manifests.
//
// A pushed image runs in the cluster, so only its pods and the clients of owner_ports.hpp may
// connect. Browsers and proxies that run as them are refused.
//
//   DIRECTORY/blobs/HEX       layers, configurations and manifests, shared by all repositories
//             types/HEX       the media type of a manifest
//             tags/HEX        the digest of the manifest; HEX is the SHA-256 of "NAME:TAG"
//             names/HEX       that "NAME:TAG"; a tag without this file is not listed
//             uploads/ID      unfinished uploads; removed at the next start
#pragma once

#include <deque>
#include <set>
#include <string>

#include "ports/owner_ports.hpp"
#include "skiff/lib/http/bodies.hpp"

namespace skiff::localcluster {

class LocalRegistry final : public http::BodyHandler {
 public:
  LocalRegistry(Env env, std::string directory, uid_t owner);

  // May be called again if the port is in use.
  Result<void> listen(const std::string& address, std::uint16_t port);
  Task<void> stop();  // before the destructor

  bool reads_body(const http::Request& header) override;
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  struct Call;
  Task<Result<void>> dispatch(Call* call);
  Task<Result<void>> authorize(Call* call);
  Task<Result<void>> get_blob(Call* call, std::string hex, std::string type);
  Task<Result<void>> get_manifest(Call* call);
  Task<Result<void>> put_manifest(Call* call);
  Task<Result<void>> upload(Call* call);
  Task<Result<void>> prune(Call* call);
  Task<Result<std::uint64_t>> append_body(Call* call, std::string path);

  Env env_;
  std::string directory_;
  OwnerCheck owner_;
  std::deque<std::string> uploads_;   // IDs, oldest first
  std::set<std::string> writing_;     // those with a request in progress
  std::deque<http::Server> servers_;  // one for each address family
};

}  // namespace skiff::localcluster
