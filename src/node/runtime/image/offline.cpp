// Takes an image from the cache when its registry cannot be reached. A note says what a name meant
// when a registry last served it, and is found only with the credential that was used then.
#include <algorithm>

#include "image/digest.hpp"
#include "image/state.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

// The note has the manifest's digest on its first line, and then the configuration.
std::string resolved_key(const Repository& repository, const ImageReference& ref) {
  return fmt::format("{} resolved {} for {}", repository.source(), ref.to_string(),
                     repository.credential_hash());
}

}  // namespace

Task<void> ImageStore::State::share_name(std::shared_ptr<Repository> repository, ImageReference ref,
                                         std::string digest, std::string config) {
  if (!disk.cache()) co_return;
  co_await env.blocking->run(
      [cache = *disk.cache(), key = resolved_key(*repository, ref), text = digest + "\n" + config] {
        if (cache.recall(key) != text) cache.remember(key, text);
      });
}

Task<std::optional<std::string>> ImageStore::State::cached_configuration(
    std::shared_ptr<Repository> repository, ImageReference ref, std::string digest) {
  if (!disk.cache()) co_return std::nullopt;
  const std::string key = resolved_key(*repository, ref);
  std::optional<std::string> note =
      co_await env.blocking->run([&] { return disk.cache()->recall(key); });
  if (note) note->erase(0, note->find('\n') + 1);
  if (note && sha256_hex(*note) != sha256_digest_hex(digest)) note.reset();
  co_return note;
}

Task<Result<ImageStore::State::FetchedImage>> ImageStore::State::fetch_offline(
    std::shared_ptr<Repository> repository, ImageReference ref) {
  const auto self = shared_from_this();
  const Error missing{Code::not_found, "the image cache does not have it"};
  if (!disk.cache()) co_return missing;
  SKIFF_CO_TRY(UniqueFd cache_hold, co_await hold_cache());
  std::optional<std::string> note;
  while (!note && repository->assume_next_credential()) {
    const std::string key = resolved_key(*repository, ref);
    note = co_await env.blocking->run([&] { return disk.cache()->recall(key); });
  }
  if (!note) co_return missing;
  std::string_view config = *note;
  const std::string digest(next_token(config, '\n'));
  SKIFF_CO_TRY(ConfigDocument parsed, parse_config(config));
  const LayerOrigin reader{ref.name(), repository->access(), repository->source()};
  auto lease = co_await lease_layers(parsed.diff_ids);
  co_await verify_layers(parsed.diff_ids, LayerCheck::metadata);
  co_await adopt_cached(parsed.diff_ids, LayerCheck::metadata, reader);
  const auto is_needed = [&](const std::string& id) { return must_fetch(id, reader); };
  if (std::ranges::any_of(parsed.diff_ids, is_needed)) co_return missing;
  PendingImage pending = PendingImage::pulled(ref, digest, reader.access);
  pending.config = config;
  pending.parsed = std::move(parsed);
  co_return FetchedImage{std::move(pending), std::move(cache_hold), std::move(lease)};
}

Task<Result<Image>> ImageStore::pull_offline(std::string ref, Keyring keyring, std::string ns) {
  const auto state = state_;
  if (!state->disk.cache()) co_return Error{Code::not_found, "the node has no image cache"};
  const auto pull = std::make_shared<State::Pull>(state->env.executor);
  pull->progress.ref = std::move(ref);
  pull->ns = std::move(ns);
  pull->offline = true;
  const State::Caller caller(pull);
  co_return co_await state->pull_and_add(pull, std::move(keyring));
}

}  // namespace skiff::runtime
