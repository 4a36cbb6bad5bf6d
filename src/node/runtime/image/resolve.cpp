// Finds the manifest and the configuration for a pull, without downloading those of an image that
// the node has: registries count each GET of a manifest against a quota, but not a HEAD.
#include <fmt/format.h>

#include <algorithm>

#include "image/digest.hpp"
#include "image/state.hpp"

namespace skiff::runtime {
namespace {

// Whether `digest` is that of the image's manifest, or of an index that led to it.
bool has_manifest_digest(const ImageRecord& image, const std::string& digest) {
  const auto matches = [suffix = "@" + digest](const std::string& name) {
    return name.ends_with(suffix);
  };
  return (!image.manifest.empty() && image.manifest == sha256_digest_hex(digest)) ||
         std::ranges::any_of(image.digests, matches) ||
         std::ranges::any_of(image.imported_digests, matches);
}

}  // namespace

Task<Result<ImageManifest>> ImageStore::State::platform_manifest(
    std::shared_ptr<Repository> repository, Repository::Manifest manifest,
    std::optional<LayerOrigin> reader) {
  constexpr int kMaxIndexDepth = 4;
  for (int depth = 0; depth <= kMaxIndexDepth; ++depth) {
    if (!manifest.document) {
      for (const auto& [id, image] : index.images) {
        if (reader && has_manifest_digest(image, manifest.digest) && may_identify(image, *reader)) {
          co_return ImageManifest{manifest, id, {}};
        }
      }
      SKIFF_CO_TRY(manifest, co_await cached_manifest(repository, manifest.digest));
    }
    SKIFF_CO_TRY(auto parsed, parse_manifest(*manifest.document));
    if (!parsed.index) {
      co_return ImageManifest{std::move(manifest), parsed.config.digest, std::move(parsed.layers)};
    }
    const auto* chosen = choose_platform(parsed.manifests, options.architecture);
    if (chosen == nullptr) {
      co_return Error{Code::not_found,
                      fmt::format("no match for platform in manifest: not found (the image has "
                                  "nothing for linux/{})",
                                  options.architecture)};
    }
    manifest = {std::nullopt, chosen->digest};
  }
  co_return invalid("the image's indexes are nested too deeply");
}

Task<Result<std::string>> ImageStore::State::configuration(std::shared_ptr<Repository> repository,
                                                           ImageReference ref, std::string digest,
                                                           LayerOrigin reader) {
  const auto known = index.images.find(digest);
  if (known != index.images.end() && may_read_configuration(known->second, reader)) {
    auto read = [target = disk, hex = sha256_digest_hex(digest)] { return target.read_blob(hex); };
    Result<std::string> stored = co_await env.blocking->run(std::move(read));
    if (stored) co_return stored;  // otherwise the download repairs it
  }
  if (auto cached = co_await cached_configuration(repository, ref, digest)) co_return *cached;
  co_return annotate(co_await repository->document(digest),
                     "failed to fetch the image configuration");
}

}  // namespace skiff::runtime
