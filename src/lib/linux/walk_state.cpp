#include "walk_state.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cerrno>
#include <climits>
#include <cstring>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"

namespace skiff::sys {
namespace {

constexpr std::size_t kUnspilledBytes = 4U << 20U;
constexpr std::size_t kNamesPerRun = 8192;
constexpr unsigned kLinkChainBits = 18;
constexpr const char* kSpillFileName = "a temporary file";

struct LinkRecord {  // follows its path
  std::uint64_t device, inode, path_bytes, previous;
};

}  // namespace

Result<void> SpillBuffer::append(std::string_view bytes) {
  const std::string_view kept = bytes.substr(0, kUnspilledBytes - memory_.size());
  memory_ += kept;
  size_ += kept.size();
  bytes.remove_prefix(kept.size());
  if (bytes.empty()) return {};
  for (const char* directory : {directory_.c_str(), "/var/tmp"}) {
    if (!file_) file_.reset(::open(directory, O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600));
  }
  if (!file_ || ::lseek(file_.get(), static_cast<off_t>(size_ - kUnspilledBytes), SEEK_SET) < 0)
    return errno_error(errno, "failed to create a temporary file in /var/tmp");
  size_ += bytes.size();
  return files::write_all(file_.get(), bytes, kSpillFileName);
}

Result<std::string> SpillBuffer::read(std::uint64_t offset, std::size_t count) const {
  count = static_cast<std::size_t>(std::min<std::uint64_t>(count, size_ - offset));
  std::string out;
  if (offset < memory_.size()) out = memory_.substr(static_cast<std::size_t>(offset), count);
  if (out.size() == count) return out;
  SKIFF_TRY(const std::string rest,
            files::read_at(file_.get(), offset + out.size() - kUnspilledBytes, count - out.size(),
                           kSpillFileName));
  if (out.size() + rest.size() < count) return errno_error(EIO, "failed to read a temporary file");
  return out + rest;
}

void SpillBuffer::truncate(std::uint64_t size) noexcept {
  size_ = size;
  if (size < memory_.size()) memory_.resize(static_cast<std::size_t>(size));
}

Result<void> SortedNames::add(std::string_view name) {
  unsorted_.emplace_back(name);
  return unsorted_.size() < kNamesPerRun ? Result<void>() : store_run();
}

// Each name ends with a null byte, and the run with an empty name.
Result<void> SortedNames::store_run() {
  std::ranges::sort(unsorted_);
  std::string run;
  for (const std::string& name : std::exchange(unsorted_, {})) (run += name) += '\0';
  const std::uint64_t offset = buffer_.size();
  SKIFF_CHECK(buffer_.append(run += '\0'));
  return queue_run(offset);
}

Result<void> SortedNames::queue_run(std::uint64_t offset) {
  constexpr std::size_t kMaxNameBytes = 4 * (NAME_MAX + 1);  // some count in UTF-16 units
  SKIFF_TRY(const std::string bytes, buffer_.read(offset, kMaxNameBytes));
  const std::size_t length = bytes.find('\0');
  if (length == std::string::npos) return errno_error(ENAMETOOLONG, "failed to read a directory");
  if (length == 0) return {};
  runs_.emplace_back(bytes.substr(0, length), offset);
  std::ranges::push_heap(runs_, std::greater());
  return {};
}

Result<std::optional<std::string>> SortedNames::next() {
  if (!unsorted_.empty()) SKIFF_CHECK(store_run());
  while (!runs_.empty()) {
    std::ranges::pop_heap(runs_, std::greater());
    const auto [name, offset] = std::move(runs_.back());
    runs_.pop_back();
    SKIFF_CHECK(queue_run(offset + name.size() + 1));
    // A name that is removed and created again meanwhile can be listed twice.
    if (std::exchange(last_, name) != name) return std::optional(name);
  }
  return std::nullopt;
}

Result<std::string> LinkedFiles::find_or_add(std::uint64_t device, std::uint64_t inode,
                                             const std::string& path) {
  chains_.resize(std::size_t{1} << kLinkChainBits);
  constexpr std::uint64_t kGoldenRatio = 0x9e3779b97f4a7c15;  // Fibonacci hashing
  std::uint64_t& chain =
      chains_[static_cast<std::size_t>(inode * kGoldenRatio >> (64 - kLinkChainBits))];
  LinkRecord record{};
  for (std::uint64_t end = chain; end != 0; end = record.previous) {
    const std::uint64_t at = end - sizeof record;
    SKIFF_TRY(const std::string bytes, buffer_.read(at, sizeof record));
    std::memcpy(&record, bytes.data(), sizeof record);
    if (record.device == device && record.inode == inode)
      return buffer_.read(at - record.path_bytes, static_cast<std::size_t>(record.path_bytes));
  }
  const auto bytes =
      std::bit_cast<std::array<char, sizeof record>>(LinkRecord{device, inode, path.size(), chain});
  SKIFF_CHECK(buffer_.append(path + std::string(bytes.data(), bytes.size())));
  chain = buffer_.size();
  return std::string();
}

}  // namespace skiff::sys
