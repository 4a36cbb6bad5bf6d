#include "routes.hpp"

#include <fcntl.h>
#include <fmt/format.h>

#include <set>

#include "server_snapshots.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "state_export.hpp"

namespace skiff::backup {
namespace {

using api::Value;
using apiserver::RouteCall;

constexpr std::size_t kDownloadChunkBytes = 256 * 1024;

Task<Result<void>> serve_snapshots(ServerSnapshots* snapshots, RouteCall* call) {
  Value doc;
  if (call->request().method == http::Method::post) {
    SKIFF_CO_TRY(const store::SnapshotInfo info, co_await snapshots->take(false));
    doc = api::encode_record(
        SnapshotEntry{info.path, info.revision, format_time(info.time), info.keys, info.bytes});
  } else {
    SKIFF_CO_TRY(const SnapshotReport report, co_await snapshots->report());
    doc = api::encode_record(report);
  }
  call->respond(apiserver::json_text_response(api::to_json(doc)));
  co_return Result<void>();
}

// Monitoring roles often grant every non-resource URL, which must not expose objects. "*" covers
// stored resources that are not served; the others are named for webhooks that deny one of them.
Task<Result<void>> authorize_export(registry::Catalog* catalog, RouteCall* call) {
  std::set<std::pair<std::string, std::string>> resources;
  resources.emplace("*", "*");
  for (const api::ResourcePtr& r : catalog->all()) resources.emplace(r->group, r->plural);
  std::vector<std::string> subresources(1);
  if (call->request().query.has("revision")) subresources.emplace_back("history");
  apiserver::Attributes a;
  a.verb = "list";
  for (const std::string& subresource : subresources) {
    a.subresource = subresource;
    for (const auto& resource : resources) {
      a.group = resource.first;
      a.resource = resource.second;
      const Result<void> allowed = co_await call->authorize(a);
      if (allowed) continue;
      Error error = allowed.error();
      error.message += "; exporting the cluster state requires permission to list all resources";
      co_return error;
    }
  }
  co_return Result<void>();
}

Task<Result<void>> serve_state(registry::Registry* registry, RouteCall* call) {
  SKIFF_CO_CHECK(co_await authorize_export(&registry->catalog(), call));
  co_return co_await stream_state(registry, call);
}

Task<Result<void>> serve_snapshot_file(registry::Registry* registry, ServerSnapshots* snapshots,
                                       RouteCall* call) {
  SKIFF_CO_CHECK(co_await authorize_export(&registry->catalog(), call));
  SKIFF_CO_TRY(const store::SnapshotInfo info, co_await snapshots->take(true));
  const UniqueFd file(::open(info.path.c_str(), O_RDONLY | O_CLOEXEC));
  // Unlink the open file, so that nothing is left behind if the client disconnects.
  std::remove(info.path.c_str());
  if (!file) co_return Error{Code::internal, "failed to read the saved snapshot"};
  http::Response head = http::Response::make(200, "application/octet-stream", {});
  head.compressible = false;
  head.headers.add("Skiff-Revision", fmt::to_string(info.revision));
  head.headers.add("Skiff-Bytes", fmt::to_string(info.bytes));
  SKIFF_CO_CHECK(co_await call->start_stream(std::move(head)));
  for (std::uint64_t sent = 0; sent < info.bytes;) {
    auto chunk = co_await registry->env().blocking->run(
        [&] { return files::read_at(file.get(), sent, kDownloadChunkBytes, info.path); });
    if (!chunk || chunk->empty()) {
      call->exchange().abort();  // so that the client notices the truncation
      break;
    }
    sent += chunk->size();
    SKIFF_CO_CHECK(co_await call->exchange().write({std::move(*chunk)}));
  }
  co_return Result<void>();
}

}  // namespace

std::vector<apiserver::Route> backup_routes(registry::Registry* registry,
                                            ServerSnapshots* snapshots) {
  using Subject = apiserver::Route::Subject;
  return {{.path = "/skiff/v1/state",
           .subject = Subject::cluster,
           .serve = std::bind_front(serve_state, registry)},
          {.path = "/skiff/v1/snapshot",
           .subject = Subject::cluster,
           .serve = std::bind_front(serve_snapshot_file, registry, snapshots)},
          {.path = "/skiff/v1/snapshots",
           .subject = Subject::local_copy,
           .allows_post = true,
           .serve = std::bind_front(serve_snapshots, snapshots)}};
}

}  // namespace skiff::backup
