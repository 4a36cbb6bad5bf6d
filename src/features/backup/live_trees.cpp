#include "live_trees.hpp"

#include <fcntl.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/linux/change_times.hpp"
#include "skiff/lib/linux/walk_order.hpp"

namespace skiff::backup {
namespace {

constexpr off_t kBlockBytes = Extents::kBlockBytes;
constexpr off_t kComparedBytes = 16 * kBlockBytes;  // in one read
constexpr std::int64_t kNanosecondsPerSecond = 1'000'000'000;

// The index has for each file an IndexedFile, its path, and an IndexedBlock for each stored block.
struct IndexedFile {
  std::uint64_t path_bytes = 0, blocks = 0;
  std::uint64_t inode = 0;
  std::int64_t change_time = 0;  // 0: the content can change without it
};
struct IndexedBlock {
  off_t offset = 0;
  std::uint64_t checksum = 0;
};

std::string_view bytes_of(const auto& record) {
  return {static_cast<const char*>(static_cast<const void*>(&record)), sizeof record};
}

std::int64_t nanoseconds_of(timespec time) {
  return time.tv_sec * kNanosecondsPerSecond + time.tv_nsec;
}

// The clock of file times, which a simulated or shifted Clock is not.
std::int64_t file_time_now() {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  return nanoseconds_of(now);
}

Result<struct stat> status_of(int fd, const std::string& path) {
  struct stat status {};
  if (::fstat(fd, &status) != 0) return errno_error(errno, "failed to read " + path);
  return status;
}

Result<UniqueFd> open_tree(const std::string& directory) {
  UniqueFd fd(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + directory);
  return fd;
}

// Returns a time such that a file whose change time is earlier gets another with its next write, or
// 0.
Result<std::int64_t> settle_change_times(const std::string& directory) {
  SKIFF_TRY(const sys::SettledTime settled, sys::settle_change_times(directory));
  if (settled.time == 0) return 0;
  return settled.time - 2 * kNanosecondsPerSecond;  // some count only whole seconds
}

// Visits the root too, and begins all paths with `prefix` and the tree's name.
Result<void> walk_live_tree(const LiveTree& tree, const std::string& prefix, const Proceed& proceed,
                            const sys::TreeVisitor& visit) {
  SKIFF_TRY(const UniqueFd fd, open_tree(tree.directory));
  SKIFF_TRY(const sys::TreeEntry root, sys::describe_directory(fd.get(), prefix + tree.name));
  SKIFF_CHECK(visit(root, fd.get()));
  const auto all = [&](const sys::TreeEntry&) -> Result<sys::Transfer> {
    SKIFF_CHECK(proceed());
    return sys::Transfer::copy;
  };
  const auto below_root = [&](sys::TreeEntry entry, int file) {
    entry.path.insert(0, root.path + "/");
    if (!entry.hard_link_target.empty()) entry.hard_link_target.insert(0, root.path + "/");
    return visit(entry, file);
  };
  return annotate(sys::walk_tree(tree.directory, all, below_root), tree.directory);
}

bool has_content(const sys::TreeEntry& entry) {
  return S_ISREG(entry.mode) && entry.hard_link_target.empty();
}

// What is cut off meanwhile reads as zeros.
Result<void> read_padded(int fd, const std::string& path, off_t at, std::span<char> out) {
  while (!out.empty()) {
    const ssize_t got = ::pread(fd, out.data(), out.size(), at);
    if (got < 0) return errno_error(errno, "failed to read " + path);
    if (got == 0) break;
    out = out.subspan(static_cast<std::size_t>(got));
    at += got;
  }
  std::ranges::fill(out, '\0');
  return {};
}

Result<void> for_each_block(off_t at, std::span<const char> bytes, const auto& each) {
  for (; !bytes.empty(); at += kBlockBytes) {
    const std::size_t size = std::min<std::size_t>(bytes.size(), kBlockBytes);
    SKIFF_CHECK(each(IndexedBlock{at, XXH3_64bits(bytes.data(), size)}));
    bytes = bytes.subspan(size);
  }
  return {};
}

struct FirstPass {
  ArchiveWriter& out;
  ScratchFile& index;
  const Proceed& proceed;
  std::size_t prefix_bytes = 0;
  std::int64_t settled_before = 0;

  Result<void> operator()(const sys::TreeEntry& entry, int fd) const {
    if (!has_content(entry)) return out.add(entry, fd);
    SKIFF_TRY(const struct stat status, status_of(fd, entry.path));
    SKIFF_TRY(const Extents extents, Extents::of_data(fd, entry));
    const std::string_view path = std::string_view(entry.path).substr(prefix_bytes);
    const std::int64_t changed = nanoseconds_of(status.st_ctim);
    IndexedFile file{path.size(), 0, status.st_ino, changed < settled_before ? changed : 0};
    for (const auto [begin, end] : extents.ranges())
      file.blocks += static_cast<std::uint64_t>((end - begin + kBlockBytes - 1) / kBlockBytes);
    SKIFF_CHECK(index.write(bytes_of(file)));
    SKIFF_CHECK(index.write(path));
    return out.add_extents(entry, extents, [&](off_t at, std::span<char> bytes) -> Result<void> {
      SKIFF_CHECK(proceed());
      SKIFF_CHECK(read_padded(fd, entry.path, at, bytes));
      return for_each_block(at, bytes, [&](IndexedBlock b) { return index.write(bytes_of(b)); });
    });
  }
};

// Reads the index along with a second walk.
class IndexCursor {
 public:
  explicit IndexCursor(ScratchFile& index) : index_(index), unread_(index.size()) {}

  // Paths must come in the order of a walk. Returns null if the first copy lacks the file.
  Result<const IndexedFile*> find(const std::string& path) {
    while (sys::precedes_in_walk(path_, path)) {
      while (block_) SKIFF_CHECK(next_block());
      if (unread_ == 0) return nullptr;
      SKIFF_CHECK(read(&file_, sizeof file_));
      path_.resize(static_cast<std::size_t>(file_.path_bytes));
      SKIFF_CHECK(read(path_.data(), path_.size()));
      SKIFF_CHECK(next_block());
    }
    return path_ == path ? &file_ : nullptr;
  }

  // The blocks of the file that was found; empty after the last.
  const std::optional<IndexedBlock>& block() const noexcept { return block_; }
  Result<void> next_block() {
    block_.reset();
    if (file_.blocks == 0) return {};
    --file_.blocks;
    return read(&block_.emplace(), sizeof(IndexedBlock));
  }

 private:
  Result<void> read(void* out, std::size_t size) {
    unread_ -= size;
    return index_.read(out, size);
  }

  ScratchFile& index_;
  std::uint64_t unread_;
  IndexedFile file_;
  std::string path_;
  std::optional<IndexedBlock> block_;
};

class ChangesPass {
 public:
  ChangesPass(ArchiveWriter& out, ScratchFile& index, const Proceed& proceed, FileTime since)
      : out_(out), index_(index), proceed_(proceed), since_(std::to_underlying(since)) {}

  Result<void> add(const sys::TreeEntry& entry, int fd) {
    SKIFF_CHECK(leave_directories(static_cast<std::size_t>(std::ranges::count(entry.path, '/'))));
    SKIFF_CHECK(has_content(entry) ? add_file(entry, fd) : out_.add(entry, fd));
    if (fd < 0) return {};
    if (!S_ISDIR(entry.mode)) return check_change_time(fd, entry.path);
    if (directories_.emplace_back(::fcntl(fd, F_DUPFD_CLOEXEC, 0))) return {};
    return errno_error(errno, "failed to read " + entry.path);
  }

  // Returns whether no entry has changed before it was read.
  Result<bool> finish() {
    SKIFF_CHECK(leave_directories(0));
    return is_settled_;
  }

 private:
  // A rename can hide an entry from the walk until its directory is read to the end.
  Result<void> leave_directories(std::size_t depth) {
    for (; directories_.size() > depth; directories_.pop_back())
      SKIFF_CHECK(check_change_time(directories_.back().get(), "a directory"));
    return {};
  }

  Result<void> check_change_time(int fd, const std::string& path) {
    SKIFF_TRY(const struct stat status, status_of(fd, path));
    const std::int64_t changed = nanoseconds_of(status.st_ctim);
    // A time in the future is from before the clock was set back.
    if (changed > since_ && changed <= file_time_now()) is_settled_ = false;
    return {};
  }

  Result<void> add_file(const sys::TreeEntry& entry, int fd) {
    SKIFF_TRY(const Extents changed, changed_extents(entry, fd));
    return out_.add_extents(entry, changed, [&](off_t at, std::span<char> bytes) -> Result<void> {
      SKIFF_CHECK(proceed_());
      return read_padded(fd, entry.path, at, bytes);
    });
  }

  Result<Extents> changed_extents(const sys::TreeEntry& entry, int fd) {
    SKIFF_TRY(const IndexedFile* earlier, index_.find(entry.path));
    if (earlier == nullptr) return Extents::of_data(fd, entry);
    SKIFF_TRY(const struct stat status, status_of(fd, entry.path));
    if (earlier->change_time != 0 && earlier->inode == status.st_ino &&
        earlier->change_time == nanoseconds_of(status.st_ctim)) {
      return Extents();
    }
    return compare(entry, fd);
  }

  Result<Extents> compare(const sys::TreeEntry& entry, int fd) {
    Extents changed;
    const auto mark = [&](off_t at) { changed.add({at, std::min(at + kBlockBytes, entry.size)}); };
    const auto mark_new_holes = [&](off_t before) -> Result<void> {
      while (index_.block() && index_.block()->offset < before) {
        mark(index_.block()->offset);
        SKIFF_CHECK(index_.next_block());
      }
      return {};
    };
    const auto compare_block = [&](IndexedBlock now) -> Result<void> {
      SKIFF_CHECK(mark_new_holes(now.offset));
      const bool was_stored = index_.block() && index_.block()->offset == now.offset;
      if (!was_stored || index_.block()->checksum != now.checksum) mark(now.offset);
      return was_stored ? index_.next_block() : Result<void>();
    };
    SKIFF_TRY(const Extents data, Extents::of_data(fd, entry));
    for (const auto [begin, end] : data.ranges()) {
      for (off_t at = begin; at < end; at += kComparedBytes) {
        const std::span<char> bytes(buffer_.data(), clamp_size(std::min(kComparedBytes, end - at)));
        SKIFF_CHECK(proceed_());
        SKIFF_CHECK(read_padded(fd, entry.path, at, bytes));
        SKIFF_CHECK(for_each_block(at, bytes, compare_block));
      }
    }
    SKIFF_CHECK(mark_new_holes(entry.size));
    return changed;
  }

  ArchiveWriter& out_;
  IndexCursor index_;
  const Proceed& proceed_;
  std::int64_t since_;
  bool is_settled_ = true;
  std::vector<UniqueFd> directories_;  // those that the walk is in
  std::string buffer_ = std::string(kComparedBytes, '\0');
};

// A disk that holds volumes is the most likely to have room for their changes.
Result<ScratchFile> scratch_file_for(const LiveTree& tree) {
  return ScratchFile::create(std::filesystem::path(tree.directory).parent_path());
}

}  // namespace

FileTime start_watching_writes() { return FileTime{sys::next_change_time().time - 1}; }

Result<LiveTreeCopy> LiveTreeCopy::write_first(LiveTree tree, const std::string& prefix,
                                               ArchiveWriter& out, const Proceed& proceed) {
  SKIFF_TRY(ScratchFile index, scratch_file_for(tree));
  SKIFF_TRY(const std::int64_t settled_before, settle_change_times(tree.directory));
  SKIFF_CHECK(walk_live_tree(tree, prefix, proceed,
                             FirstPass{out, index, proceed, prefix.size(), settled_before}));
  return LiveTreeCopy(std::move(tree), std::move(index));
}

Result<LiveTreeCopy::Changes> LiveTreeCopy::write_changes(FileTime since, const Proceed& proceed) {
  SKIFF_TRY(ScratchFile file, scratch_file_for(tree_));
  Changes changes{std::move(file)};
  SKIFF_TRY(const auto out,
            ArchiveWriter::open(std::bind_front(&ScratchFile::write, &changes.archive),
                                Compression::none));
  SKIFF_CHECK(index_.rewind());
  ChangesPass pass(*out, index_, proceed, since);
  SKIFF_CHECK(walk_live_tree(tree_, "", proceed, std::bind_front(&ChangesPass::add, &pass)));
  SKIFF_TRY(changes.is_settled, pass.finish());
  SKIFF_CHECK(out->close());
  SKIFF_CHECK(changes.archive.rewind());
  return changes;
}

Result<LiveTreeExtractor> LiveTreeExtractor::create(const std::string& root,
                                                    const std::string& scratch) {
  if (::mkdir(root.c_str(), 0700) != 0) return errno_error(errno, "failed to create " + root);
  SKIFF_TRY(TreeExtractor first, TreeExtractor::create(scratch));
  SKIFF_TRY(UniqueFd fd, open_tree(scratch));
  return LiveTreeExtractor(std::move(first), std::move(fd), root);
}

// Only the content counts: the changes have all metadata, links and special files.
Result<void> LiveTreeExtractor::add_first(const sys::TreeEntry& entry, ArchiveReader& reader) {
  if (!has_content(entry) && !S_ISDIR(entry.mode)) return {};
  return first_.add({.path = entry.path,
                     .mode = (entry.mode & S_IFMT) | S_IRWXU,
                     .uid = ::geteuid(),
                     .gid = ::getegid()},
                    reader);
}

Result<void> LiveTreeExtractor::add_changes(ByteSource archive) {
  SKIFF_CHECK(first_.finish());
  SKIFF_TRY(const auto reader, ArchiveReader::open(std::move(archive), Compression::none));
  SKIFF_TRY(sys::TreeWriter writer, sys::TreeWriter::open(root_));
  const auto fill = std::bind_front(&ArchiveReader::extract, reader.get());
  for (;;) {
    SKIFF_TRY(const std::optional<sys::TreeEntry> entry, reader->next());
    if (!entry) return writer.finish();
    if (!has_content(*entry)) {
      SKIFF_CHECK(writer.add(*entry, fill));
      continue;
    }
    const std::string name = entry->path.substr(entry->path.rfind('/') + 1);
    const UniqueFd parent = sys::open_parent_below(scratch_.get(), entry->path);
    struct stat status {};
    const bool exists =
        parent && ::fstatat(parent.get(), name.c_str(), &status, AT_SYMLINK_NOFOLLOW) == 0;
    // Any other failure would silently leave out the blocks that have not changed.
    if (!exists && errno != ENOENT && errno != ENOTDIR)
      return errno_error(errno, "failed to create " + entry->path);
    SKIFF_CHECK(exists && S_ISREG(status.st_mode)
                    ? writer.add_moved(*entry, parent.get(), name, fill)
                    : writer.add(*entry, fill));
  }
}

}  // namespace skiff::backup
