// Who may use a pulled image and its layers (KEP-2535).
#include <algorithm>

#include "image/digest.hpp"
#include "image/state.hpp"
#include "skiff/api/record.hpp"

namespace skiff::runtime {

ImageAccess ImageAccess::only(std::vector<std::string> identities) {
  ImageAccess access;
  access.identities_ = std::move(identities);
  return access;
}

bool ImageAccess::allows(const std::vector<std::string>& identities) const {
  return !identities_ || std::ranges::find_first_of(*identities_, identities) != identities_->end();
}

void ImageAccess::extend(const ImageAccess& other) {
  constexpr std::ptrdiff_t kMaxIdentities = 200;
  if (!other.identities_) identities_.reset();
  if (!identities_) return;
  for (const std::string& identity : *other.identities_) {
    std::erase(*identities_, identity);
    identities_->push_back(identity);
  }
  if (std::ssize(*identities_) > kMaxIdentities) {
    identities_->erase(identities_->begin(), identities_->end() - kMaxIdentities);
  }
}

void ImageAccess::json_fields(api::JsonFields& f) { f.visit(identities_); }

std::vector<std::string> RegistryAuth::identities() const {
  if (owner.empty()) return {};
  const std::string parts =
      sha256_hex(username) + sha256_hex(password) + sha256_hex(identity_token);
  return {owner, "sha256:" + sha256_hex(parts)};
}

std::vector<std::string> Keyring::identities() const {
  std::vector<std::string> all;
  for (const auto& [registry, auth] : entries_) {
    for (std::string& identity : auth.identities()) all.push_back(std::move(identity));
  }
  return all;
}

static bool may_read_layers_of(const ImageRecord& image, const LayerOrigin& reader) {
  const auto same_repository = [prefix = reader.repository + "@"](const std::string& name) {
    return name.starts_with(prefix);
  };
  return image.access.allows(reader.access.identities()) ||
         std::ranges::any_of(image.digests, same_repository);
}

std::set<std::string> ImageStore::State::readable_layers(const LayerOrigin& reader) const {
  std::set<std::string> out;
  for (const auto& [id, image] : index.images) {
    if (may_read_layers_of(image, reader)) out.insert(image.layers.begin(), image.layers.end());
  }
  for (const std::string& id : damaged) out.erase(id);
  return out;
}

bool ImageStore::State::may_read_layer(const std::string& diff_id,
                                       const LayerOrigin& reader) const {
  const std::vector<std::string> identities = reader.access.identities();
  for (const auto& [id, image] : index.images) {
    if (std::ranges::count(image.layers, diff_id) != 0 && may_read_layers_of(image, reader))
      return true;
  }
  const auto pending = origins.find(diff_id);
  return pending != origins.end() && (pending->second.access.allows(identities) ||
                                      pending->second.repository == reader.repository);
}

static bool is_named_in(const ImageRecord& image, const std::string& repository,
                        const std::string& default_registry) {
  const auto matches = [&](const std::string& name) {
    const auto ref = ImageReference::parse(name);
    return ref && normalize_reference(*ref, default_registry).name() == repository;
  };
  return std::ranges::any_of(image.digests, matches) || std::ranges::any_of(image.tags, matches) ||
         std::ranges::any_of(image.imported_digests, matches);
}

bool ImageStore::State::may_identify(const ImageRecord& image, const LayerOrigin& reader) const {
  return image.access.allows(reader.access.identities()) ||
         is_named_in(image, reader.repository, options.default_registry);
}

// Any registry can claim a digest, and one that shows manifests to everyone may still protect its
// blobs. In both cases, sending the configuration is the proof, which counts against no quota.
bool ImageStore::State::may_read_configuration(const ImageRecord& image,
                                               const LayerOrigin& reader) const {
  return is_named_in(image, reader.repository, options.default_registry) &&
         (!image.access.is_restricted() || reader.access.is_restricted());
}

bool ImageStore::State::must_fetch(const std::string& diff_id, const LayerOrigin& reader) const {
  return is_missing(diff_id) || !may_read_layer(diff_id, reader);
}

}  // namespace skiff::runtime
