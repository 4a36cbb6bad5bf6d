#include "pair_record.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/sysmacros.h>

#include <array>
#include <bit>
#include <cerrno>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/walk_order.hpp"

namespace skiff::sys {
namespace {

// The file has its scope, the save's directory, each path with its FilePair, and an empty path.
// Each text ends with a null byte.
using PairBytes = std::array<char, sizeof(FilePair)>;

std::int64_t nanoseconds_of(statx_timestamp time) {
  return time.tv_sec * 1'000'000'000 + time.tv_nsec;
}

std::string id_of_boot() { return files::read_or_empty("/proc/sys/kernel/random/boot_id"); }

// The format, the boot and the mount.
std::string scope_of_record(const std::string& file) {
  constexpr unsigned kUniqueMountId = 0x4000;  // since Linux 6.8; the other kind is used again
  struct statx status {};
  ::statx(AT_FDCWD, file.c_str(), 0, STATX_MNT_ID | kUniqueMountId, &status);
  return fmt::format("skiff-pairs-1 {} {}", status.stx_mnt_id, id_of_boot());
}

}  // namespace

bool can_tell_boots_apart() { return !id_of_boot().empty(); }

std::optional<FileIdentity> FileIdentity::of(const struct statx& status) {
  const std::int64_t born = nanoseconds_of(status.stx_btime);
  if (!S_ISREG(status.stx_mode) || (status.stx_mask & STATX_BTIME) == 0 || born == 0)
    return std::nullopt;
  return FileIdentity{makedev(status.stx_dev_major, status.stx_dev_minor), status.stx_ino, born};
}

std::int64_t change_time_of(const struct statx& status) { return nanoseconds_of(status.stx_ctime); }

PairWriter::PairWriter(const std::string& file, const std::string& save)
    : file_(file), out_(file, std::ios::binary) {
  out_ << scope_of_record(file) << '\0' << save << '\0';
}

void PairWriter::add(const std::string& path, const FilePair& pair) {
  (out_ << path << '\0').write(std::bit_cast<PairBytes>(pair).data(), sizeof pair);
}

Result<void> PairWriter::close() {
  errno = EIO;
  out_ << '\0';
  out_.close();
  return out_ ? Result<void>() : errno_error(errno, "failed to write " + file_);
}

PairReader::PairReader(const std::string& file) : in_(file, std::ios::binary) {
  std::string scope;
  if (!std::getline(in_, scope, '\0') || scope != scope_of_record(file))
    in_.setstate(std::ios::failbit);
  std::getline(in_, save_, '\0');
}

bool PairReader::next() {
  if (std::getline(in_, path_, '\0') && path_.empty()) {
    is_complete_ = true;
    in_.setstate(std::ios::failbit);
  }
  PairBytes bytes{};
  if (!in_.read(bytes.data(), sizeof bytes)) return false;
  pair_ = std::bit_cast<FilePair>(bytes);
  return true;
}

bool PairReader::seek(const std::string& path) {
  while (precedes_in_walk(path_, path) && next()) {
  }
  return in_ && path_ == path;
}

}  // namespace skiff::sys
