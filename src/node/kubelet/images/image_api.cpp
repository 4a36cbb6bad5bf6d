#include "images/image_api.hpp"

#include "skiff/api/record.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::string_view kLayers = "/images/layers/";
constexpr std::size_t kChunkBytes = 1U << 20U;

template <class T>
http::Response image_response(std::vector<T> items) {
  return http::Response::json(200, api::record_json(api::ItemList<T>{std::move(items)}));
}

http::Response to_response(const Result<std::vector<runtime::Image>>& images) {
  if (!images) {
    const Code code = images.error().code;
    const int status = code == Code::not_found ? 404 : code == Code::conflict ? 409 : 400;
    return http::Response::text(status, images.error().message + "\n");
  }
  return image_response(*images);
}

}  // namespace

bool is_image_path(std::string_view path) {
  return path == "/images" || path.starts_with("/images/");
}

bool is_layer_path(std::string_view path) { return path.starts_with(kLayers); }

Task<void> send_layer(BlockingPool* blocking, runtime::ImageService* images, http::Request request,
                      http::Exchange* exchange) {
  std::string_view digest = std::string_view(request.path).substr(kLayers.size());
  const std::string_view diff_id = next_token(digest, '/');
  runtime::LayerDigests layer{std::string(diff_id), std::string(digest)};
  runtime::ImageStore* store = images->store();
  if (store == nullptr) co_return exchange->respond(http::Response::text(404, "no such layer\n"));
  const auto opened =
      co_await store->open_compressed(std::move(layer), std::string(request.query.get("image")));
  if (!opened) {
    exchange->respond(http::Response::text(404, opened.error().message + "\n"));
    co_return;
  }
  const UniqueFd file(*opened);
  off_t from = 0;
  const std::string_view from_text = request.query.get("from");
  std::from_chars(from_text.data(), from_text.data() + from_text.size(), from);
  http::Response head = http::Response::make(from == 0 ? 200 : 206, "application/octet-stream", {});
  if (!co_await exchange->start(std::move(head))) co_return;
  for (;;) {
    auto chunk = co_await blocking->run([fd = file.get(), from] {
      return files::read_at(fd, static_cast<std::uint64_t>(from), kChunkBytes, "a layer");
    });
    if (!chunk) {
      exchange->abort();
      co_return;
    }
    if (chunk->empty()) co_return;
    from += static_cast<off_t>(chunk->size());
    if (!co_await exchange->write({std::move(*chunk)})) co_return;
  }
}

Task<http::Response> handle_images(runtime::ImageService* images, http::Request request) {
  const std::string ref(request.query.get("ref"));
  Result<std::vector<runtime::Image>> result = std::vector<runtime::Image>();
  runtime::ImageStore* store = images->store();
  if (request.method == http::Method::get && request.path == "/images") {
    result = co_await images->list();
  } else if (request.method == http::Method::get && request.path == "/images/pulls") {
    co_return image_response(store != nullptr ? store->pulls()
                                              : std::vector<runtime::PullProgress>());
  } else if (request.method != http::Method::post) {
    co_return http::Response::text(405, "method not allowed\n");
  } else if (store == nullptr &&
             (request.path == "/images/import" || request.path == "/images/upload" ||
              request.path == "/images/tag")) {
    result = bad_request(
        "this node uses a CRI runtime, and the CRI cannot import or tag images; for containerd, "
        "use ctr --namespace k8s.io images");
  } else if (request.path == "/images/import") {
    const std::string path(request.query.get("path"));
    const std::string name(request.query.get("name"));
    const std::string upload(request.query.get("upload"));
    const auto origin = request.query.get("origin") == "host" ? runtime::TagOrigin::host
                                                              : runtime::TagOrigin::loaded;
    auto importing = upload.empty() ? store->import_archive(path, name, origin)
                                    : store->import_upload(upload, name);
    result = co_await std::move(importing);
  } else if (request.path == "/images/upload") {
    const auto offset = parse_integer<std::uint64_t>(request.query.get("offset"));
    if (!offset) co_return http::Response::text(400, "the offset must be a number\n");
    const Result<void> done = co_await store->append_upload(std::string(request.query.get("id")),
                                                            *offset, std::move(request.body));
    if (!done) result = done.error();
  } else if (request.path == "/images/pull") {
    auto pulling = store != nullptr ? store->pull_chosen(ref) : images->pull(ref);
    Result<runtime::Image> image = co_await std::move(pulling);
    if (image) {
      result->push_back(std::move(*image));
    } else {
      result = image.error();
    }
  } else if (request.path == "/images/tag" || request.path == "/images/rm") {
    const std::string to(request.query.get("to"));
    auto changing = request.path == "/images/tag" ? store->tag(ref, to) : images->remove(ref);
    const Result<void> done = co_await std::move(changing);
    if (!done) result = done.error();
  } else {
    co_return http::Response::text(404, "404 page not found\n");
  }
  co_return to_response(result);
}

}  // namespace skiff::kubelet
