// Pulls an image: manifest, configuration, then layers concurrently. It becomes visible only when
// complete.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "image/digest.hpp"
#include "image/disk_space.hpp"
#include "image/early_unpack.hpp"
#include "image/state.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {
namespace {

// Shared by the tasks that fetch the layers of one pull. Use only on the node's strand.
struct Fetch {
  explicit Fetch(Executor executor) : progress(std::move(executor)) {}

  std::shared_ptr<ImageStore::State> state;
  std::shared_ptr<ImageStore::State::Pull> pull;
  std::shared_ptr<Repository> repository;
  LayerOrigin origin;
  std::vector<std::pair<Descriptor, std::string>> pending_layers;  // and its diff id
  std::size_t next = 0;
  std::size_t running = 0;  // tasks; each notifies `progress` when it ends
  std::optional<Error> error;
  Signal progress;
};

constexpr int kAttempts = 4;
constexpr std::size_t kWriteChunkBytes = 1U << 20U;
constexpr Duration kStallTimeout = 60s;  // maximum time without data
constexpr Duration kSharedDownloadStall = 3s;

std::uint64_t size_of(const std::string& path) {
  struct stat s {};
  return ::stat(path.c_str(), &s) == 0 ? static_cast<std::uint64_t>(s.st_size) : 0;
}

// Appends to the file, or overwrites it if `truncate` is set.
Result<void> write_chunk(const std::string& path, const std::string& data, bool truncate) {
  const UniqueFd file(
      ::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | (truncate ? O_TRUNC : O_APPEND), 0600));
  if (!file) return errno_error(errno, "failed to write " + path);
  if (const std::uint64_t usable = usable_disk_bytes(file.get()); usable < data.size()) {
    const std::uint64_t written = size_of(path);
    ::unlink(path.c_str());  // the node needs the space more than a retry does
    return exceeds_disk(written + data.size(), written + usable);
  }
  return files::write_all(file.get(), data, path);
}

// Pulls share a download, and its part file, only if the same servers send it. Otherwise the author
// of an image could delay the others that have its layers, or damage what they resume. `source` is
// a registry or a repository.
std::string download_name(std::string_view source, const Descriptor& layer) {
  return sha256_hex(fmt::format("{} {} {}", layer.digest, source, join(layer.urls, " ")));
}

// Returns once another pull's download of the layer has not received a chunk for a while.
Task<void> wait_stalled(ImageStore::State* state, Descriptor layer) {
  const auto received = [&] {
    const auto found = state->received.find(sha256_digest_hex(layer.digest));
    return found == state->received.end() ? 0 : found->second;
  };
  for (;;) {
    const std::uint64_t before = received();
    co_await state->env.clock->sleep_for(kSharedDownloadStall);
    const bool is_complete = layer.size != 0 && before == layer.size;
    if (received() == before && !is_complete) co_return;
  }
}

// The right to write a part file.
struct Download {
  std::string name;
  KeyedMutex::Lock of_repository, of_registry;
};

// Waits for the download of another repository of this registry only while it makes progress.
Task<Result<Download>> claim_part_file(std::shared_ptr<Fetch> fetch, Descriptor layer) {
  auto& state = *fetch->state;
  const std::string& repository = fetch->origin.repository;
  Download out{download_name(repository, layer)};
  out.of_repository = co_await state.downloads.lock(out.name);
  const std::string shared = download_name(repository.substr(0, repository.find('/')), layer);
  auto lock = co_await race_for(state.downloads.lock(shared), wait_stalled(&state, layer));
  if (!lock) co_return out;
  out.name = shared;
  out.of_registry = std::move(*lock);
  co_return out;
}

bool is_retryable(const Error& e) {
  if (e.reason == ErrorReason::from_errno(ENOSPC)) return false;
  return e.code == Code::unavailable || e.code == Code::timeout ||
         e.code == Code::too_many_requests;
}

// Writes a response body to the partial download file. `early` may be null.
Task<Result<void>> receive(std::shared_ptr<Fetch> fetch,
                           std::unique_ptr<http::ResponseStream> stream, Descriptor layer,
                           std::string path, std::uint64_t downloaded_bytes, EarlyUnpack* early) {
  // Some servers send the requested range with status 200.
  const std::string_view range = stream->headers().get("Content-Range");
  bool truncate =
      downloaded_bytes == 0 ||
      (stream->status() == 200 && !range.starts_with(fmt::format("bytes {}-", downloaded_bytes)));
  if (truncate) downloaded_bytes = 0;
  // A size of 0 means that it is unknown. A larger layer than the limit could not be unpacked.
  const std::uint64_t limit = fetch->state->options.limits.layer_bytes;
  const std::uint64_t max_bytes = layer.size == 0 ? limit : std::min(layer.size, limit);
  bool ended = stream->status() == 416;
  while (!ended) {
    std::string data;
    data.reserve(kWriteChunkBytes + (64U << 10U));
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
    if (downloaded_bytes > max_bytes) {
      co_await fetch->state->env.blocking->run([&path] { return ::unlink(path.c_str()); });
      co_return invalid(fmt::format("received more than the {} {} bytes",
                                    max_bytes == layer.size ? "expected" : "limit of", max_bytes));
    }
    const bool overwrite = std::exchange(truncate, false);
    if (early != nullptr && overwrite) early->before_overwrite();
    auto written = co_await fetch->state->env.blocking->run([&] {
      const auto& cache = fetch->state->disk.cache();
      if (cache) cache->report_progress(sha256_digest_hex(layer.digest), downloaded_bytes);
      return write_chunk(path, data, overwrite);
    });
    if (!written) co_return written.error();
    if (early != nullptr) early->after_write();
    fetch->state->received[sha256_digest_hex(layer.digest)] = downloaded_bytes;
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
                                  std::string path, EarlyUnpack* early) {
  auto& state = *fetch->state;
  Backoff backoff(500ms, 2s);
  const auto measure = [path] { return size_of(path); };
  std::uint64_t downloaded_bytes = co_await state.env.blocking->run(measure);
  // Only attempts that get no further than an earlier one count.
  for (std::uint64_t furthest = downloaded_bytes, failures = 0;;) {
    if (layer.size != 0 && downloaded_bytes == layer.size) co_return Result<void>{};
    const std::uint64_t offset =
        layer.size != 0 && downloaded_bytes < layer.size ? downloaded_bytes : 0;
    Result<void> done;
    auto stream = co_await request_layer(fetch, layer.digest, url, offset);
    if (stream) {
      done = co_await receive(fetch, std::move(*stream), layer, path, offset, early);
    } else {
      done = stream.error();
    }
    if (done || !is_retryable(done.error())) co_return done;
    log::debug("runtime", "layer download interrupted",
               {{"digest", layer.digest}, {"error", done.error()}});
    downloaded_bytes = co_await state.env.blocking->run(measure);
    if (layer.size != 0 && downloaded_bytes > furthest) {
      furthest = downloaded_bytes;
      failures = 0;
      backoff.reset();
      continue;
    }
    if (++failures == kAttempts) co_return done;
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
  co_return co_await receive(fetch, std::move(stream), layer, path, downloaded_bytes, nullptr);
}

// Verifies and unpacks the downloaded layer, unless that has had the result `early`.
Task<Result<NewLayer>> unpack_download(std::shared_ptr<Fetch> fetch, LayerDigests digests,
                                       std::string path,
                                       std::optional<Result<NewLayer>> early = {}) {
  auto& state = *fetch->state;
  const CompressedLayerRetention retention = state.compressed_layer_retention();
  auto unpack = [disk = state.disk, path, digests, retention, early,
                 limits = state.options.limits] {
    auto unpacked =
        early ? *early : disk.unpack_file(path, digests.diff_id, digests.digest, limits);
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
    Result<void> done =
        co_await while_wanted(fetch->pull, download_layer(fetch, layer, url, path, nullptr));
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
                                   std::string diff_id, std::string path) {
  auto& state = *fetch->state;
  const LayerDigests digests{diff_id, sha256_digest_hex(layer.digest)};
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
    state.received.erase(digests.digest);
  }
  // Slow downloads must not take all threads, so only a few are unpacked as they arrive.
  std::optional<EarlyUnpack> early;
  if (!state.imports.is_inline() && state.early_unpacks < state.options.parallel_layers) {
    early.emplace(path, [disk = state.disk, digests, limits = state.options.limits](auto& source) {
      return disk.unpack(source, digests.diff_id, digests.digest, limits);
    });
    ++state.early_unpacks;
  }
  const ScopeExit release([&] { state.early_unpacks -= early ? 1 : 0; });
  const Result<void> downloaded = co_await while_wanted(
      fetch->pull, download_layer(fetch, layer, "", path, early ? &*early : nullptr));
  std::optional<Result<NewLayer>> unpacked;
  if (early) unpacked = co_await early->result(downloaded.has_value());
  if (!downloaded) {
    co_return co_await fetch_from_urls(fetch, layer, digests, path, downloaded.error());
  }
  co_return co_await unpack_download(fetch, digests, path, std::move(unpacked));
}

// Fetches the layer unless another pull, of this or another process, has done so meanwhile.
Task<Result<void>> provide_layer(std::shared_ptr<Fetch> fetch, Descriptor layer,
                                 std::string diff_id) {
  auto& state = *fetch->state;
  SKIFF_CO_TRY(const Download download,
               co_await while_wanted(fetch->pull, claim_part_file(fetch, layer)));
  const std::string path = state.disk.part_path(download.name);
  SKIFF_CO_TRY(const UniqueFd claim,
               co_await state.claim_download(sha256_digest_hex(layer.digest)));
  co_await state.adopt_cached({diff_id}, fetch->pull->check, fetch->origin);
  if (!state.must_fetch(diff_id, fetch->origin)) co_return Result<void>{};
  SKIFF_CO_TRY(const NewLayer unpacked, co_await fetch_layer(fetch, layer, diff_id, path));
  state.record_unpacked(unpacked);
  state.origins[diff_id] = fetch->origin;
  co_await state.share_layer(fetch->repository, diff_id);
  co_return Result<void>{};
}

// One of the tasks: takes the next layer until none is left or one has failed.
Task<void> fetch_layers(std::shared_ptr<Fetch> fetch) {
  while (!fetch->error && fetch->next < fetch->pending_layers.size()) {
    const auto [layer, diff_id] = fetch->pending_layers[fetch->next++];
    auto& state = *fetch->state;
    const Result<void> got =
        co_await contain(state.env, "runtime", layer.digest, provide_layer(fetch, layer, diff_id));
    if (!got && !fetch->error) fetch->error = annotate(got.error(), "layer " + layer.digest);
    const std::string digest = sha256_digest_hex(layer.digest);
    state.received.erase(digest);
    fetch->pull->awaited.erase(digest);
    if (got) fetch->pull->progress.done += layer.size;
  }
  --fetch->running;
  fetch->progress.notify_all();
}

}  // namespace

Result<std::unique_ptr<http::Client>> ImageStore::State::make_http(
    const RegistrySettings& settings, const std::string& registry) const {
  http::ClientOptions http;
  const auto url =
      http::Url::parse(settings.endpoint.empty() ? "https://" + registry : settings.endpoint);
  if (url && host.connector) http.connector = host.connector(*url);
  http.connect_timeout = http::kLimitEachStep;
  http.tls.insecure_skip_verify = settings.skip_tls_verify;
  http.tls.trust_system_too = true;  // blob storage and token services may have public certificates
  const std::pair<const std::string*, std::string*> pem_files[] = {
      {&settings.ca_file, &http.tls.ca_pem},
      {&settings.cert_file, &http.tls.identity.certificate_pem},
      {&settings.key_file, &http.tls.identity.key_pem}};
  for (const auto& [path, text] : pem_files) {
    if (path->empty()) continue;
    if (Result<std::string> content = files::read(*path)) *text = std::move(*content);
    if (text->empty()) {
      return invalid(fmt::format("failed to read registry configuration file {}", *path));
    }
  }
  return std::make_unique<http::Client>(env, std::move(http));
}

Result<std::shared_ptr<http::Client>> ImageStore::State::client_for(
    const std::string& registry, const RegistrySettings& settings) {
  if (const auto known = clients.find(registry); known != clients.end()) return known->second;
  constexpr std::size_t kMaxUnused = 16;  // pods may name any registry
  if (clients.size() > kMaxUnused) {
    // Downloads from a layer's own URL use the client without a name, and do not hold it.
    std::erase_if(clients, [](const auto& entry) {
      return !entry.first.empty() && entry.second.use_count() == 1;
    });
  }
  SKIFF_TRY(std::unique_ptr<http::Client> created, make_http(settings, registry));
  return clients[registry] = std::move(created);
}

Task<Result<ImageStore::State::FetchedImage>> ImageStore::State::fetch(
    std::shared_ptr<Pull> pull, std::shared_ptr<Repository> repository, ImageReference ref) {
  const auto self = shared_from_this();
  const std::string tag_or_digest = ref.digest.empty() ? ref.tag : ref.digest;
  if (!ref.digest.empty() && sha256_digest_hex(ref.digest).empty()) {
    co_return Error{Code::invalid, "only sha256 image digests are supported"};
  }
  const auto resolved = co_await while_wanted(pull, repository->resolve(tag_or_digest));
  if (!resolved) {
    co_return annotate(resolved.error(),
                       fmt::format("failed to resolve reference \"{}\"", ref.to_string()));
  }
  pull->resolved = true;
  // Any request can be the first that needs a credential.
  const auto reader = [&] {
    return LayerOrigin{ref.name(), repository->access(), repository->source(),
                       pull->readable_layers};
  };
  SKIFF_CO_TRY(UniqueFd cache_hold, co_await hold_cache());
  SKIFF_CO_TRY(auto manifest,
               co_await while_wanted(pull, platform_manifest(repository, *resolved, reader())));
  SKIFF_CO_TRY(auto config,
               co_await while_wanted(
                   pull, configuration(repository, ref, manifest.config_digest, reader())));
  SKIFF_CO_TRY(auto config_document, parse_config(config));
  const std::vector<std::string>& diff_ids = config_document.diff_ids;
  auto lease = co_await lease_layers(diff_ids);
  co_await verify_layers(diff_ids, pull->check);
  co_await adopt_cached(diff_ids, pull->check, reader());
  const auto is_needed = [&](const std::string& id) { return must_fetch(id, reader()); };
  // Only the manifest tells where to get a layer.
  if (!manifest.source.document && std::ranges::any_of(diff_ids, is_needed)) {
    SKIFF_CO_TRY(manifest, co_await while_wanted(
                               pull, platform_manifest(repository, manifest.source, std::nullopt)));
  }
  if (manifest.source.document && diff_ids.size() != manifest.layers.size()) {
    co_return invalid(fmt::format("corrupt image: its manifest has {} layers, its configuration {}",
                                  manifest.layers.size(), diff_ids.size()));
  }
  const auto work = std::make_shared<Fetch>(env.executor);
  work->state = self;
  work->pull = pull;
  work->repository = repository;
  work->origin = reader();
  pull->progress = {pull->progress.ref};
  pull->awaited.clear();
  std::set<std::string> seen;
  for (std::size_t i = 0; i < manifest.layers.size(); ++i) {
    const auto& id = diff_ids[i];
    if (!seen.insert(id).second || !is_needed(id)) continue;
    work->pending_layers.emplace_back(manifest.layers[i], id);
    pull->awaited.insert(sha256_digest_hex(manifest.layers[i].digest));
    pull->progress.total += manifest.layers[i].size;
  }
  const std::size_t workers =
      std::min(work->pending_layers.size(), std::max<std::size_t>(1, options.parallel_layers));
  work->running = workers;
  for (std::size_t i = 0; i < workers; ++i) group.spawn("image layer", fetch_layers(work));
  while (work->running != 0) co_await work->progress.wait();
  if (work->error) co_return *work->error;

  co_await share_name(repository, ref, resolved->digest, config);
  PendingImage pending = PendingImage::pulled(ref, resolved->digest, repository->access());
  pending.config = std::move(config);
  pending.manifest = manifest.source.document.value_or("");
  pending.parsed = std::move(config_document);
  co_return FetchedImage{std::move(pending), std::move(cache_hold), std::move(lease)};
}

Result<ImageReference> ImageStore::State::qualified_name(const std::string& text) const {
  SKIFF_TRY(ImageReference ref, ImageReference::parse(text));
  if (ref.registry.empty() && options.default_registry.empty()) {
    return Error{Code::not_found,
                 fmt::format("failed to pull image \"{}\": not found: it is not present locally "
                             "and its name has no registry; import it (skiff image import), "
                             "write the registry's host before its name, or configure a "
                             "default registry",
                             text)};
  }
  return normalize_reference(std::move(ref), options.default_registry);
}

Task<Result<ImageStore::State::FetchedImage>> ImageStore::State::pull_with_mirrors(
    std::shared_ptr<Pull> pull, Keyring keyring) {
  SKIFF_CO_TRY(const ImageReference ref, qualified_name(pull->progress.ref));
  keyring.add(options.keyring);
  std::string mirror_errors;
  Error last_error = unavailable("");
  for (const Mirror& mirror : mirrors_of(ref.registry)) {
    auto image = co_await pull_from(pull, ref, keyring, mirror);
    if (image) co_return std::move(image);
    last_error = image.error();
    mirror_errors += fmt::format("; mirror {}: {}", mirror.url, image.error().message);
    log::debug("runtime", "failed to pull image from mirror",
               {{"mirror", mirror.url}, {"error", image.error()}});
  }
  const std::string full = ref.to_string();
  if (options.only_mirrors &&
      (options.mirrors.contains(ref.registry) || options.mirrors.contains("*"))) {
    last_error.message = fmt::format(
        "failed to pull and unpack image \"{}\": only mirrors are allowed{}", full, mirror_errors);
    co_return last_error;
  }
  auto image = co_await pull_from(pull, ref, std::move(keyring), std::nullopt);
  if (!image) {
    Error error = image.error();
    error.message += mirror_errors;  // without internet access, these are the ones that matter
    co_return annotate(error, fmt::format("failed to pull and unpack image \"{}\"", full));
  }
  co_return std::move(image);
}

std::vector<Mirror> ImageStore::State::mirrors_of(const std::string& registry) const {
  for (const std::string& name : {registry, std::string("*")}) {
    const auto it = options.mirrors.find(name);
    if (it != options.mirrors.end()) return it->second;
  }
  return {};
}

Task<Result<ImageStore::State::FetchedImage>> ImageStore::State::pull_from(
    std::shared_ptr<Pull> pull, ImageReference ref, Keyring keyring, std::optional<Mirror> mirror) {
  ImageReference source_ref = ref;
  if (mirror) {
    SKIFF_CO_TRY(const auto url, http::Url::parse(mirror->url));
    source_ref.registry = url.authority();
    source_ref.repository = mirror->repository(ref.repository);
  }
  auto configured = options.registries.find(source_ref.registry);
  if (configured == options.registries.end()) configured = options.registries.find("*");
  RegistrySettings settings =
      configured == options.registries.end() ? RegistrySettings{} : configured->second;
  if (mirror) settings.endpoint = mirror->url;
  if (source_ref.registry != ref.registry && source_ref.registry != registry_host(ref.registry)) {
    settings.mirrored = ref.registry;
  }
  ImageReference address = source_ref;
  if (host.locate) address.registry = host.locate(source_ref.registry);
  if (const std::size_t at = settings.endpoint.find(source_ref.registry); at != std::string::npos)
    settings.endpoint.replace(at, source_ref.registry.size(), address.registry);
  SKIFF_CO_TRY(const std::shared_ptr<http::Client> http, client_for(source_ref.registry, settings));
  HostLogins logins;
  if (host.logins) logins = co_await host.logins(address);
  const auto fetch_with = [&](std::vector<RegistryAuth> auths) {
    // Each pull holds its documents for as long as its registry stalls.
    const auto bytes = std::min(static_cast<std::size_t>(options.limits.document_bytes),
                                memory_share(Use::image_document));
    auto repository = std::make_shared<Repository>(*http, address, auths, settings, bytes);
    return pull->offline ? fetch_offline(repository, ref) : fetch(pull, repository, ref);
  };
  std::vector<RegistryAuth> auths = keyring.find(source_ref);
  auths.insert(auths.end(), logins.auths.begin(), logins.auths.end());
  auto image = co_await fetch_with(auths);
  // An expired login must not keep the node from pulling a public image.
  if (!image && image.error().code == Code::unauthorized && !logins.auths.empty()) {
    auto without_logins = co_await fetch_with(keyring.find(source_ref));
    if (without_logins) image = std::move(without_logins);
  }
  if (!image && image.error().code == Code::unauthorized && !logins.failure.empty())
    co_return annotate(image.error(), logins.failure);
  co_return std::move(image);
}

}  // namespace skiff::runtime
