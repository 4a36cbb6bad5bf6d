#include "skiff/lib/linux/tree_save.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <optional>
#include <string_view>
#include <tuple>

#include "copy_shortcut.hpp"
#include "pair_record.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {
namespace {

// In the scratch directory of a restore. It pairs the files of the new tree with those of the save.
// The files that are still to be taken from the old tree have a change time, and the others 0.
constexpr const char* kRestorePlan = "/plan";

std::string_view directory_part(std::string_view path) {
  return path.substr(0, path.rfind('/') + 1);
}

const char* name_part(const std::string& path) {
  return path.c_str() + directory_part(path).size();
}

// Finds entries of a tree without following links. Keeps the last one's directory open.
class TreeCursor {
 public:
  explicit TreeCursor(const std::string& root)
      : root_(::open(root.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)) {}

  int root() const noexcept { return root_.get(); }
  bool is_at(const std::string& path) const { return at_ == directory_part(path); }

  // Negative if there is none.
  int directory_of(const std::string& path) {
    if (!is_at(path)) {
      at_ = directory_part(path);
      directory_ = open_parent_below(root_.get(), path);
    }
    return directory_.get();
  }

  std::optional<struct statx> status(const std::string& path) {
    struct statx found {};
    constexpr int kFlags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT;
    if (::statx(directory_of(path), name_part(path), kFlags, kStatusFields, &found) != 0)
      return std::nullopt;
    return found;
  }

 private:
  UniqueFd root_, directory_;
  std::optional<std::string> at_;
};

std::optional<FileIdentity> identity_of(int fd) {
  struct statx status {};
  if (::statx(fd, "", AT_EMPTY_PATH, kStatusFields, &status) != 0) return std::nullopt;
  return FileIdentity::of(status);
}

// A file with several names is always copied, because the others can come and go with their
// directories.
bool can_be_paired(const struct statx& live, std::int64_t settled) {
  return live.stx_nlink == 1 && change_time_of(live) > 0 && change_time_of(live) < settled;
}

bool is_unchanged(const FilePair& pair, const struct statx& live) {
  return FileIdentity::of(live) == pair.live && change_time_of(live) == pair.change_time;
}

// Every new link sets the change time of a saved file, so only the other fields can show that
// somebody has damaged it.
bool still_holds(const FilePair& pair, const struct statx& live, const struct statx& saved) {
  const auto fields = [](const struct statx& s) {
    return std::tuple(s.stx_mode, s.stx_uid, s.stx_gid, s.stx_size, s.stx_mtime.tv_sec,
                      s.stx_mtime.tv_nsec);
  };
  return is_unchanged(pair, live) && FileIdentity::of(saved) == pair.saved &&
         fields(live) == fields(saved);
}

class SaveShortcut final : public CopyShortcut {
 public:
  SaveShortcut(const TreeSave& save, std::int64_t settled)
      : earlier_(save.record),
        earlier_save_(earlier_.save()),
        pairs_(save.new_record, save.home),
        settled_(settled) {}

  bool take(const std::string& path, const struct statx& live, TreeWriter& writer) override {
    if (!earlier_.seek(path)) return false;
    const std::optional<struct statx> saved = earlier_save_.status(path);
    if (!saved || !still_holds(earlier_.pair(), live, *saved)) return false;
    // Another command may be removing that save. Any other failure fails the copy too.
    const auto linked = writer.add_shared(path, earlier_save_.directory_of(path), name_part(path));
    if (!linked || !*linked) return false;
    pairs_.add(path, earlier_.pair());
    return true;
  }

  void copied(const std::string& path, const struct statx& live, int copy) override {
    if (!can_be_paired(live, settled_)) return;
    const std::optional<FileIdentity> from = FileIdentity::of(live), to = identity_of(copy);
    if (from && to) pairs_.add(path, {*from, *to, change_time_of(live)});
  }

  Result<void> close() { return pairs_.close(); }

 private:
  PairReader earlier_;
  TreeCursor earlier_save_;
  PairWriter pairs_;
  std::int64_t settled_;
};

class RestoreShortcut final : public CopyShortcut {
 public:
  explicit RestoreShortcut(const TreeRestore& restore)
      : earlier_(restore.record),
        live_(restore.live),
        plan_(restore.scratch + kRestorePlan, restore.home) {}

  bool take(const std::string& path, const struct statx& saved, TreeWriter&) override {
    if (!earlier_.seek(path)) return false;
    const std::optional<struct statx> live = live_.status(path);
    if (!live || !still_holds(earlier_.pair(), *live, saved)) return false;
    plan_.add(path, earlier_.pair());
    return true;
  }

  void copied(const std::string& path, const struct statx& saved, int copy) override {
    const std::optional<FileIdentity> from = FileIdentity::of(saved), to = identity_of(copy);
    if (from && to) plan_.add(path, {.live = *to, .saved = *from});
  }

  Result<void> close() { return plan_.close(); }

 private:
  PairReader earlier_;
  TreeCursor live_;
  PairWriter plan_;
};

// Adds files to the finished directories of a restored tree, which keep their times.
class LateFiles {
 public:
  explicit LateFiles(const TreeRestore& restore)
      : scratch_(restore.scratch),
        saved_(restore.saved),
        live_(restore.live),
        target_(restore.target) {}

  Result<void> add(const std::string& path, const FilePair& pair) {
    if (!target_.is_at(path)) SKIFF_CHECK(enter_directory_of(path));
    const std::optional<struct statx> live = live_.status(path);
    const char* name = name_part(path);
    if (live && is_unchanged(pair, *live) &&
        ::linkat(live_.directory_of(path), name, directory_, name, 0) == 0) {
      return {};
    }
    return copy(path);
  }

  Result<void> leave_directory() {
    const timespec times[2] = {modified_, modified_};
    if (directory_ < 0 || ::futimens(directory_, times) == 0) return {};
    return errno_error(errno, "failed to set the time of a directory");
  }

 private:
  Result<void> enter_directory_of(const std::string& path) {
    SKIFF_CHECK(leave_directory());
    directory_ = target_.directory_of(path);
    struct stat status {};
    if (::fstat(directory_, &status) != 0) return errno_error(errno, "failed to create " + path);
    modified_ = status.st_mtim;
    return {};
  }

  // In its own directory, the file would inherit an ACL.
  Result<void> copy(const std::string& path) {
    const UniqueFd source(
        ::openat(saved_.directory_of(path), name_part(path), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
    if (!source) return errno_error(errno, "failed to read " + path);
    SKIFF_TRY(const TreeEntry entry, describe_directory(source.get(), "file"));
    SKIFF_TRY(TreeWriter writer, TreeWriter::open(scratch_));
    const auto fill = [&](int fd) { return copy_content(source.get(), fd, entry); };
    SKIFF_CHECK(annotate(writer.add(entry, fill), path));
    const std::string written = scratch_ + "/" + entry.path;
    if (::renameat(AT_FDCWD, written.c_str(), directory_, name_part(path)) == 0) return {};
    return errno_error(errno, "failed to create " + path);
  }

  std::string scratch_;
  TreeCursor saved_, live_, target_;
  int directory_ = -1;  // that of target_
  timespec modified_{};
};

}  // namespace

Result<void> TreeSave::run(SettledTime settled, const TreeFilter& filter) const {
  SaveShortcut shortcut(*this, can_tell_boots_apart() ? settled.on_present_clock() : 0);
  SKIFF_CHECK(copy_tree_with(live, target, filter, &shortcut));
  return shortcut.close();
}

Result<void> TreeRestore::copy_changed(const TreeFilter& filter) const {
  if (::mkdir(scratch.c_str(), 0700) != 0) return errno_error(errno, "failed to create " + scratch);
  RestoreShortcut shortcut(*this);
  SKIFF_CHECK(copy_tree_with(saved, target, filter, &shortcut));
  return shortcut.close();
}

Result<void> TreeRestore::add_unchanged() const {
  PairReader plan(scratch + kRestorePlan);
  LateFiles files(*this);
  while (plan.next()) {
    if (plan.pair().change_time != 0) SKIFF_CHECK(files.add(plan.path(), plan.pair()));
  }
  if (!plan.is_complete()) return errno_error(EIO, "failed to read " + scratch + kRestorePlan);
  return files.leave_directory();
}

Result<void> TreeRestore::write_record(const std::string& place, const std::string& file) const {
  TreeCursor tree(place);
  if (!has_reliable_change_times(tree.root()) || !can_tell_boots_apart()) return {};
  const std::int64_t settled = next_change_time().time;
  const std::string written = scratch + "/record";
  PairWriter pairs(written, home);
  for (PairReader plan(scratch + kRestorePlan); plan.next();) {
    const std::optional<struct statx> now = tree.status(plan.path());
    if (now && FileIdentity::of(*now) == plan.pair().live && can_be_paired(*now, settled))
      pairs.add(plan.path(), {plan.pair().live, plan.pair().saved, change_time_of(*now)});
  }
  SKIFF_CHECK(pairs.close());
  if (::rename(written.c_str(), file.c_str()) == 0) return {};
  return errno_error(errno, "failed to replace " + file);
}

}  // namespace skiff::sys
