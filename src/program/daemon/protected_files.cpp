#include "skiff/program/daemon/protected_files.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "file_evidence.hpp"
#include "node_kubeconfig.hpp"
#include "proved_version.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::daemon {
namespace {

using enum ProtectedFile::Format;
using enum ProtectedFile::IfMissing;

constexpr Duration kFullCheckInterval = 1h;
// Somebody who is replacing a file may have truncated or removed it a moment ago.
constexpr Duration kTimeForWriters = 3s;

// Nothing is lost with such a file, because skiff makes it again.
bool is_derived(const ProtectedFile& file) {
  return file.if_missing == renew || file.format == pod_range || file.format == lines;
}

// For a change that does not touch what the file is for.
bool works_as_before(const ProtectedFile& file, std::string_view text, std::string_view good) {
  if (file.format == kubeconfig)
    return has_same_own_entries(parse_node_kubeconfig(text), parse_node_kubeconfig(good));
  if (file.format == root_keys) return !missing_root_key(text, root_key_ids(good));
  return file.format == json;
}

Result<void> discard_damaged_copy(const std::string& data_dir, const ProtectedFile& file) {
  const std::string name(file.name), copy = file.copy_in(data_dir);
  const std::string kept = keep_damaged_file(data_dir, copy, name + "-copy");
  if (::unlink(copy.c_str()) != 0) return errno_error(errno, "failed to remove " + copy);
  report_repair(data_dir, name, "the copy of " + name + " was damaged; skiff replaces it" + kept);
  return {};
}

// Once the user supplies the root keys, none of those may stay on the disk. Older snapshots may
// need the other generated ones.
Result<void> keep_unsupplied_root_keys(const std::string& data_dir, const ProtectedFile& file,
                                       const std::optional<std::string>& good,
                                       const RootKeysInUse& in_use) {
  const std::string path = file.path_in(data_dir);
  std::error_code ec;
  std::vector<std::string> known =
      root_key_ids(std::filesystem::is_regular_file(path, ec) ? files::read_or_empty(path) : "");
  for (std::string& id : in_use.in_memory.ids()) known.push_back(std::move(id));
  std::vector<std::string> versions = read_kept_files(data_dir, file.name, Kept::replaced);
  if (good) versions.push_back(*good);
  pki::EncryptionKeys others;
  for (const std::string& text : versions) {
    const Result<pki::EncryptionKeys> keys = pki::EncryptionKeys::parse(text);
    for (const std::string& id : root_key_ids(text)) {
      if (std::ranges::count(known, id) == 0) others = others.with(keys.value().select(id).value());
    }
  }
  if (others.size() == 0) return {};
  SKIFF_TRY(const std::string kept,
            keep_text(data_dir, "pki/former-root-keys", others.to_text(), Kept::replaced));
  report_change(data_dir, std::string(file.name),
                "your root keys lack a generated one, which older snapshots may need", kept);
  return {};
}

// Earlier releases wrote records without a checksum or a version.
Result<void> add_missing_checksum(const std::string& data_dir, const ProtectedFile& file) {
  const Result<std::string> text = files::read(file.path_in(data_dir));
  if (!text || with_record_checksum(file, *text) == *text) return {};
  return write_protected(file.path_in(data_dir), *text);
}

}  // namespace

ProtectedFiles::ProtectedFiles(Env env, std::string data_dir, bool own_root_keys)
    : env_(env), data_dir_(std::move(data_dir)), own_root_keys_(own_root_keys) {}

void ProtectedFiles::follow_root_keys(std::function<RootKeysInUse()> in_use) {
  root_keys_in_use_ = std::move(in_use);
}

bool ProtectedFiles::is_in_use(const ProtectedFile& file) const {
  if (own_root_keys_ && file.format == root_keys) return false;
  // A copy would create `pki` again, and an agent would then restore the identity that was reset.
  if (file.format == kubeconfig && !cmdutil::path_exists(data_dir_ + "/pki")) return false;
  // A pipe or a link is the user's own arrangement, whose content must not be copied to this disk.
  struct stat status {};
  return ::lstat(file.path_in(data_dir_).c_str(), &status) != 0 || S_ISREG(status.st_mode);
}

std::string ProtectedFiles::stamp_of(const ProtectedFile& file) const {
  std::string out;
  for (const auto& path : {file.path_in(data_dir_), file.copy_in(data_dir_)}) {
    struct stat status {};
    out += ::lstat(path.c_str(), &status) != 0
               ? "-"
               : fmt::format("{:x}.{:x}.{:x}.{:x} ", status.st_ino, status.st_size,
                             status.st_ctim.tv_sec, status.st_ctim.tv_nsec);
  }
  return out;
}

// The user has moved the file's content off this disk. Its copy goes once the new source has the
// same content, or has proved usable.
void ProtectedFiles::release(const ProtectedFile& file) {
  if (moment_ == Moment::start) return;
  const ProvedVersion proved(data_dir_, file);
  const std::string path = file.path_in(data_dir_);
  const std::optional<std::string> good = proved.read();
  std::error_code ec;
  const bool is_moved =
      good && std::filesystem::is_regular_file(path, ec) && files::read_or_empty(path) == *good;
  const bool has_root_keys = file.format == root_keys && moment_ == Moment::started &&
                             (own_root_keys_ || has_needed_root_keys(path));
  if (has_root_keys) {
    // An agent's keys protect only a cache.
    if (root_keys_in_use_ && !keep_unsupplied_root_keys(data_dir_, file, good, root_keys_)) return;
    proved.erase();
    discard_kept_files(data_dir_, file.name);
  } else if (is_moved) {
    proved.erase();
  } else if (moment_ == Moment::started && file.format != root_keys) {
    (void)proved.retire();  // otherwise, the copy stays
  }
}

bool ProtectedFiles::has_needed_root_keys(const std::string& path) const {
  std::error_code ec;
  return root_keys_in_use_ && std::filesystem::is_regular_file(path, ec) &&
         !missing_root_key(files::read_or_empty(path), root_keys_.needed);
}

// Adds to `good` the root keys in use that it lacks.
std::optional<std::string> ProtectedFiles::damage_of(const ProtectedFile& file,
                                                     const Result<std::string>& found,
                                                     std::string& good) const {
  std::optional<std::string> damage = find_loss_or_damage(data_dir_, file, found, good);
  if (file.format != root_keys) return damage;
  std::vector<std::string> needed = root_keys_in_use_ ? root_keys_.needed : root_key_ids(good);
  for (const std::string& id : needed) {
    const auto key = root_keys_.in_memory.select(id);
    if (key && missing_root_key(good, {id})) good = key->to_text() + good;
  }
  // A server may have yet to fetch the next root key.
  std::erase_if(needed,
                [&](const std::string& id) { return missing_root_key(good, {id}).has_value(); });
  if (damage || !found) return damage;
  const std::optional<std::string> missing = missing_root_key(*found, needed);
  if (!missing) return std::nullopt;
  return fmt::format("had lost the root key {}, which is in use", *missing);
}

Result<void> ProtectedFiles::restore(const ProtectedFile& file, std::string_view damage,
                                     const std::string& text, std::string_view source) {
  const std::string name(file.name), path = file.path_in(data_dir_);
  // Its owner may have written it since it was read.
  if (stamp_of(file) != known_[file.name].stamp) return {};
  const Result<std::string> before = files::read(path);
  const std::string kept = keep_damaged_file(data_dir_, path, name);
  // Root keys that are not in use here may be the only ones of another database or snapshot.
  if (kept.empty() && file.format == root_keys && before && !root_key_ids(*before).empty())
    return unavailable("failed to keep " + path + " before restoring it");
  if (before && *before != files::read_or_empty(path)) return {};  // or while it was kept
  SKIFF_CHECK(write_listed_file(data_dir_, file, text));
  report_repair(data_dir_, name,
                fmt::format("{} {}; skiff restored it from {}{}", name, damage, source, kept));
  return {};
}

Result<bool> ProtectedFiles::follow_change(const ProtectedFile& file, const std::string& text,
                                           const std::string& good) {
  if (works_as_before(file, text, good)) return true;
  // Only the store can tell whether a root key is in use.
  if (file.format == root_keys && moment_ == Moment::start) return false;
  std::optional<Change>& change = known_[file.name].change;
  const bool is_new = !change || change->text != text;
  if (is_new) {
    const std::string name(file.name);
    SKIFF_TRY(const std::string kept, keep_text(data_dir_, name, good, Kept::replaced));
    change = {text, kept};
    if (!is_derived(file)) report_change(data_dir_, name, name + " was edited or replaced", kept);
  }
  if (file.format == root_keys) return true;  // it has those in use
  // A start has tried only what was there when it began, and uses no kubeconfig.
  return moment_ == Moment::started && !is_new && file.format != kubeconfig &&
         is_proved_by_start(data_dir_, file);
}

Result<bool> ProtectedFiles::examine(const ProtectedFile& file, bool repair) {
  if (!is_in_use(file)) {
    known_[file.name].stamp = stamp_of(file);
    release(file);
    return false;
  }
  const ProvedVersion proved(data_dir_, file);
  Known& known = known_[file.name];
  known.stamp = stamp_of(file);
  const std::string name(file.name);
  const Result<std::string> found = files::read_uncached(file.path_in(data_dir_));
  const Result<std::string> copy = read_copy(file.copy_in(data_dir_));
  if (!found && !files::is_lost(found.error())) return found.error();
  if (!copy && copy.error().code != Code::invalid && !files::is_lost(copy.error()))
    return copy.error();
  std::optional<std::string>& good = proved.in_memory();
  if (moment_ == Moment::start) good.reset();
  if (!good && copy) good = *copy;
  const std::optional<std::string> damage = good ? damage_of(file, found, *good) : std::nullopt;
  const bool is_renewed = !found && found.error().code == Code::not_found &&
                          file.if_missing == renew && moment_ != Moment::running;
  if (damage && !is_renewed) {
    const char* source = copy && *copy == *good ? "its copy" : "memory";
    if (repair) SKIFF_CHECK(restore(file, *damage, *good, source));
    return !repair;
  }
  if (!found) {
    if (damage && moment_ == Moment::stop) return false;  // the start reports it
    if (damage) report_repair(data_dir_, name, name + " was missing; skiff renews it");
    SKIFF_CHECK(proved.retire());
    return false;
  }
  if (!copy && copy.error().code != Code::not_found) {
    if (!repair) return true;
    SKIFF_CHECK(discard_damaged_copy(data_dir_, file));
  }
  const bool was_copy = good && copy && *copy == *good;
  if (good && *found != *good) {
    SKIFF_TRY(const bool works, follow_change(file, *found, *good));
    if (works) good = *found;
  }
  if (good == *found) known.change.reset();
  if (moment_ == Moment::start) return false;
  if (!good && !find_damage(data_dir_, file, *found, "")) good = *found;
  if (!good || (copy && *copy == *good)) return false;
  // Somebody has put another copy there, as with a backup of the whole directory.
  if (copy && !was_copy && !works_as_before(file, *good, *copy))
    SKIFF_CHECK(keep_text(data_dir_, name, *copy, Kept::replaced));
  SKIFF_CHECK(write_copy(file.copy_in(data_dir_), *good));
  return false;
}

void ProtectedFiles::repair_at_start() {
  for (const ProtectedFile& file : protected_table()) {
    if (const Result<bool> done = examine(file, true); !done)
      log::error("scrubber", "failed to check or repair a file", {{"error", done.error()}});
  }
}

Result<void> ProtectedFiles::explain(Result<void> started) const {
  if (started || moment_ != Moment::start) return started;
  Error error = started.error();
  for (const ProtectedFile& file : protected_table()) {
    const auto known = known_.find(file.name);
    if (known == known_.end() || !known->second.change) continue;
    if (is_derived(file) && file.format != kubeconfig) continue;
    error.message += fmt::format("; the last {} that worked is kept as {}", file.name,
                                 known->second.change->kept);
  }
  return error;
}

void ProtectedFiles::adopt_after_start() {
  moment_ = Moment::started;
  if (root_keys_in_use_) root_keys_ = root_keys_in_use_();
  for (const ProtectedFile& file : protected_table()) {
    if (file.if_missing == renew && !cmdutil::path_exists(file.copy_in(data_dir_))) {
      const ProvedVersion proved(data_dir_, file);
      const auto text = is_in_use(file) ? files::read(file.path_in(data_dir_))
                                        : Error{Code::not_found, "not in use"};
      if (text && !proved.in_memory()) proved.in_memory() = *text;
      continue;
    }
    const Result<bool> damaged = examine(file, file.format == root_keys);
    Result<void> done = damaged ? Result<void>() : damaged.error();
    if (damaged && !*damaged && file.format == record && !known_[file.name].change &&
        is_in_use(file))
      done = add_missing_checksum(data_dir_, file);
    if (!done) log::warn("scrubber", "failed to copy a file", {{"error", done.error()}});
  }
  moment_ = Moment::running;
}

Result<void> ProtectedFiles::check_all(bool changed_only) {
  Result<void> outcome;
  for (const ProtectedFile& file : protected_table()) {
    Known& known = known_[file.name];
    if (changed_only && known.stamp == stamp_of(file)) continue;
    const Result<bool> damaged = examine(file, false);
    known.damaged = damaged && *damaged;
    if (damaged) continue;
    known.stamp.clear();
    if (outcome) outcome = damaged.error();
  }
  return outcome;
}

Result<void> ProtectedFiles::repair_all() {
  Result<void> outcome;
  for (const ProtectedFile& file : protected_table()) {
    Known& known = known_[file.name];
    if (!known.damaged) continue;
    // A file that is still changing is left to the next check.
    const Result<bool> done = known.stamp == stamp_of(file) ? examine(file, true) : false;
    known.damaged = !done;
    if (!done && outcome) outcome = done.error();
  }
  return outcome;
}

Task<Result<void>> ProtectedFiles::check(Moment moment) {
  moment_ = moment;
  if (root_keys_in_use_) root_keys_ = root_keys_in_use_();
  const bool is_full = moment == Moment::stop || env_.clock->now() >= next_full_check_;
  if (is_full) next_full_check_ = env_.clock->now() + kFullCheckInterval;
  const Result<void> checked = co_await env_.blocking->run([&] { return check_all(!is_full); });
  damaged_ = std::ranges::any_of(known_, [](const auto& entry) { return entry.second.damaged; });
  co_return checked;
}

Task<Result<std::string>> ProtectedFiles::repair() {
  if (moment_ == Moment::running) co_await env_.clock->sleep_for(kTimeForWriters);
  const Result<void> repaired = co_await env_.blocking->run([this] { return repair_all(); });
  damaged_ = !repaired;
  if (!repaired) co_return repaired.error();
  co_return std::string();
}

ScrubbedFile ProtectedFiles::row() {
  return {.name = "identity",
          .check =
              [this](CheckScope scope) {
                return check(scope == CheckScope::all ? Moment::running : Moment::stop);
              },
          .is_damaged = [this] { return damaged_; },
          .repair = [this] { return repair(); },
          .checked_at_stop = true,
          .interval = Duration::zero()};
}

}  // namespace skiff::daemon
