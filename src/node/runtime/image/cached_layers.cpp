// How an image store uses what other stores have put into their common cache (image_cache.hpp).
#include <algorithm>

#include "image/digest.hpp"
#include "image/state.hpp"

namespace skiff::runtime {
namespace {

// The key of the note that `source` has sent the layer or manifest `digest`.
std::string supplied_key(const std::string& source, const std::string& digest) {
  return source + " supplied " + digest;
}

}  // namespace

Task<Result<UniqueFd>> ImageStore::State::hold_cache() {
  const auto self = shared_from_this();
  if (!disk.cache()) co_return UniqueFd();
  co_return co_await layer_threads().run([this] {
    // The host creates the notes and claims itself.
    return host.cache.empty() ? disk.hold() : disk.cache()->hold();
  });
}

Task<void> ImageStore::State::adopt_cached(std::vector<std::string> diff_ids, LayerCheck check,
                                           std::optional<LayerOrigin> reader) {
  const auto self = shared_from_this();
  std::erase_if(diff_ids, [&](const std::string& id) {
    return !(reader ? must_fetch(id, *reader) : is_missing(id));
  });
  if (!disk.cache() || diff_ids.empty()) co_return;
  auto find = [target = disk, diff_ids, check, reader, suspect = damaged] {
    std::vector<NewLayer> found;
    for (const std::string& id : diff_ids) {
      const auto has_supplied = [&](const std::string& source) {
        return target.cache()->recall(supplied_key(source, id)).has_value();
      };
      // Naming a layer in a manifest does not prove access to it.
      const bool is_readable =
          !reader || (reader->readable_layers && reader->readable_layers->contains(id));
      if (!is_readable && !has_supplied(reader->source) && !has_supplied(kPublicSource)) continue;
      if (!target.is_intact(id, suspect.contains(id) ? LayerCheck::content : check)) continue;
      target.record_use(id);
      found.push_back({id, target.layer_size(id)});
    }
    return found;
  };
  const std::vector<NewLayer> found = co_await layer_threads().run(std::move(find));
  for (const NewLayer& layer : found) {
    record_unpacked(layer);
    if (reader) origins[layer.diff_id] = *reader;
  }
}

Task<Result<UniqueFd>> ImageStore::State::claim_download(std::string digest) {
  constexpr Duration kPollInterval = 50ms;
  // The other process may be suspended, or its registry may hang.
  constexpr Duration kMaxStall = 10s;
  const auto self = shared_from_this();
  if (!disk.cache()) co_return UniqueFd();
  std::string progress;
  for (TimePoint changed = env.clock->now();; co_await env.clock->sleep_for(kPollInterval)) {
    SKIFF_CO_TRY(ImageCache::Claim claim,
                 co_await env.blocking->run([&] { return disk.cache()->try_claim(digest); }));
    if (std::exchange(progress, claim.progress) != claim.progress) changed = env.clock->now();
    if (!claim.fd) received[digest] = claim.bytes;
    if (claim.fd || env.clock->now() - changed > kMaxStall) co_return std::move(claim.fd);
  }
}

Task<void> ImageStore::State::share_layer(std::shared_ptr<Repository> repository,
                                          std::string diff_id) {
  if (!disk.cache()) co_return;
  std::vector<std::string> sources = {repository->source()};
  if (repository->is_anonymous()) sources.emplace_back(kPublicSource);
  co_await env.blocking->run([cache = *disk.cache(), sources, diff_id] {
    for (const std::string& source : sources) cache.remember(supplied_key(source, diff_id), "");
  });
}

Task<Result<Repository::Manifest>> ImageStore::State::cached_manifest(
    std::shared_ptr<Repository> repository, std::string digest) {
  if (!disk.cache()) co_return co_await repository->manifest(digest);
  const ImageCache cache = *disk.cache();
  const std::string key = supplied_key(repository->source(), digest);
  auto document = co_await env.blocking->run([&] { return cache.recall(key); });
  if (document && sha256_hex(*document) == sha256_digest_hex(digest)) {
    co_return Repository::Manifest{std::move(document), digest};
  }
  SKIFF_CO_TRY(Repository::Manifest manifest, co_await repository->manifest(digest));
  co_await env.blocking->run([&] { cache.remember(key, *manifest.document); });
  co_return manifest;
}

}  // namespace skiff::runtime
