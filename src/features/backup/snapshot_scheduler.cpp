// Takes scheduled and on-demand snapshots.
#include <algorithm>
#include <filesystem>
#include <set>

#include "encrypted_snapshot.hpp"
#include "skiff/lib/base/created_files.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "snapshot.hpp"
#include "snapshot_checks.hpp"
#include "volume_retention.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using store::SnapshotInfo;

constexpr std::string_view kTemporaryPrefix = ".aside-";
constexpr std::string_view kDamagedSuffix = ".damaged";
constexpr Duration kRetryDelay = 10min;  // also while a snapshot is due, but nothing has changed
// Not zero, or a few quick restarts would displace all older snapshots.
constexpr Duration kDelayIfAgeUnknown = 5min;
constexpr int kBarrierRetries = 30;
constexpr Duration kListingTimeout = 1min;
constexpr Duration kCheckTimeout = 10min;

// Creates the directory, and records `names` in `options.created` before the files exist. With
// `first`, also removes the temporary files that a killed process left.
Result<void> prepare_directory(const SnapshotSchedulerOptions& options,
                               const std::vector<std::string>& names, bool first) {
  const fs::path directory = options.directory;
  std::error_code ec;
  const bool is_new = fs::create_directories(directory, ec);
  if (ec) {
    return errno_error(ec.value(), "failed to create the snapshot directory " + options.directory);
  }
  if (is_new) fs::permissions(directory, fs::perms::owner_all, ec);
  SKIFF_TRY(std::vector<std::string> created, files::read_created(options.created));
  std::set<std::string> present;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    for (const std::string& own : created) {
      // A temporary name is random, and a file that is being written has a suffix after it.
      const bool temporary = own.starts_with(kTemporaryPrefix) && name.starts_with(own);
      if (first && (temporary || name == own + ".part")) fs::remove(entry.path(), ec);
      if (temporary || name == own) present.insert(own);
    }
  }
  present.insert(names.begin(), names.end());
  std::vector<std::string> list(present.begin(), present.end());
  keep_volume_marks(created, list);
  return files::write_created(options.created, list);
}

std::uint64_t size_or_zero(const std::string& path) {
  std::error_code ec;
  const std::uint64_t size = fs::file_size(path, ec);
  return ec ? 0 : size;
}

std::uint64_t max_retained_bytes(const SnapshotSchedulerOptions& options) {
  std::error_code ec;
  const std::uint64_t capacity = fs::space(options.directory, ec).capacity;
  if (ec || capacity == 0) return options.max_bytes;  // some file systems report no totals
  return std::min(options.max_bytes, capacity / 100 * options.max_disk_percent);
}

// Renames them, so that nothing takes them for snapshots. Those of the last repair are deleted.
Result<void> set_aside(const SnapshotSchedulerOptions& options,
                       const std::map<std::string, std::string>& damaged) {
  const fs::path directory = options.directory;
  SKIFF_TRY(std::vector<std::string> created, files::read_created(options.created));
  std::error_code ec;
  std::erase_if(created, [&](const std::string& name) {
    return name.ends_with(kDamagedSuffix) && fs::remove(directory / name, ec);
  });
  for (const auto& [name, error] : damaged) created.push_back(name + std::string(kDamagedSuffix));
  SKIFF_CHECK(files::write_created(options.created, created));
  for (const auto& [name, error] : damaged) {
    const std::string path = directory / name;
    fs::rename(path, path + std::string(kDamagedSuffix), ec);
    if (ec && ec.value() != ENOENT) return errno_error(ec.value(), "failed to rename " + path);
  }
  return {};
}

Result<void> record_volumes(const SnapshotSchedulerOptions& options, const std::string& name,
                            const SnapshotContents& contents) {
  SKIFF_TRY(std::vector<std::string> created, files::read_created(options.created));
  std::ranges::move(volume_marks(name, contents), std::back_inserter(created));
  return files::write_created(options.created, created);
}

// Deletes this server's snapshots that are older than `keep` verified ones, of which `newest` is
// one, or beyond the limits. Up to `keep` that fail stay too, because they may only need an
// earlier passphrase or key; and so do the last `keep` with each volume.
Result<void> prune_snapshots(const SnapshotSchedulerOptions& options, const std::string& newest) {
  SKIFF_TRY(const std::vector<std::string> created, files::read_created(options.created));
  std::vector<std::string> own;
  std::vector<std::string> kept;
  for (const std::string& name : created) {
    (SnapshotName::parse(name) && name != newest ? own : kept).push_back(name);
  }
  const bool limited = options.max_bytes != UINT64_MAX || options.max_disk_percent < 100;
  if (own.size() < options.keep && !limited) return {};
  std::ranges::sort(own, std::greater());
  const std::uint64_t max_bytes = max_retained_bytes(options);
  std::size_t verified = 1, failed = 0;
  std::uint64_t bytes = size_or_zero(options.directory + "/" + newest);
  std::map<std::string, Result<void>> checked{{options.directory + "/" + newest, Result<void>()}};
  const auto recheck = [&](const std::string& path) {
    if (!checked.contains(path)) checked.emplace(path, options.recheck(path));
    return checked.at(path);
  };
  const auto is_intact = [&](const std::string& name) {
    return recheck(options.directory + "/" + name).has_value();
  };
  const auto is_retained = [&](const std::string& path) {
    const std::uint64_t size = size_or_zero(path);
    if (verified == options.keep || bytes + size > max_bytes) return false;
    const Result<void> usable = recheck(path);
    if (usable) {
      ++verified;
      bytes += size;
      return true;
    }
    if (usable.error().code == Code::canceled) return true;
    log::warn("backup", "a retained snapshot failed verification", {{"error", usable.error()}});
    return ++failed <= options.keep;
  };
  const std::set<std::string> last_copies =
      last_volume_copies(created, newest, options.keep, is_intact);
  for (const std::string& name : own) {
    const std::string path = options.directory + "/" + name;
    std::error_code ec;
    if (is_retained(path) || last_copies.contains(name) || !fs::remove(path, ec))
      kept.push_back(name);
  }
  return files::write_created(options.created, kept);
}

SnapshotEntry describe_file(const fs::path& path, const Passphrase& passphrase,
                            const LocalKeys& keys) {
  const std::string name = path.filename();
  const bool encrypted = name.ends_with(kEncryptedSuffix);
  SnapshotEntry row{.file = name, .encrypted = encrypted};
  if (encrypted && passphrase.text.empty()) {
    std::error_code ec;
    const auto parsed = SnapshotName::parse(name);
    if (const auto bytes = fs::file_size(path, ec); !ec) row.bytes = bytes;
    if (parsed) row.revision = parsed->revision;
    if (parsed) row.time = format_time(parsed->time);
    return row;
  }
  const auto verify = [&]() -> Result<SnapshotInfo> {
    if (!encrypted) return verify_snapshot(path, keys.encryptor);
    SKIFF_TRY(EncryptedSnapshot opened,
              verify_encrypted(path, passphrase, keys.user_supplied ? keys.encryptor : nullptr));
    row.contents = std::move(opened.contents);
    return opened.info;
  };
  Result<SnapshotInfo> info = verify();
  if (info && !encrypted && !keys.usable) info = keys.usable.error();
  if (!info)
    return {.file = name, .encrypted = encrypted, .whole = false, .problem = info.error().message};
  return {name,
          info->revision,
          format_time(info->time),
          info->keys,
          info->bytes,
          info->cluster,
          encrypted,
          true,
          "",
          std::move(row.contents)};
}

}  // namespace

std::vector<std::string> list_snapshots(const std::string& directory) {
  std::vector<std::string> names = files::list_or_empty(directory);
  std::erase_if(names, [](const std::string& name) { return !SnapshotName::parse(name); });
  return names;
}

Result<std::vector<SnapshotEntry>> describe_snapshots(const std::string& directory,
                                                      const Passphrase& passphrase,
                                                      const LocalKeys& keys) {
  std::error_code ec;
  std::vector<std::string> names;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    const bool is_snapshot = name.ends_with(kSnapshotSuffix) || name.ends_with(kEncryptedSuffix);
    if (is_snapshot && !name.starts_with('.')) names.push_back(name);
  }
  if (ec) return errno_error(ec.value(), directory);
  std::sort(names.begin(), names.end());
  std::vector<SnapshotEntry> list;
  for (const std::string& name : names) {
    list.push_back(describe_file(fs::path(directory) / name, passphrase, keys));
  }
  return list;
}

SnapshotScheduler::SnapshotScheduler(Env env, SnapshotSchedulerOptions options, Save save,
                                     CurrentRevision current_revision)
    : env_(env),
      options_(std::move(options)),
      save_(std::move(save)),
      current_revision_(std::move(current_revision)) {
  options_.keep = std::max<std::size_t>(options_.keep, 1);
}

std::string SnapshotScheduler::path_of(const SnapshotName& name) const {
  return options_.directory + "/" + name.to_string();
}

Task<Result<SnapshotInfo>> SnapshotScheduler::take_snapshot(std::string path, bool kept) {
  const bool first = std::exchange(first_, false);
  const bool encrypted = kept && options_.encrypt;
  std::string plain = path;
  if (encrypted) {
    plain = options_.directory + "/" + std::string(kTemporaryPrefix) + env_.random->uuid();
  }
  const Result<void> prepared = co_await env_.blocking->run([&] {
    return prepare_directory(options_, {fs::path(plain).filename(), fs::path(path).filename()},
                             first);
  });
  // A download must be possible while the data directory, which holds the list, is full.
  if (!prepared && kept) co_return prepared.error();
  SKIFF_CO_TRY(SnapshotInfo info, co_await save_(plain, kept ? options_.min_free_percent : 0));
  std::optional<SnapshotContents> contents;
  const auto encrypt = [&]() -> Result<void> {
    SKIFF_TRY(contents, options_.encrypt(plain, path));
    return {};
  };
  const auto finish = [&, &options = options_]() -> Result<void> {
    const Result<SnapshotInfo> verified = verify_snapshot(plain, options.encryptor);
    Result<void> done;
    if (!verified) done = verified.error();
    if (done && encrypted) done = encrypt();
    std::error_code ec;
    if (!done || encrypted) fs::remove(plain, ec);
    if (!done || !kept) return done;
    if (encrypted && !options.has_volumes) record_checksum(path, options.created);
    const std::string name = fs::path(path).filename();
    if (contents) SKIFF_CHECK(record_volumes(options, name, *contents));
    return prune_snapshots(options, name);
  };
  SKIFF_CO_CHECK(co_await env_.blocking->run(finish));
  if (!kept) co_return info;
  info.path = path;
  lacking_ = contents ? join(contents->failures(), "; ") : "";
  last_revision_ = info.revision;
  last_time_ = info.time;
  ++taken_;
  co_return info;
}

Task<Result<std::vector<std::string>>> SnapshotScheduler::list_directory() {
  auto list = [directory = options_.directory]() -> Result<std::vector<std::string>> {
    return list_snapshots(directory);
  };
  return listings_.run("list " + options_.directory, kListingTimeout, std::move(list));
}

Task<Result<void>> SnapshotScheduler::catch_up() {
  if (!options_.barrier) co_return Result<void>();
  SKIFF_CO_CHECK(annotate(co_await options_.barrier(), "this server's copy may be out of date"));
  co_return Result<void>();
}

Task<Result<SnapshotInfo>> SnapshotScheduler::take(bool temporary) {
  Result<SnapshotInfo> done = co_await take_exclusively(temporary);
  if (temporary) co_return done;
  failure_ = done ? lacking_ : done.error().message;
  if (on_result) on_result(failure_);
  co_return done;
}

Task<Result<SnapshotInfo>> SnapshotScheduler::take_current() {
  SKIFF_CO_CHECK(co_await catch_up());
  co_return co_await take(true);
}

Task<Result<SnapshotInfo>> SnapshotScheduler::take_exclusively(bool temporary) {
  // The later steps cannot be abandoned, so they begin only if the directory responds.
  SKIFF_CO_CHECK(co_await list_directory());
  const auto lock = co_await mutex_.lock();
  std::string path =
      options_.directory + "/" + std::string(kTemporaryPrefix) + env_.random->uuid() + ".snapshot";
  if (!temporary) {
    SKIFF_CO_CHECK(co_await catch_up());
    SnapshotName name;
    // Retention and restore order snapshots by name, which must also hold within one second and
    // with a clock in 1970.
    SKIFF_CO_TRY(const std::vector<std::string> files, co_await list_directory());
    name.time = env_.clock->wall();
    if (!files.empty()) {
      const WallTime newest = SnapshotName::parse(files.back())->time;
      name.time = std::max<WallTime>(name.time, newest + 1s);
    }
    name.revision = current_revision_();
    if (options_.encrypt) name.owner = options_.owner;
    path = path_of(name);
  }
  co_return co_await take_snapshot(std::move(path), !temporary);
}

Task<Result<SnapshotReport>> SnapshotScheduler::report() {
  const std::string directory = options_.directory;
  using Entries = std::vector<SnapshotEntry>;
  std::function<Result<Entries>()> list_files = [directory,
                                                 keys = options_.local_keys]() -> Result<Entries> {
    if (!cmdutil::path_exists(directory)) return Entries();
    return describe_snapshots(directory, {}, keys());
  };
  SKIFF_CO_TRY(Entries items,
               co_await listings_.run(directory, kListingTimeout, std::move(list_files)));
  const std::string last = last_time_ != WallTime{} ? format_time(last_time_) : "";
  const Duration every = options_.every;
  co_return SnapshotReport{directory, every / 1s, options_.keep, last, failure_, std::move(items)};
}

Task<Result<void>> SnapshotScheduler::check() {
  auto find = [directory = options_.directory, created = options_.created] {
    return find_damaged_snapshots(directory, created);
  };
  SKIFF_CO_TRY(damaged_, co_await listings_.run("check", kCheckTimeout, std::move(find)));
  co_return Result<void>();
}

Task<Result<std::string>> SnapshotScheduler::replace_damaged() {
  SKIFF_CO_TRY(const SnapshotInfo fresh, co_await take(false));
  const auto lock = co_await mutex_.lock();
  SKIFF_CO_CHECK(co_await env_.blocking->run([this] { return set_aside(options_, damaged_); }));
  std::string out;
  for (const auto& [name, error] : std::exchange(damaged_, {})) out += error + "; ";
  co_return out + "skiff took the new snapshot " + fresh.path;
}

Duration SnapshotScheduler::next_interval() const {
  const std::vector<Duration>& first = options_.first_intervals;
  return taken_ < first.size() ? std::min(first[taken_], options_.every) : options_.every;
}

Task<Changes> SnapshotScheduler::changes() {
  const store::Revision current = current_revision_();
  if (last_revision_ == 0 || current < last_revision_) co_return Changes::unknown;
  if (current == last_revision_) co_return Changes::none;
  if (!options_.changes) co_return Changes::some;
  const Changes found = co_await options_.changes(last_revision_);
  if (found == Changes::none) last_revision_ = std::max(last_revision_, current);
  co_return found;
}

Task<Duration> SnapshotScheduler::initial_delay() {
  Result<std::vector<std::string>> listed = co_await list_directory();
  if (!listed) co_return Duration::zero();  // the first snapshot reports it
  std::vector<std::string>& files = *listed;
  // After a configuration change, take the first snapshot immediately.
  std::erase_if(files, [this](const std::string& file) {
    return SnapshotName::parse(file)->owner != options_.owner;
  });
  taken_ = files.size() < options_.keep ? files.size() : options_.first_intervals.size();
  if (files.empty()) co_return options_.first_intervals.empty() ? 0s : next_interval();
  const SnapshotName newest = *SnapshotName::parse(files.back());
  last_time_ = newest.time;
  last_revision_ = newest.revision;
  const Duration interval = next_interval();
  // The clock is wrong, or was. The server may restart before a whole interval has passed.
  if (last_time_ > env_.clock->wall()) co_return std::min(interval, kDelayIfAgeUnknown);
  const Duration age = env_.clock->wall() - last_time_;
  // After a restore, the newest snapshot may have a state that the user has just abandoned.
  const bool forked = co_await changes() == Changes::unknown;
  co_return std::clamp(interval - age, Duration::zero(), forked ? kDelayIfAgeUnknown : interval);
}

Task<void> SnapshotScheduler::run() {
  if (options_.every <= Duration::zero()) co_return;
  Duration wait = co_await initial_delay();
  while (true) {
    // The wall clock counts a suspend, and the monotonic clock is unaffected by a step backwards.
    const WallTime due =
        env_.clock->wall() + std::chrono::duration_cast<std::chrono::microseconds>(wait);
    co_await race(env_.clock->sleep_for(wait), env_.clock->sleep_until_wall(due));
    wait = std::min(options_.every, kRetryDelay);
    // A server that is cut off sees no changes either. An election, as after a start, ends sooner.
    Result<void> current = co_await catch_up();
    for (int attempt = 0; !current && attempt < kBarrierRetries; ++attempt) {
      co_await env_.clock->sleep_for(1s);
      current = co_await catch_up();
    }
    const bool may_skip = current && failure_.empty() && !options_.has_volumes;
    if (may_skip && co_await changes() == Changes::none) continue;
    const Result<SnapshotInfo> done = co_await take(false);
    if (done) {
      wait = next_interval();
      log::info("backup", "snapshot taken",
                {{"file", done->path}, {"revision", done->revision}, {"bytes", done->bytes}});
    } else {
      log::error("backup", "failed to save snapshot; retrying", {{"error", done.error()}});
    }
  }
}

}  // namespace skiff::backup
