#include "images/registry.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>

#include <filesystem>
#include <map>
#include <set>
#include <string>

#include "images/registry_lists.hpp"
#include "network/host_names.hpp"
#include "ports/host_ports.hpp"
#include "ports/owner_ports.hpp"
#include "skiff/api/value.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxUploads = 256;  // the oldest unfinished one is dropped
constexpr std::size_t kBlobChunk = 1U << 20U;

using BlobNames = std::set<std::string>;  // hexadecimal digits

std::string blob_name(const std::string& digest) { return digest.substr(digest.find(':') + 1); }

Result<BlobNames> names_in(const std::string& directory) {
  SKIFF_TRY(const std::vector<std::string> names, files::list(directory));
  return BlobNames(names.begin(), names.end());
}

// `roots`, and all that the `manifests` among them refer to, directly or through an index.
Result<BlobNames> reachable_blobs(const std::string& directory, const BlobNames& manifests,
                                  const BlobNames& roots) {
  BlobNames out;
  for (std::vector<std::string> pending(roots.begin(), roots.end()); !pending.empty();) {
    const std::string name = std::move(pending.back());
    pending.pop_back();
    if (!out.insert(name).second || !manifests.contains(name)) continue;
    SKIFF_TRY(const std::string text, files::read(directory + "/blobs/" + name));
    SKIFF_TRY(const api::Value manifest, api::parse_json(text));
    pending.push_back(blob_name(manifest["config"]["digest"].as_string()));
    for (const char* list : {"layers", "manifests"}) {
      for (const api::Value& item : manifest[list].items()) {
        pending.push_back(blob_name(item["digest"].as_string()));
      }
    }
  }
  return out;
}

// Removes the manifests that `roots` and, with `keep_tagged`, the tags do not lead to, with their
// tags and the blobs that only they use. Blobs that no manifest names stay, because a push may be
// in progress. Returns the number of removed manifests. Blocks, and must not run while a manifest
// is being stored.
Result<std::int64_t> prune_registry(const std::string& directory, BlobNames roots,
                                    bool keep_tagged) {
  SKIFF_TRY(const BlobNames manifests, names_in(directory + "/types"));
  SKIFF_TRY(const BlobNames blobs, names_in(directory + "/blobs"));
  SKIFF_TRY(const BlobNames tag_files, names_in(directory + "/tags"));
  std::map<std::string, std::string> tags;
  for (const std::string& file : tag_files) {
    SKIFF_TRY(const std::string digest, files::read(directory + "/tags/" + file));
    tags[file] = blob_name(digest);
    if (keep_tagged) roots.insert(tags[file]);
  }
  SKIFF_TRY(const BlobNames kept, reachable_blobs(directory, manifests, roots));
  SKIFF_TRY(const BlobNames referenced, reachable_blobs(directory, manifests, manifests));
  // In this order, an interruption leaves no tag or manifest without its content.
  std::vector<std::string> paths;
  for (const auto& [file, manifest] : tags) {
    if (!kept.contains(manifest)) paths.insert(paths.end(), {"/tags/" + file, "/names/" + file});
  }
  std::int64_t count = 0;
  for (const std::string& name : manifests) {
    if (kept.contains(name)) continue;
    paths.push_back("/types/" + name);
    ++count;
  }
  for (const std::string& name : blobs) {
    if (referenced.contains(name) && !kept.contains(name)) paths.push_back("/blobs/" + name);
  }
  for (const std::string& path : paths) {
    std::error_code ec;
    fs::remove(directory + path, ec);
    if (ec) return errno_error(ec.value(), "failed to remove " + directory + path);
  }
  return count;
}

// The digits of "sha256:HEX", or "".
std::string digest_digits(std::string_view digest) {
  if (next_token(digest, ':') != "sha256" || digest.size() != 64) return "";
  return digest.find_first_not_of("0123456789abcdef") == digest.npos ? std::string(digest) : "";
}

// Moves an upload to `target` if its content has the SHA-256 `hex`.
Result<void> commit_upload(const std::string& path, const std::string& hex,
                           const std::string& target) {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to open " + path);
  pki::Sha256 hash;
  for (std::uint64_t at = 0;; at += kBlobChunk) {
    SKIFF_TRY(const std::string chunk, files::read_at(fd.get(), at, kBlobChunk, path));
    if (chunk.empty()) break;
    hash.update(chunk);
  }
  const std::string actual = hash.finish();
  if (actual != hex) {
    ::unlink(path.c_str());
    return invalid("the uploaded blob has the digest sha256:" + actual);
  }
  if (::fdatasync(fd.get()) != 0) return errno_error(errno, "failed to store " + target);
  return files::rename_durably(path, target);
}

// Checks that everything that a manifest or an index refers to has been pushed.
Result<void> check_references(const api::Value& manifest, const std::string& blobs) {
  std::vector<const api::Value*> references;
  if (!manifest.has("manifests")) references.push_back(&manifest["config"]);
  for (const char* list : {"layers", "manifests"}) {
    for (const api::Value& item : manifest[list].items()) references.push_back(&item);
  }
  for (const api::Value* reference : references) {
    const auto& digest = (*reference)["digest"].as_string();
    std::error_code ec;
    if (reference->has("urls") || fs::is_regular_file(blobs + digest_digits(digest), ec)) continue;
    return bad_request("the manifest refers to the missing blob \"" + digest + "\"");
  }
  return {};
}

http::Response created(const std::string& location, const std::string& hex) {
  http::Response response;
  response.status = 201;
  response.headers.add("Location", location + "sha256:" + hex);
  response.headers.add("Docker-Content-Digest", "sha256:" + hex);
  return response;
}

http::Response registry_error(const Error& error, const std::string& kind) {
  const std::string subject = kind == "manifests" ? "MANIFEST"
                              : kind == "tags"    ? "NAME"
                              : kind == "blobs"   ? "BLOB"
                                                  : "BLOB_UPLOAD";
  std::pair<int, std::string> reply = {500, "UNKNOWN"};
  if (error.code == Code::not_found) reply = {404, subject + "_UNKNOWN"};
  if (error.code == Code::bad_request) reply = {400, subject + "_INVALID"};
  if (error.code == Code::conflict) reply = {416, "BLOB_UPLOAD_INVALID"};
  if (error.code == Code::invalid) reply = {400, "DIGEST_INVALID"};
  if (error.code == Code::too_large) reply = {413, "SIZE_INVALID"};
  if (error.code == Code::forbidden) reply = {403, "DENIED"};
  if (error.code == Code::method_not_allowed) reply = {405, "UNSUPPORTED"};
  api::Value body;
  body.member("errors").push_back(
      api::Value::object({{"code", reply.second}, {"message", error.message}}));
  return http::Response::make(reply.first, "application/json", {api::to_json(body)});
}

bool is_read(http::Method method) {
  return method == http::Method::get || method == http::Method::head;
}

// The socket of a browser, a proxy or the supervisor has its user's UID, whoever the request is
// from.
Result<void> check_not_relayed(const http::Request& request) {
  const http::Headers& headers = request.headers;
  const std::string_view site = headers.get("Sec-Fetch-Site");  // "none": the user typed the URL
  if (headers.has("Origin") || (!site.empty() && site != "none")) {
    return Error{Code::forbidden, "web pages cannot use this registry"};
  }
  if (headers.has("X-Forwarded-For") || headers.has("Forwarded") || headers.has("Via") ||
      headers.has("CDN-Loop")) {
    return Error{Code::forbidden, "this registry cannot be used through a proxy"};
  }
  if (request.connection->peer_address == kRelayedFromNodes && request.path == "/prune") {
    return Error{Code::forbidden, "pods cannot prune this registry"};
  }
  return {};
}

}  // namespace

// A request for /v2/NAME/KIND/REFERENCE.
struct LocalRegistry::Call {
  http::Request request;
  http::Exchange* exchange = nullptr;
  std::string name;
  std::string kind;  // "manifests", "blobs", "blobs/uploads" or "tags"
  std::string reference;

  std::string location(const char* of) const {
    return "/v2/" + http::percent_encode(name, "/") + "/" + of + "/";
  }
  std::string tagged_name() const { return name + ":" + reference; }
  std::string file_in(const char* folder) const {
    return fmt::format("/{}/{}", folder, pki::sha256_hex(tagged_name()));
  }
};

LocalRegistry::LocalRegistry(Env env, std::string directory, uid_t owner)
    : env_(env), directory_(std::move(directory)), owner_(env, owner) {}

Result<void> LocalRegistry::listen(const std::string& address, std::uint16_t port) {
  SKIFF_TRY(HostSockets sockets, open_host_port(address, {port, false}));
  std::error_code ec;
  fs::remove_all(directory_ + "/uploads", ec);
  for (const char* name : {"/blobs", "/uploads"}) {
    if (!ec) fs::create_directories(directory_ + name, ec);
  }
  if (ec) return errno_error(ec.value(), "failed to create " + directory_);
  for (UniqueFd* fd : {&sockets.ipv4, &sockets.ipv6}) {
    if (!*fd) continue;
    http::ServerOptions options;
    options.socket = fd->release();
    options.name = "registry";
    options.limits.connections = 256;
    SKIFF_CHECK(servers_.emplace_back(env_, *this, std::move(options)).listen());
  }
  return {};
}

Task<void> LocalRegistry::stop() {
  for (http::Server& server : servers_) co_await server.stop(0s);
}

bool LocalRegistry::reads_body(const http::Request& header) {
  return std::string_view(header.path).substr(0, header.path.rfind('/')).ends_with("/uploads");
}

Task<void> LocalRegistry::handle(http::Request request, http::Exchange& exchange) {
  Call call{std::move(request), &exchange};
  const std::string& path = call.request.path;
  const std::string head = path.substr(0, path.rfind('/'));
  for (const std::string kind : {"manifests", "blobs", "blobs/uploads", "tags"}) {
    if (!head.starts_with("/v2/") || !head.substr(4).ends_with("/" + kind)) continue;
    call.name = head.substr(4, head.size() - 5 - kind.size());
    call.kind = kind;
    call.reference = path.substr(head.size() + 1);
  }
  Result<void> done = co_await authorize(&call);
  if (done) exchange.mark_authenticated();
  if (done) done = co_await dispatch(&call);
  if (done) co_return;
  if (exchange.responded()) exchange.abort();
  if (!exchange.responded()) exchange.respond(registry_error(done.error(), call.kind));
}

Task<Result<void>> LocalRegistry::authorize(Call* call) {
  // A web page can reach this port, as the user, under a name that its author controls.
  std::string_view authority = call->request.headers.get("Host");
  const std::string_view host = next_token(authority, ':');
  if (host != "localhost" && host != "127.0.0.1" && !host.ends_with(".localhost") &&
      host != kHostName && host != kDockerHostName) {
    co_return Error{Code::forbidden, "this registry must be addressed as localhost"};
  }
  SKIFF_CO_CHECK(check_not_relayed(call->request));
  co_return co_await owner_.check(*call->request.connection);
}

Task<Result<void>> LocalRegistry::dispatch(Call* call) {
  const http::Method method = call->request.method;
  const bool reads = is_read(method);
  if (reads && (call->request.path == "/v2/" || call->request.path == "/v2")) {
    http::Response response = http::Response::make(200, "application/json", {std::string("{}")});
    response.headers.add("Docker-Distribution-API-Version", "registry/2.0");
    call->exchange->respond(std::move(response));
    co_return Result<void>();
  }
  if (method == http::Method::post && call->request.path == "/prune")
    co_return co_await prune(call);
  const bool lists_tags = call->kind == "tags" && call->reference == "list";
  if (reads && (lists_tags || call->request.path == "/v2/_catalog")) {
    SKIFF_CO_TRY(http::Response response, co_await env_.blocking->run([&] {
      return lists_tags ? list_tags(directory_, call->name, call->request)
                        : list_repositories(directory_, call->request);
    }));
    call->exchange->respond(std::move(response));
    co_return Result<void>();
  }
  if (call->kind == "blobs/uploads") co_return co_await upload(call);
  if (call->kind == "manifests" && reads) co_return co_await get_manifest(call);
  if (call->kind == "manifests" && method == http::Method::put) {
    co_return co_await put_manifest(call);
  }
  if (call->kind == "blobs" && reads) {
    co_return co_await get_blob(call, digest_digits(call->reference), "application/octet-stream");
  }
  co_return Error{reads ? Code::not_found : Code::method_not_allowed,
                  "this registry supports only push, pull and lists"};
}

Task<Result<void>> LocalRegistry::get_blob(Call* call, std::string hex, std::string type) {
  const UniqueFd fd(::open((directory_ + "/blobs/" + hex).c_str(), O_RDONLY | O_CLOEXEC));
  if (hex.empty() || !fd) co_return Error{Code::not_found, "blob not found"};
  const auto size = static_cast<std::uint64_t>(::lseek(fd.get(), 0, SEEK_END));
  http::Response head = http::Response::make(200, type, {});
  head.headers.add("Docker-Content-Digest", "sha256:" + hex);
  head.length = size;
  head.compressible = false;
  if (call->request.method == http::Method::head) {
    call->exchange->respond(std::move(head));
    co_return Result<void>();
  }
  SKIFF_CO_CHECK(co_await call->exchange->start(std::move(head)));
  for (std::uint64_t at = 0; at < size; at += kBlobChunk) {
    SKIFF_CO_TRY(std::string piece, co_await env_.blocking->run([&] {
      return files::read_at(fd.get(), at, kBlobChunk, "the blob");
    }));
    SKIFF_CO_CHECK(co_await call->exchange->write({std::move(piece)}));
  }
  co_return Result<void>();
}

Task<Result<void>> LocalRegistry::get_manifest(Call* call) {
  std::string hex = digest_digits(call->reference);
  const auto tagged = files::read(directory_ + call->file_in("tags"));
  if (hex.empty() && tagged) hex = digest_digits(*tagged);
  const auto type = files::read(directory_ + "/types/" + hex);
  if (hex.empty() || !type) co_return Error{Code::not_found, "manifest unknown"};
  co_return co_await get_blob(call, hex, *type);
}

Task<Result<void>> LocalRegistry::put_manifest(Call* call) {
  const std::string& body = call->request.body;
  const std::string hex = pki::sha256_hex(body);
  const bool by_digest = call->reference.find(':') != std::string::npos;
  if (by_digest && digest_digits(call->reference) != hex) {
    co_return invalid("the manifest has the digest sha256:" + hex);
  }
  SKIFF_CO_TRY(const api::Value manifest, api::parse_json(body));
  auto store = [&]() -> Result<void> {
    SKIFF_CHECK(check_references(manifest, directory_ + "/blobs/"));
    SKIFF_CHECK(files::write_private(directory_ + "/blobs/" + hex, body));
    const std::string_view type = call->request.headers.get("Content-Type");
    SKIFF_CHECK(files::write_private(directory_ + "/types/" + hex, type));
    if (by_digest) return {};
    SKIFF_CHECK(files::write_private(directory_ + call->file_in("names"), call->tagged_name()));
    return files::write_private(directory_ + call->file_in("tags"), "sha256:" + hex);
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(std::move(store)));
  call->exchange->respond(created(call->location("manifests"), hex));
  co_return Result<void>();
}

Task<Result<void>> LocalRegistry::prune(Call* call) {
  BlobNames kept;
  for (const auto& digest : split_nonempty<std::string>(call->request.body, "\n"))
    kept.insert(blob_name(digest));
  const bool keep_tagged = !call->request.query.has("all");
  // The pool's only thread also stores the manifests.
  SKIFF_CO_TRY(const std::int64_t count, co_await env_.blocking->run([&] {
    return prune_registry(directory_, kept, keep_tagged);
  }));
  call->exchange->respond(http::Response::text(200, fmt::to_string(count)));
  co_return Result<void>();
}

// Returns the new size of the file.
Task<Result<std::uint64_t>> LocalRegistry::append_body(Call* call, std::string path) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (!fd) co_return errno_error(errno, "failed to open " + path);
  auto size = static_cast<std::uint64_t>(::lseek(fd.get(), 0, SEEK_END));
  std::string_view range = call->request.headers.get("Content-Range");
  if (!range.empty() && parse_integer<std::uint64_t>(next_token(range, '-')) != size) {
    co_return Error{Code::conflict, "the chunk does not continue the upload"};
  }
  auto* reader = dynamic_cast<http::BodyReader*>(call->exchange);
  std::string data = std::move(call->request.body);
  for (bool more = reader != nullptr && reader->body_follows(); more || !data.empty();
       data.clear()) {
    while (more && data.size() < kBlobChunk) {
      SKIFF_CO_TRY(const std::string piece, co_await reader->read_body());
      more = !piece.empty();
      data += piece;
    }
    size += data.size();
    SKIFF_CO_CHECK(
        co_await env_.blocking->run([&] { return files::write_all(fd.get(), data, path); }));
  }
  co_return size;
}

Task<Result<void>> LocalRegistry::upload(Call* call) {
  const http::Request& request = call->request;
  std::string id = call->reference;
  if (request.method == http::Method::post) {
    id = pki::random_token(*env_.random);
    uploads_.push_back(id);
    if (uploads_.size() > kMaxUploads) {
      ::unlink((directory_ + "/uploads/" + uploads_.front()).c_str());
      uploads_.pop_front();
    }
  }
  if (std::ranges::find(uploads_, id) == uploads_.end()) {
    co_return Error{Code::not_found, "upload not found"};
  }
  const std::string path = directory_ + "/uploads/" + id;
  if (!writing_.insert(id).second) co_return Error{Code::conflict, "the upload is in use"};
  const ScopeExit release([&] { writing_.erase(id); });
  SKIFF_CO_TRY(const std::uint64_t size, co_await append_body(call, path));
  http::Response response;
  if (request.method == http::Method::delete_) {
    std::erase(uploads_, id);
    ::unlink(path.c_str());
    response.status = 204;
  } else if (request.method == http::Method::put || request.query.has("digest")) {
    std::erase(uploads_, id);
    const std::string hex = digest_digits(request.query.get("digest"));
    SKIFF_CO_CHECK(co_await env_.blocking->run(
        [&] { return commit_upload(path, hex, directory_ + "/blobs/" + hex); }));
    response = created(call->location("blobs"), hex);
  } else {
    response.status = request.method == http::Method::get ? 204 : 202;
    response.headers.add("Location", call->location("blobs/uploads") + id);
    response.headers.add("Docker-Upload-UUID", id);
    response.headers.add("Range", fmt::format("0-{}", size == 0 ? 0 : size - 1));
  }
  call->exchange->respond(std::move(response));
  co_return Result<void>();
}

}  // namespace skiff::localcluster
