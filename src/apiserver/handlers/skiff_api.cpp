#include "handlers/skiff_api.hpp"

#include <fstream>
#include <set>

#include "handlers/state_export.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::string_view kOwn = "/skiff/v1/";
constexpr std::size_t kChunkBytes = 256 * 1024;

std::string_view leader_name(store::LeaderRole d) {
  if (d == store::LeaderRole::here) return "here";
  return d == store::LeaderRole::elsewhere ? "elsewhere" : "nobody";
}

}  // namespace

bool is_skiff_api_path(std::string_view path) { return path.starts_with(kOwn); }

http::Response SkiffApiHandler::store_status() const {
  const store::Store& s = registry_.store();
  const registry::Options& o = registry_.options();
  Value doc = Value::object({{"revision", s.revision()}, {"compacted", s.compacted()}});
  doc.set("window", s.window());
  doc.set("leader", leader_name(s.leader_role()));
  if (const auto error = s.failing()) doc.set("failing", error->message);
  doc.set("serviceCIDR", o.service_cidr);
  doc.set("nodePorts", std::to_string(o.node_port_min) + "-" + std::to_string(o.node_port_max));
  doc.set("version", version_);
  return json_text_response(api::to_json(doc));
}

Task<Result<http::Response>> SkiffApiHandler::snapshots(Context* c) {
  if (!backups_) {
    co_return Error{Code::unavailable, "this server does not support snapshots"};
  }
  if (c->request.method == http::Method::post) {
    SKIFF_CO_TRY(const store::SnapshotInfo info, co_await backups_->take(false));
    Value doc = Value::object({{"file", info.path}, {"revision", info.revision}});
    doc.set("keys", static_cast<std::int64_t>(info.keys));
    doc.set("bytes", static_cast<std::int64_t>(info.bytes));
    doc.set("time", format_time(info.time));
    co_return json_text_response(api::to_json(doc));
  }
  SKIFF_CO_TRY(const Value report, co_await backups_->report());
  co_return json_text_response(api::to_json(report));
}

// Monitoring roles often grant every non-resource URL, which must not expose objects. "*" covers
// stored resources that are not served; the others are named for webhooks that deny one of them.
Task<Result<void>> SkiffApiHandler::authorize_export(const User* user,
                                                     std::string_view subresource) {
  std::set<std::pair<std::string, std::string>> resources;
  resources.emplace("*", "*");
  for (const api::ResourcePtr& r : registry_.catalog().all())
    resources.emplace(r->group, r->plural);
  Attributes a;
  a.verb = "list";
  a.subresource = subresource;
  for (const auto& resource : resources) {
    a.group = resource.first;
    a.resource = resource.second;
    const Authorization result = co_await authorizer_.authorize(user, &a);
    if (result.allowed()) continue;
    Error error = forbidden_error(*user, a);
    error.message += "; exporting the cluster state requires permission to list all resources";
    co_return error;
  }
  co_return Result<void>();
}

Task<Result<void>> SkiffApiHandler::stream_snapshot(Context* c, http::Exchange* exchange) {
  if (!backups_) co_return Error{Code::unavailable, "this server does not support snapshots"};
  SKIFF_CO_TRY(const store::SnapshotInfo info, co_await backups_->take(true));
  std::ifstream file(info.path, std::ios::binary);
  // Unlink the open file, so that nothing is left behind if the client disconnects.
  const bool open = static_cast<bool>(file);
  std::remove(info.path.c_str());
  if (!open) co_return Error{Code::internal, "failed to read the saved snapshot"};
  http::Response head = http::Response::make(200, "application/octet-stream", {});
  head.compressible = false;
  head.headers.add("Skiff-Revision", std::to_string(info.revision));
  head.headers.add("Skiff-Bytes", std::to_string(info.bytes));
  finish_response(*c, head);
  SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
  std::uint64_t sent = 0;
  while (true) {
    std::string piece(kChunkBytes, '\0');
    std::function<std::size_t()> read = [&] {
      file.read(piece.data(), static_cast<std::streamsize>(piece.size()));
      return static_cast<std::size_t>(file.gcount());
    };
    const std::size_t length = co_await env_.blocking->run(read);
    if (length == 0) break;
    piece.resize(length);
    sent += length;
    http::Buffers part;
    part.emplace_back(std::move(piece));
    SKIFF_CO_CHECK(co_await exchange->write(std::move(part)));
  }
  if (sent != info.bytes) exchange->abort();  // the client must not take it for whole
  co_return Result<void>();
}

Task<void> SkiffApiHandler::serve(Context* c, http::Exchange* exchange) {
  const std::string& path = c->info.path;
  const http::Method method = c->request.method;
  const bool get = method == http::Method::get || method == http::Method::head;
  const bool post = method == http::Method::post && path == "/skiff/v1/snapshots";
  Result<http::Response> response = not_found_path();
  Result<void> streamed;
  if (!get && !post) {
    response = Error{Code::method_not_allowed,
                     "the server does not allow this method on the requested resource"};
  } else if (c->history) {
    response = co_await history_.serve(c);
  } else if (path == "/skiff/v1/store") {
    response = store_status();
  } else if (path == "/skiff/v1/snapshots") {
    response = co_await snapshots(c);
  } else if (path == "/skiff/v1/snapshot" || path == "/skiff/v1/state") {
    streamed = co_await authorize_export(c->user.get(), "");
    if (streamed && c->request.query.has("revision")) {
      streamed = co_await authorize_export(c->user.get(), "history");
    }
    if (streamed && path == "/skiff/v1/snapshot") {
      streamed = co_await stream_snapshot(c, exchange);
    } else if (streamed) {
      streamed = co_await stream_state(&registry_, c, exchange);
    }
    if (exchange->responded()) co_return;
    if (!streamed) response = streamed.error();
  }
  http::Response reply = response ? std::move(*response) : status_response(response.error());
  finish_response(*c, reply);
  exchange->respond(std::move(reply));
}

}  // namespace skiff::apiserver
