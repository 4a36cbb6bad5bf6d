// Finds damaged files of the image store, and replaces them.
#include <fmt/format.h>

#include "image/digest.hpp"
#include "image/state.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t kScrubBytesPerSecond = 8U << 20U;
// What a container's start may wait for. Larger layers are left to check_files().
constexpr std::uint64_t kMaxBytesBeforeUse = 32U << 20U;
constexpr Duration kVerificationLifetime = 10min;

std::string display_name(const ImageRecord& image) {
  if (!image.tags.empty()) return *image.tags.begin();
  return image.digests.empty() ? image.id : *image.digests.begin();
}

}  // namespace

std::vector<std::string> diff_ids_of(const ImageRecord& image) {
  std::vector<std::string> out;
  for (const std::string& id : image.layers) {
    if (std::ranges::count(generated_layer_ids(out), id) == 0) out.push_back(id);
  }
  return out;
}

bool ImageStore::State::is_scrubbed() const {
  return opened && options.report_damage && !disk.cache();
}

bool ImageStore::State::has_corrupt_layer(const ImageRecord& image) const {
  return std::ranges::any_of(image.layers, [&](const auto& id) { return corrupt.contains(id); });
}

bool ImageStore::State::needs_repair(const ImageRecord& image) const {
  return has_corrupt_layer(image) || corrupt.contains(sha256_digest_hex(image.id));
}

void ImageStore::State::update_has_damage() {
  has_damage = !corrupt.empty() && std::ranges::any_of(index.images, [this](const auto& image) {
    return needs_repair(image.second);
  });
}

void ImageStore::State::record_health(const std::string& id, bool intact) {
  if (!index.layers.contains(id)) return;  // removed meanwhile
  if (intact) {
    verified[id] = env.clock->now();
    if (corrupt.erase(id) != 0) damaged.erase(id);
  } else {
    if (corrupt.insert(id).second) log::error("runtime", "a layer is damaged", {{"layer", id}});
    damaged.insert(id);
  }
  update_has_damage();
}

void ImageStore::State::record_replaced(const std::string& id) {
  if (corrupt.erase(id) == 0) return;
  update_has_damage();
  const auto user = std::ranges::find_if(index.images, [&](const auto& image) {
    return std::ranges::count(image.second.layers, id) != 0 || image.first == "sha256:" + id;
  });
  if (user == index.images.end()) return;
  env.blocking->post([report = options.report_damage,
                      what = fmt::format("the {} sha256:{:.12} of the image {} was damaged; skiff "
                                         "replaced it from the image's archive or registry",
                                         index.layers.contains(id) ? "layer" : "configuration", id,
                                         display_name(user->second))] { report("", what); });
}

Task<void> ImageStore::State::check_documents() {
  const auto self = shared_from_this();
  const Mutex::Lock lock = co_await index_mutex.lock();
  const std::vector<std::string> lost = co_await layer_threads().run([this] {
    disk.scrub_index(index, options.report_damage);
    return disk.scrub_blobs(index, options.report_damage);
  });
  corrupt.insert(lost.begin(), lost.end());
  update_has_damage();
}

Task<void> ImageStore::State::check_builtins() {
  const auto self = shared_from_this();
  for (const auto& [tag, image] : std::map(ready_builtins)) {
    const std::string executable = builtins.at(tag).executable;
    co_await run_paced(env.executor, kScrubBytesPerSecond, [&](Pace& pace) {
      disk.scrub_builtin(sha256_digest_hex(image.id), tag, executable, pace, options.report_damage);
    });
  }
}

Task<void> ImageStore::check_files() {
  const auto state = state_;
  if (!state->is_scrubbed()) co_return;
  co_await state->check_documents();
  std::vector<std::string> layers, unused;
  for (const auto& [id, image] : state->index.images) {
    auto& list = state->in_use && state->in_use(id) ? layers : unused;
    list.insert(list.end(), image.layers.begin(), image.layers.end());
  }
  layers.insert(layers.end(), unused.begin(), unused.end());
  std::set<std::string> seen;
  for (const std::string& id : layers) {
    if (!seen.insert(id).second || !state->index.layers.contains(id)) continue;
    std::optional<bool> intact;
    co_await run_paced(state->env.executor, kScrubBytesPerSecond, [&](Pace& pace) {
      intact = state->disk.scrub_layer(id, &pace, state->options.report_damage);
    });
    if (intact) state->record_health(id, *intact);
    // The repair must not wait for all other layers, nor they for it.
    if (intact == false) (void)co_await repair_files();
  }
  co_await state->check_builtins();
}

Task<bool> ImageStore::is_intact(std::string ref) {
  const auto state = state_;
  const auto find = [&] { return state->index.find(ref, state->options.default_registry); };
  if (!state->is_scrubbed() || find() == nullptr) co_return true;
  std::uint64_t budget = kMaxBytesBeforeUse;
  const std::vector<std::string> top_first(find()->layers.rbegin(), find()->layers.rend());
  for (const std::string& id : top_first) {
    const KeyedMutex::Lock lock = co_await state->verifications.lock(id);
    const auto size = state->index.layers.find(id);
    if (size == state->index.layers.end() || size->second > budget) continue;
    budget -= size->second;
    const auto last = state->verified.find(id);
    const bool is_recent = last != state->verified.end() &&
                           state->env.clock->now() < last->second + kVerificationLifetime;
    if (is_recent || state->corrupt.contains(id)) continue;
    const std::optional<bool> intact = co_await state->layer_threads().run(
        [&] { return state->disk.scrub_layer(id, nullptr, state->options.report_damage); });
    // The page cache may hide what check_files() has found meanwhile.
    if (intact && !state->corrupt.contains(id)) state->record_health(id, *intact);
  }
  co_return find() == nullptr || !state->has_corrupt_layer(*find());
}

bool ImageStore::is_damaged() const noexcept { return state_->has_damage; }

// From what pulls and imports have kept, and from the archives.
Task<void> ImageStore::State::restore_locally(ImageRecord image) {
  const auto self = shared_from_this();
  const std::vector<std::string> diff_ids = diff_ids_of(image);
  std::set<std::string> wanted;
  for (const std::string& id : diff_ids) {
    if (corrupt.contains(id)) wanted.insert(id);
  }
  if (corrupt.contains(sha256_digest_hex(image.id))) wanted.insert(sha256_digest_hex(image.id));
  std::set<std::string> missing = wanted;
  const Result<void> done = co_await layer_threads().run([&]() -> Result<void> {
    std::erase_if(missing, [&](const auto& id) { return disk.restore_kept(id, options.limits); });
    for (const std::string& name : files::list_or_empty(options.archives)) {
      if (missing.empty() || name.starts_with('.') || name.ends_with(".txt")) continue;
      restore_from_archive(options.archives + "/" + name, disk, options, missing);
    }
    if (missing.empty()) SKIFF_CHECK(disk.generate_layers(diff_ids));
    return disk.sync();
  });
  if (!done) {
    log::warn("runtime", "failed to repair an image", {{"error", done.error()}});
    co_return;
  }
  if (missing.empty()) wanted.insert(image.layers.begin(), image.layers.end());
  for (const std::string& id : wanted) {
    if (missing.contains(id) || !corrupt.contains(id)) continue;
    damaged.erase(id);
    record_replaced(id);
  }
}

Task<Result<void>> ImageStore::repair(std::string ref, Keyring keyring) {
  const auto state = state_;
  const ImageRecord* found = state->index.find(ref, state->options.default_registry);
  if (found == nullptr) co_return Result<void>();
  const ImageRecord image = *found;
  const KeyedMutex::Lock lock = co_await state->verifications.lock(image.id);
  const auto lease = co_await state->lease_layers(image.layers);
  if (!state->index.images.contains(image.id) || !state->needs_repair(image))
    co_return Result<void>();
  co_await state->restore_locally(image);
  std::string cause =
      "no intact copy is kept, and no archive in " + state->options.archives + " has one";
  for (const std::string& name : image.digests) {
    if (!state->needs_repair(image)) break;
    if (const auto pulled = co_await pull(name, keyring); !pulled) cause = pulled.error().message;
  }
  if (!state->needs_repair(image)) co_return Result<void>();
  co_return unavailable(fmt::format("the image {} is damaged: {}", display_name(image), cause));
}

Task<Result<void>> ImageStore::repair_files() {
  const auto state = state_;
  std::vector<std::string> ids;
  for (const auto& [id, image] : state->index.images) {
    if (state->needs_repair(image)) ids.push_back(id);
  }
  Result<void> outcome;
  for (const std::string& id : ids) {
    if (Result<void> done = co_await repair(id, {}); !done) outcome = std::move(done);
  }
  state->update_has_damage();
  co_return outcome;
}

}  // namespace skiff::runtime
