// The image store.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "image/digest.hpp"
#include "image/layer_stack.hpp"
#include "image/state.hpp"

namespace skiff::runtime {
namespace {

Error in_use_error(const std::string& ref) {
  return {Code::conflict,
          fmt::format("image \"{}\" is used by a container; remove the container first", ref)};
}

}  // namespace

PendingImage PendingImage::pulled(const ImageReference& ref, const std::string& digest,
                                  ImageAccess access) {
  PendingImage out;
  out.access = std::move(access);
  // With a digest the tag was not resolved, so it may name another image.
  if (ref.digest.empty() && !ref.tag.empty()) out.tags.push_back(ref.name() + ":" + ref.tag);
  out.digests.push_back(ref.name() + "@" + digest);
  return out;
}

ImageStore::State::State(Env e, ImageOptions o)
    : env(e),
      options(std::move(o)),
      disk(options.root, options.confine_unpacking),
      group(e.executor) {}

ImageStore::State::Lease::Lease(std::shared_ptr<State> state, std::vector<std::string> layers)
    : state_(std::move(state)), layers_(std::move(layers)) {
  for (const auto& l : layers_) ++state_->leases[l];
}

ImageStore::State::Lease::~Lease() {
  for (const auto& l : layers_) {
    const auto it = state_->leases.find(l);
    if (--it->second == 0) state_->leases.erase(it);
  }
}

Task<std::unique_ptr<ImageStore::State::Lease>> ImageStore::State::lease_layers(
    std::vector<std::string> layers) {
  const Mutex::Lock lock = co_await removal_mutex.lock();
  co_return std::make_unique<Lease>(shared_from_this(), std::move(layers));
}

BlockingPool& ImageStore::State::layer_threads() {
  if (!layer_pool) layer_pool.emplace(imports.is_inline() ? 0 : options.parallel_layers + 1);
  return *layer_pool;
}

Task<void> ImageStore::State::remove_trees(std::vector<std::string> paths) {
  const auto self = shared_from_this();
  if (!paths.empty())
    co_await layer_threads().run([&paths] {
      for (const auto& path : paths) remove_tree(path);
    });
}

bool ImageStore::State::is_missing(const std::string& id) const {
  return damaged.contains(id) || (!index.layers.contains(id) && !unpacked.contains(id));
}

Task<void> ImageStore::State::verify_layers(std::vector<std::string> diff_ids, LayerCheck check) {
  const auto self = shared_from_this();
  std::set<std::string> ids(diff_ids.begin(), diff_ids.end());
  std::erase_if(ids, [this](const std::string& id) { return is_missing(id); });
  std::set<std::string> found = co_await layer_threads().run([target = disk, ids, check] {
    std::set<std::string> failed = ids;
    std::erase_if(failed, [&](const std::string& id) { return target.is_intact(id, check); });
    return failed;
  });
  damaged.merge(found);
}

void ImageStore::State::record_unpacked(const NewLayer& layer) {
  unpacked[layer.diff_id] = layer.size;
  damaged.erase(layer.diff_id);
  verified[layer.diff_id] = env.clock->now();
  record_replaced(layer.diff_id);
}

Image ImageStore::State::to_image(const ImageRecord& record, bool is_shared) const {
  const ImageDisk owner_disk =
      is_shared ? ImageDisk(local_node.shared_store, true, local_node.cache) : disk;
  const auto& sizes = is_shared ? shared.index.layers : index.layers;
  Image image;
  image.id = record.id;
  image.tags.assign(record.tags.begin(), record.tags.end());
  image.digests.assign(record.digests.begin(), record.digests.end());
  image.config = record.config;
  image.access = record.access;
  image.replaced = record.replaced;
  image.imported = record.imported;
  image.from_engine =
      !record.tags.empty() && std::ranges::all_of(record.origins, [](const auto& tag) {
        return tag.second == TagOrigin::host;
      });
  image.wrong_owners = record.lost_owners && sets_owners && !record.digests.empty();
  for (const auto& id : distinct_layers(record.layers)) {
    image.layers.push_back(owner_disk.layer_path(id));
    const auto it = sizes.find(id);
    if (it != sizes.end()) image.size += it->second;
  }
  return image;
}

Task<Result<void>> ImageStore::State::update_index(Edit edit) {
  const auto self = shared_from_this();
  if (!opened) co_return Error{Code::unavailable, "the image store is not open yet"};
  const Mutex::Lock lock = co_await index_mutex.lock();
  ImageIndex edited = index;
  SKIFF_CO_CHECK(edit(edited));
  auto written = co_await env.blocking->run(
      [target = disk, json = edited.encode()] { return target.write_index(json); });
  if (!written) co_return written.error();
  index = std::move(edited);
  co_return Result<void>{};
}

Task<Result<Image>> ImageStore::State::add_image(PendingImage pending) {
  const auto self = shared_from_this();
  const std::string hex = sha256_hex(pending.config);
  ImageRecord record;
  record.id = "sha256:" + hex;
  record.tags.insert(pending.tags.begin(), pending.tags.end());
  record.digests.insert(pending.digests.begin(), pending.digests.end());
  record.imported_digests = std::move(pending.imported_digests);
  record.access = std::move(pending.access);
  record.config = pending.parsed.config;
  record.pulled_for = std::move(pending.pulled_for);
  record.imported = pending.origin != TagOrigin::pulled;
  if (!pending.manifest.empty()) record.manifest = sha256_hex(pending.manifest);
  const std::vector<std::string> generated = generated_layer_ids(pending.parsed.diff_ids);
  const auto lease = co_await lease_layers(generated);
  auto generate = [target = disk, ids = pending.parsed.diff_ids, &lost = record.lost_owners] {
    lost = std::ranges::any_of(ids, std::bind_front(&ImageDisk::has_lost_owners, &target));
    return target.generate_layers(ids);
  };
  SKIFF_CO_TRY(record.layers, co_await layer_threads().run(std::move(generate)));
  for (const auto& layer : record.layers) {
    if (std::ranges::count(generated, layer) != 0) record_unpacked({layer, 0});
  }
  auto write = [target = disk, config = std::move(pending.config), hex,
                manifest = std::move(pending.manifest)]() -> Result<void> {
    SKIFF_CHECK(target.write_blob(hex, config));
    if (!manifest.empty()) SKIFF_CHECK(target.write_blob(sha256_hex(manifest), manifest));
    // Sync the layers before the index references them, in case of power loss.
    return target.sync();
  };
  SKIFF_CO_CHECK(co_await env.blocking->run(std::move(write)));
  record_replaced(hex);
  const std::string id = record.id;
  Edit edit = [self, record = std::move(record),
               origin = pending.origin](ImageIndex& i) -> Result<void> {
    SKIFF_CHECK(i.check_room(record));
    for (const auto& l : record.layers) {
      if (i.layers.contains(l)) continue;
      const auto it = self->unpacked.find(l);
      if (it == self->unpacked.end()) {
        return Error{Code::internal,
                     fmt::format("layer sha256:{} is missing from the image store", l)};
      }
      i.layers[l] = it->second;
    }
    i.add(record, origin, self->options.default_registry);
    return {};
  };
  SKIFF_CO_CHECK(co_await update_index(std::move(edit)));
  for (const auto& l : index.images.at(id).layers) {
    unpacked.erase(l);
    origins.erase(l);
  }
  co_return to_image(index.images.at(id));
}

Task<void> ImageStore::State::remove_unused_layers() {
  const auto self = shared_from_this();
  Mutex::Lock lock = co_await removal_mutex.lock();
  std::vector<std::string> dropped;
  Edit edit = [this, &dropped](ImageIndex& i) -> Result<void> {
    std::set<std::string> leased;
    for (const auto& [id, count] : leases) leased.insert(id);
    dropped = i.drop_unused_layers(leased);
    return {};
  };
  if (!co_await update_index(std::move(edit))) co_return;
  for (const auto& id : dropped) damaged.erase(id);
  std::erase_if(verified,
                [this](const auto& layer) { return !index.layers.contains(layer.first); });
  std::erase_if(corrupt, [this](const std::string& id) {
    return !index.layers.contains(id) && !index.images.contains("sha256:" + id);
  });
  update_has_damage();
  for (auto it = unpacked.begin(); it != unpacked.end();) {
    const bool kept = leases.contains(it->first);
    // A failed pull may have fetched again a layer that an image has.
    if (!kept && !index.layers.contains(it->first)) dropped.push_back(it->first);
    if (!kept) origins.erase(it->first);
    it = kept ? std::next(it) : unpacked.erase(it);
  }
  if (disk.cache()) co_return;  // other stores may use them
  std::vector<std::string> trash;
  co_await env.blocking->run([target = disk, &dropped, &trash] {
    for (const auto& id : dropped) trash.push_back(target.discard_layer(id));
  });
  lock.reset();
  co_await remove_trees(std::move(trash));
}

const std::string* ImageStore::State::builtin_tag(const std::string& ref) const {
  const auto wanted = ImageReference::parse(ref);
  if (!wanted) {
    for (const auto& [tag, image] : ready_builtins) {
      if (image.id == ref) return &tag;
    }
    return nullptr;
  }
  const auto alias = index.builtin_names.find(wanted->to_string());
  for (const auto& [tag, builtin] : builtins) {
    const auto ready = ready_builtins.find(tag);
    if (alias != index.builtin_names.end() && alias->second == tag) return &tag;
    if (tag == wanted->to_string() || (ready != ready_builtins.end() && ready->second.id == ref)) {
      return &tag;
    }
  }
  return nullptr;
}

Task<Result<Image>> ImageStore::State::builtin_image(std::string tag) {
  const auto self = shared_from_this();
  const Mutex::Lock lock = co_await builtin_mutex.lock();
  if (const auto it = ready_builtins.find(tag); it != ready_builtins.end()) co_return it->second;
  const Builtin builtin = builtins.at(tag);
  struct BuiltLayer {
    std::string hex, directory;
    std::uint64_t size = 0;
    std::vector<std::string> others;
  };
  auto make = [target = disk, builtin, tag]() -> Result<BuiltLayer> {
    struct stat s {};
    if (::stat(builtin.executable.c_str(), &s) != 0) {
      return errno_error(errno, "failed to read " + builtin.executable);
    }
    BuiltLayer created{builtin_id(tag, s), "", static_cast<std::uint64_t>(s.st_size), {}};
    SKIFF_TRY(created.directory, target.make_builtin(created.hex, builtin.executable));
    for (const auto& other : target.builtins()) {
      if (other != created.hex) created.others.push_back(other);
    }
    return created;
  };
  auto created = co_await env.blocking->run(std::move(make));
  if (!created) co_return annotate(created.error(), "the built-in image " + tag);
  Image image;
  image.id = "sha256:" + created->hex;
  image.tags = {tag};
  image.size = created->size;
  image.config = builtin.config;
  image.layers = {created->directory};
  image.pinned = true;
  ready_builtins[tag] = image;
  // Remove earlier versions of the binary that no container uses.
  std::vector<std::string> unused_paths;
  for (const auto& other : created->others) {
    const std::string id = "sha256:" + other;
    const bool ours = std::any_of(ready_builtins.begin(), ready_builtins.end(),
                                  [&](const auto& b) { return b.second.id == id; });
    if (in_use && !ours && builtins.size() == ready_builtins.size() && !in_use(id)) {
      unused_paths.push_back(disk.builtin_path(other));
    }
  }
  co_await remove_trees(std::move(unused_paths));
  co_return image;
}

ImageStore::ImageStore(Env env, ImageOptions options)
    : state_(std::make_shared<State>(env, std::move(options))) {}

ImageStore::~ImageStore() = default;

Task<Result<void>> ImageStore::open() {
  const auto state = state_;
  struct LoadedStore {
    ImageIndex index;
    std::vector<std::string> orphans;
  };
  // Keep partial downloads for a day, so that a retry can resume them.
  const auto day_ago =
      std::chrono::time_point_cast<std::chrono::seconds>(state->env.clock->wall() - 24h);
  SKIFF_CO_TRY(state->local_node, co_await state->env.blocking->run([root = state->options.root] {
    return LocalNodeSettings::read(root);
  }));
  state->disk = ImageDisk(state->options.root, state->options.confine_unpacking,
                          state->local_node.cache, state->local_node.cache_socket);
  SKIFF_CO_TRY(const UniqueFd cache_hold, co_await state->hold_cache());
  auto read = [disk = state->disk, day_ago, limits = state->options.limits,
               report = state->options.report_damage]() -> Result<LoadedStore> {
    LoadedStore found;
    SKIFF_TRY(found.index, disk.open(report, limits));
    std::vector<std::string> layers, blobs;
    for (const auto& [id, size] : found.index.layers) layers.push_back(id);
    for (const auto& [id, record] : found.index.images) {
      blobs.push_back(sha256_digest_hex(id));
      blobs.push_back(record.manifest);
      for (const auto& d : record.digests)
        blobs.push_back(sha256_digest_hex(d.substr(d.find('@') + 1)));
    }
    found.orphans = disk.orphans(layers, blobs, day_ago.time_since_epoch().count());
    for (std::string& path : found.orphans) path = disk.discard(path);
    return found;
  };
  SKIFF_CO_TRY(auto found, co_await state->env.blocking->run(std::move(read)));
  state->sets_owners = can_set_owners();
  for (const auto& [id, image] : found.index.images) {
    if (!image.lost_owners || !state->sets_owners || !image.digests.empty()) continue;
    log::warn("runtime", "the files of an image may have wrong owners; import it again",
              {{"image", image.tags.empty() ? id : *image.tags.begin()}});
  }
  state->index = std::move(found.index);
  state->opened = true;
  if (!found.orphans.empty()) {
    state->group.spawn("image sweep", state->remove_trees(std::move(found.orphans)));
  }
  co_return Result<void>{};
}

Task<void> ImageStore::stop() {
  const auto state = state_;
  co_await state->group.cancel_and_join();
  state->clients.clear();
}

void ImageStore::register_builtin(std::string ref, std::string executable, ImageConfig config) {
  const auto parsed = ImageReference::parse(ref);
  SKIFF_ENSURE(parsed.has_value(), "a built-in image needs a valid name");
  state_->builtins[parsed->to_string()] = {std::move(executable), std::move(config)};
}

Task<Result<Image>> ImageStore::resolve(std::string ref) {
  const auto state = state_;
  if (const auto* builtin = state->builtin_tag(ref); builtin != nullptr) {
    const std::string tag = *builtin;
    co_return co_await state->builtin_image(tag);
  }
  co_await state->refresh_shared();
  // A removal that has found the image unused may still be writing the index.
  const Mutex::Lock lock = co_await state->index_mutex.lock();
  const std::string& registry = state->options.default_registry;
  const auto* shared = state->shared.index.find(ref, registry);
  if (const auto* record = shared != nullptr ? shared : state->index.find(ref, registry)) {
    Image image = state->to_image(*record, shared != nullptr);
    image.origin = record->origin_of(ref, registry);
    co_return image;
  }
  SKIFF_CO_CHECK(ImageReference::parse(ref));
  co_return Error{Code::not_found, fmt::format("image \"{}\" is not present on this node", ref)};
}

Task<Result<std::vector<Image>>> ImageStore::list() {
  const auto state = state_;
  std::vector<Image> images;
  std::vector<std::string> tags;
  for (const auto& [tag, builtin] : state->builtins) tags.push_back(tag);
  for (const auto& tag : tags) {
    SKIFF_CO_TRY(auto image, co_await state->builtin_image(tag));
    for (const auto& [name, target] : state->index.builtin_names) {
      if (target == tag) image.tags.push_back(name);
    }
    images.push_back(std::move(image));
  }
  co_await state->refresh_shared();
  for (const auto& [id, record] : state->index.images) images.push_back(state->to_image(record));
  for (const auto& [id, record] : state->shared.index.images) {
    if (!state->index.images.contains(id)) images.push_back(state->to_image(record, true));
  }
  co_return images;
}

Task<Result<Image>> ImageStore::pull_chosen(std::string ref) {
  const auto state = state_;
  SKIFF_CO_TRY(const Image image, co_await pull(ref, {}, LayerCheck::content));
  SKIFF_CO_TRY(const auto name, ImageReference::parse(ref));
  if (image.pinned || !name.digest.empty()) co_return image;
  const std::string registry = state->options.default_registry;
  State::Edit edit = [id = image.id, tag = normalize_reference(name, registry).to_string(),
                      registry](ImageIndex& i) -> Result<void> {
    if (!i.images.contains(id)) return Error{Code::conflict, "the image was removed meanwhile"};
    i.tag(id, tag, TagOrigin::chosen, registry);
    return {};
  };
  SKIFF_CO_CHECK(co_await state->update_index(std::move(edit)));
  co_return state->to_image(state->index.images.at(image.id));
}

Task<Result<void>> ImageStore::tag(std::string ref, std::string new_name) {
  const auto state = state_;
  SKIFF_CO_TRY(const auto name, ImageReference::parse(new_name));
  if (!name.digest.empty()) {
    co_return Error{Code::invalid, "an image tag cannot contain a digest"};
  }
  const std::string tag = name.to_string(), registry = state->options.default_registry;
  if (const auto* builtin = state->builtin_tag(ref); builtin != nullptr) {
    State::Edit add_name = [tag, registry, target = *builtin](ImageIndex& i) -> Result<void> {
      i.tag("", tag, TagOrigin::loaded, registry);  // remove the tag from its current image
      i.builtin_names[tag] = target;
      return {};
    };
    co_return co_await state->update_index(std::move(add_name));
  }
  State::Edit edit = [ref, tag, registry](ImageIndex& i) -> Result<void> {
    const auto* record = i.find(ref, registry);
    if (record == nullptr) {
      return Error{Code::not_found, fmt::format("image \"{}\" is not present on this node", ref)};
    }
    const std::string id = record->id;
    // An image that was recovered without its index entry waits for an administrator to name it.
    if (record->access.identities().empty()) i.images.at(id).access = ImageAccess();
    i.images.at(id).imported = true;
    i.tag(id, tag, TagOrigin::loaded, registry);
    return {};
  };
  co_return co_await state->update_index(std::move(edit));
}

Task<Result<void>> ImageStore::remove(std::string ref) {
  const auto state = state_;
  if (const auto parsed = ImageReference::parse(ref);
      parsed && state->index.builtin_names.contains(parsed->to_string())) {
    State::Edit forget = [tag = parsed->to_string()](ImageIndex& i) -> Result<void> {
      i.builtin_names.erase(tag);
      return {};
    };
    co_return co_await state->update_index(std::move(forget));
  }
  if (state->builtin_tag(ref) != nullptr) {
    co_return Error{Code::conflict,
                    fmt::format("image \"{}\" is built in and cannot be removed", ref)};
  }
  co_await state->refresh_shared();
  State::Edit edit = [state, ref](ImageIndex& i) -> Result<void> {
    const auto& registry = state->options.default_registry;
    // `skiff image rm` asks the shared store's owner last, which cannot see our containers.
    const auto* shared = state->shared.index.find(ref, registry);
    if (shared != nullptr && (shared->tags.size() <= 1 || shared->tag_for(ref, registry).empty()) &&
        state->in_use && state->in_use(shared->id)) {
      return in_use_error(ref);
    }
    const auto* found = i.find(ref, registry);
    if (found == nullptr) {
      return Error{Code::not_found, fmt::format("image \"{}\" is not present on this node", ref)};
    }
    const std::string id = found->id;
    if (const std::string tag = found->tag_for(ref, registry);
        !tag.empty() && found->tags.size() > 1) {
      i.images.at(id).remove_tag(tag);
      return {};
    }
    if (state->in_use && state->in_use(id)) return in_use_error(ref);
    i.images.erase(id);
    return {};
  };
  SKIFF_CO_CHECK(co_await state->update_index(std::move(edit)));
  co_await state->remove_unused_layers();
  co_return Result<void>{};
}

CompressedLayerRetention ImageStore::State::compressed_layer_retention() const {
  constexpr auto kRetention = 7 * 24h;
  const auto oldest = std::chrono::floor<std::chrono::seconds>(env.clock->wall() - kRetention);
  return {oldest.time_since_epoch().count(), options.compressed_min_free_percent};
}

void ImageStore::set_peers(PeerLayerFetcher peers) { state_->peers = std::move(peers); }

Task<Result<int>> ImageStore::open_compressed(LayerDigests layer, std::string image) {
  const auto state = state_;
  const LayerOrigin reader{std::move(image), ImageAccess()};
  if (!state->may_read_layer(layer.diff_id, reader)) {
    co_return Error{Code::not_found, "this node does not have the layer of that image"};
  }
  auto opened = co_await state->env.blocking->run(
      [target = state->disk, layer = std::move(layer)] { return target.open_compressed(layer); });
  co_return opened;
}

Task<void> ImageStore::remove_compressed() {
  const auto state = state_;
  co_await state->env.blocking->run([target = state->disk] { target.remove_compressed(); });
}

void ImageStore::set_in_use(std::function<bool(const std::string& image_id)> in_use) {
  state_->in_use = std::move(in_use);
}

std::uint64_t ImageStore::used_bytes() const noexcept {
  std::uint64_t total = 0;
  for (const auto& [id, size] : state_->index.layers) total += size;
  return total;
}

}  // namespace skiff::runtime
