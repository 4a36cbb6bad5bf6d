#include "image/fetch.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "image/digest.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::runtime {
namespace {

constexpr int kAttempts = 4;
constexpr std::size_t kWriteChunkBytes = 1U << 20U;
constexpr Duration kStallTimeout = 60s;  // maximum time without data

std::uint64_t size_of(const std::string& path) {
  struct stat s {};
  return ::stat(path.c_str(), &s) == 0 ? static_cast<std::uint64_t>(s.st_size) : 0;
}

// Appends to the file, or overwrites it if `truncate` is set.
Result<void> write_chunk(const std::string& path, const std::string& data, bool truncate) {
  const UniqueFd file(
      ::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | (truncate ? O_TRUNC : O_APPEND), 0600));
  if (!file) return errno_error(errno, "failed to write " + path);
  return files::write_all(file.get(), data, path);
}

bool is_retryable(const Error& e) {
  return e.code == Code::unavailable || e.code == Code::timeout ||
         e.code == Code::too_many_requests;
}

// Writes a response body to the partial download file.
Task<Result<void>> receive(std::shared_ptr<Fetch> fetch,
                           std::unique_ptr<http::ResponseStream> stream, Descriptor layer,
                           std::string path, std::uint64_t downloaded_bytes) {
  bool truncate = stream->status() == 200;
  if (truncate) downloaded_bytes = 0;
  bool ended = stream->status() == 416;
  while (!ended) {
    std::string data;
    std::optional<Error> read_error;
    while (data.size() < kWriteChunkBytes && !ended) {
      auto piece = co_await with_timeout(*fetch->state->env.clock, kStallTimeout,
                                         std::string("waiting"), stream->read());
      if (!piece) {
        read_error = piece.error();
        break;
      }
      ended = piece->empty();
      data += *piece;
    }
    downloaded_bytes += data.size();
    if (layer.size != 0 && downloaded_bytes > layer.size) {
      co_return invalid(fmt::format("received more than the expected {} bytes", layer.size));
    }
    const bool overwrite = std::exchange(truncate, false);
    auto written = co_await fetch->state->env.blocking->run(
        [path, data = std::move(data), overwrite] { return write_chunk(path, data, overwrite); });
    if (!written) co_return written.error();
    fetch->record_progress(layer.digest, downloaded_bytes);
    // Keep the partial download, so that the next attempt can resume it.
    if (read_error) co_return *read_error;
  }
  co_return Result<void>{};
}

// From the registry if `url` is empty.
Task<Result<std::unique_ptr<http::ResponseStream>>> request_layer(std::shared_ptr<Fetch> fetch,
                                                                  std::string digest,
                                                                  std::string url,
                                                                  std::uint64_t offset) {
  if (url.empty()) co_return co_await fetch->repository->blob(digest, offset);
  auto& http = fetch->state->clients[""];  // without the TLS settings of any registry
  if (!http) {
    SKIFF_CO_TRY(http, fetch->state->make_http(RegistrySettings()));
  }
  co_return co_await Repository::blob_at(http.get(), url, offset);
}

Task<Result<void>> download_layer(std::shared_ptr<Fetch> fetch, Descriptor layer, std::string url,
                                  std::string path) {
  auto& state = *fetch->state;
  Backoff backoff(500ms, 2s);
  for (int attempt = 1;; ++attempt) {
    const std::uint64_t downloaded_bytes =
        co_await state.env.blocking->run([path] { return size_of(path); });
    if (layer.size != 0 && downloaded_bytes == layer.size) co_return Result<void>{};
    const std::uint64_t offset =
        layer.size != 0 && downloaded_bytes < layer.size ? downloaded_bytes : 0;
    Result<void> done;
    auto stream = co_await request_layer(fetch, layer.digest, url, offset);
    if (stream) {
      done = co_await receive(fetch, std::move(*stream), layer, path, offset);
    } else {
      done = stream.error();
    }
    if (done || attempt == kAttempts || !is_retryable(done.error())) co_return done;
    log::debug("runtime", "layer download interrupted; retrying",
               {{"digest", layer.digest}, {"error", done.error()}});
    co_await state.env.clock->sleep_for(backoff.next());
  }
}

Task<Result<void>> download_from_peers(std::shared_ptr<Fetch> fetch, Descriptor layer,
                                       LayerDigests digests, std::string path) {
  auto& state = *fetch->state;
  const std::uint64_t downloaded_bytes =
      co_await state.env.blocking->run([path] { return size_of(path); });
  if (layer.size == 0 || downloaded_bytes >= layer.size)
    co_return Error{Code::not_found, "no layer data to request from peers"};
  SKIFF_CO_TRY(auto stream, co_await state.peers(fetch->origin.repository, std::move(digests),
                                                 downloaded_bytes));
  co_return co_await receive(fetch, std::move(stream), layer, path, downloaded_bytes);
}

// Verifies and unpacks the downloaded layer.
Task<Result<NewLayer>> unpack_download(std::shared_ptr<Fetch> fetch, LayerDigests digests,
                                       std::string path) {
  auto& state = *fetch->state;
  const CompressedLayerRetention retention = state.compressed_layer_retention();
  auto unpack = [disk = state.disk, path, digests, retention, limits = state.options.limits] {
    auto unpacked = disk.unpack_file(path, digests.diff_id, digests.digest, limits);
    if (unpacked) {
      disk.keep_compressed(path, digests, retention);
    } else {
      ::unlink(path.c_str());
    }
    return unpacked;
  };
  co_return co_await state.layer_threads().run(std::move(unpack));
}

// Tries the URLs in the layer's descriptor after the registry has failed with `error`. containerd
// tries them first, but the content is the same, and a site without internet access then waits.
Task<Result<NewLayer>> fetch_from_urls(std::shared_ptr<Fetch> fetch, Descriptor layer,
                                       LayerDigests digests, std::string path, Error error) {
  for (const std::string& url : layer.urls) {
    Result<void> done = co_await download_layer(fetch, layer, url, path);
    if (done) {
      auto unpacked_layer = co_await unpack_download(fetch, digests, path);
      if (unpacked_layer || unpacked_layer.error().code != Code::invalid) co_return unpacked_layer;
      // The error would show a pod's author the digest of a response from the node's network.
      done = invalid("the content is not this layer, or is corrupt");
    }
    error.message += fmt::format("; {}: {}", url, done.error().message);
  }
  co_return error;
}

Task<Result<NewLayer>> fetch_layer(std::shared_ptr<Fetch> fetch, Descriptor layer,
                                   std::string diff_id) {
  auto& state = *fetch->state;
  const LayerDigests digests{diff_id, sha256_digest_hex(layer.digest)};
  const std::string path = state.disk.part_path(digests.digest);
  if (state.peers) {
    auto got = co_await download_from_peers(fetch, layer, digests, path);
    if (got) {
      auto unpacked_layer = co_await unpack_download(fetch, digests, path);
      if (unpacked_layer) co_return unpacked_layer;
      log::warn("runtime", "another node sent a corrupt layer",
                {{"digest", layer.digest}, {"error", unpacked_layer.error()}});
    } else if (got.error().code != Code::not_found) {
      // The partial data may be corrupt, so the registry download must not resume from it.
      co_await state.env.blocking->run([path] { return ::unlink(path.c_str()); });
    }
    fetch->record_progress(layer.digest, 0);
  }
  const Result<void> downloaded = co_await download_layer(fetch, layer, "", path);
  if (!downloaded) {
    co_return co_await fetch_from_urls(fetch, layer, digests, path, downloaded.error());
  }
  co_return co_await unpack_download(fetch, digests, path);
}

}  // namespace

void Fetch::record_progress(const std::string& layer, std::uint64_t bytes) {
  std::uint64_t& before = received[layer];
  pull->progress.done += bytes - before;
  before = bytes;
}

Task<void> fetch_layers(std::shared_ptr<Fetch> fetch) {
  while (!fetch->error && fetch->next < fetch->pending_layers.size()) {
    const auto [layer, diff_id] = fetch->pending_layers[fetch->next++];
    auto& state = *fetch->state;
    // Pulls that share a layer share its part file, so only one at a time may download it.
    const KeyedMutex::Lock lock = co_await state.downloads.lock(layer.digest);
    if (!state.must_fetch(diff_id, fetch->origin)) {
      fetch->record_progress(layer.digest, layer.size);
      continue;
    }
    auto got =
        co_await contain(state.env, "runtime", layer.digest, fetch_layer(fetch, layer, diff_id));
    if (got) {
      state.record_unpacked(*got);
      state.origins[diff_id] = fetch->origin;
    } else if (!fetch->error) {
      fetch->error = annotate(got.error(), "layer " + layer.digest);
    }
  }
  --fetch->running;
  fetch->progress.notify_all();
}

}  // namespace skiff::runtime
