#include "node_images.hpp"

#include <fcntl.h>

#include <cerrno>
#include <map>

#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::commands {
namespace {

bool is_in_scope(const runtime::Image& image, PruneScope scope) {
  if (image.pinned) return false;
  if (scope == PruneScope::replaced) return image.replaced;
  return scope == PruneScope::all || image.tags.empty() || image.from_engine;
}

// The images by ID that are in the scope in every store that has them.
Task<Result<std::map<std::string, runtime::Image>>> find_candidates(
    const std::vector<ImageEndpoint>* stores, PruneScope scope) {
  std::map<std::string, runtime::Image> found;
  std::vector<std::string> kept;
  NodeCall list;
  list.method = http::Method::get;
  for (const ImageEndpoint& store : *stores) {
    SKIFF_CO_TRY(const ImageList images, co_await store(list));
    for (const runtime::Image& image : images.items) {
      const auto [entry, is_new] = found.emplace(image.id, image);
      // Each node has digests of its own.
      if (!is_new) std::ranges::copy(image.digests, std::back_inserter(entry->second.digests));
      if (!is_in_scope(image, scope)) kept.push_back(image.id);
    }
  }
  for (const std::string& id : kept) found.erase(id);
  co_return found;
}

}  // namespace

Error image_api_error(const http::ClientResponse& response) {
  const Code code = response.status == 404   ? Code::not_found
                    : response.status == 409 ? Code::conflict
                                             : Code::internal;
  return {code, std::string(trim(response.body, "\n"))};
}

Task<Result<ImageList>> call_node(client::HttpClient* client, std::string node, NodeCall call) {
  http::ClientRequest request;
  request.method = call.method;
  request.url = "/api/v1/nodes/" + node + "/proxy/images" + call.path;
  if (!call.query.empty()) request.url += "?" + call.query.to_string();
  request.body = std::move(call.body);
  request.timeout = 1h;  // for large images
  SKIFF_CO_TRY(const auto response, co_await client->request(std::move(request)));
  if (response.status == 200) co_return api::parse_record<ImageList>(response.body);
  if (response.body.starts_with('{')) {
    co_return unavailable(node + ": " +
                          client::error_from_response(response.status, response.body).message);
  }
  co_return image_api_error(response);
}

Task<Result<std::string>> upload_archive(Env env, client::HttpClient* client, std::string node,
                                         std::string path) {
  constexpr std::size_t kPieceBytes = 2U << 20U;  // below the API server's limit for a request
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) co_return errno_error(errno, "failed to read " + path);
  const std::string id = env.random->uuid();
  for (std::uint64_t offset = 0;; offset += kPieceBytes) {
    NodeCall call;
    call.path = "/upload";
    call.query.add("id", id);
    call.query.add("offset", fmt::to_string(offset));
    SKIFF_CO_TRY(call.body, files::read_at(file.get(), offset, kPieceBytes, path));
    const bool is_last = call.body.size() < kPieceBytes;
    SKIFF_CO_CHECK(co_await call_node(client, node, std::move(call)));
    if (is_last) co_return id;
  }
}

Task<Result<PruneResult>> prune_images(std::vector<ImageEndpoint> stores, PruneScope scope,
                                       std::set<std::string> kept) {
  SKIFF_CO_TRY(const auto candidates, co_await find_candidates(&stores, scope));
  PruneResult out;
  for (const auto& [id, image] : candidates) {
    const auto is_kept = [&](const std::string& name) { return kept.contains(name); };
    if (is_kept(id) || std::ranges::any_of(image.digests, is_kept)) {
      out.any_in_use = true;
      continue;
    }
    NodeCall call;
    call.path = "/rm";
    call.query.add("ref", id);
    bool in_use = false;
    for (const ImageEndpoint& store : stores) {
      if (in_use && &store == &stores.back()) break;
      const Result<ImageList> done = co_await store(call);
      if (done || done.error().code == Code::not_found) continue;
      if (done.error().code != Code::conflict) co_return done.error();
      in_use = true;
    }
    if (!in_use) out.removed.push_back(image);
    out.any_in_use = out.any_in_use || in_use;
  }
  co_return out;
}

Task<Result<PruneResult>> prune_cluster_images(client::HttpClient* client,
                                               std::vector<std::string> nodes, PruneScope scope,
                                               std::set<std::string> kept) {
  std::vector<ImageEndpoint> stores;
  for (const std::string& node : nodes) stores.push_back(std::bind_front(call_node, client, node));
  return prune_images(std::move(stores), scope, std::move(kept));
}

Task<Result<std::string>> import_host_image(client::HttpClient* client, std::string server,
                                            std::string path, std::string name) {
  NodeCall call;
  call.path = "/import";
  call.query.add("path", path);
  call.query.add("name", name);
  call.query.add("origin", "host");
  SKIFF_CO_TRY(const ImageList images, co_await call_node(client, server, call));
  if (images.items.empty()) co_return invalid("the archive has no image");
  co_return images.items.front().id;
}

}  // namespace skiff::commands
