// PATH-mark: 24 bytes, little-endian: "skiffdur", a revision, a checksum. 56 more bytes may follow:
// the six numbers of a MarkedState, and their checksum.
#include <array>
#include <cstring>

#include "skiff/storage/store/checksum.hpp"
#include "snapshot_format.hpp"
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

constexpr std::string_view kMagic = "skiffdur";
constexpr std::size_t kSize = 24;
constexpr std::size_t kStateSize = 56;

std::string encode_revision(Revision revision) {
  std::string out(kMagic);
  put_fixed64(out, static_cast<std::uint64_t>(revision));
  return out;
}

}  // namespace

DurableRevisionFile::DurableRevisionFile(std::shared_ptr<MeteredVfs> vfs, std::string path)
    : vfs_(std::move(vfs)), path_(std::move(path)) {
  path_ += std::string(2, '\0');  // SQLite's file names end with two zeros
}

DurableRevisionFile::~DurableRevisionFile() {
  if (file_ != nullptr) file_->pMethods->xClose(file_);
}

bool DurableRevisionFile::open() {
  if (file_ != nullptr || failed_) return file_ != nullptr;
  sqlite3_vfs* vfs = vfs_->handle();
  memory_ = std::make_unique<char[]>(static_cast<std::size_t>(vfs->szOsFile));
  auto* file = reinterpret_cast<sqlite3_file*>(memory_.get());
  int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_MAIN_JOURNAL;
  const int code = vfs->xOpen(vfs, path_.c_str(), file, flags, &flags);
  if (code == SQLITE_OK) {
    file_ = file;
  } else {
    failed_ = true;
    if (file->pMethods != nullptr) file->pMethods->xClose(file);
  }
  return file_ != nullptr;
}

std::optional<Revision> DurableRevisionFile::read() {
  if (!vfs_->exists(path_.c_str()) || !open()) return std::nullopt;
  std::array<char, kSize> bytes{};
  if (file_->pMethods->xRead(file_, bytes.data(), kSize, 0) != SQLITE_OK) return std::nullopt;
  return decode(std::string_view(bytes.data(), kSize));
}

std::optional<Revision> DurableRevisionFile::decode(std::string_view contents) {
  if (contents.size() < kSize) return std::nullopt;
  const auto revision = static_cast<Revision>(get_little_endian(contents.substr(8, 8)));
  const std::string expected = encode_revision(revision);
  if (!contents.starts_with(expected)) return std::nullopt;
  const std::uint64_t sum = get_little_endian(contents.substr(16, 8));
  if (sum != checksum(expected, kSize)) return std::nullopt;  // torn
  return revision;
}

void DurableRevisionFile::write(Revision revision) {
  if (!open()) return;
  std::string bytes = encode_revision(revision);
  put_fixed64(bytes, checksum(bytes, kSize));
  file_->pMethods->xWrite(file_, bytes.data(), static_cast<int>(bytes.size()), 0);
}

std::optional<MarkedState> DurableRevisionFile::decode_state(std::string_view contents) {
  if (contents.size() < kSize + kStateSize) return std::nullopt;
  const auto number = [&](std::size_t i) {
    return get_little_endian(contents.substr(kSize + 8 * i, 8));
  };
  const auto word = [&](std::size_t i) { return static_cast<std::uint32_t>(number(i)); };
  if (number(6) != checksum(contents.substr(kSize, kStateSize - 8), kStateSize))
    return std::nullopt;
  const RowDigest digest{static_cast<Revision>(number(0)), static_cast<std::int64_t>(number(1)),
                         number(2)};
  return MarkedState{{digest}, {word(3), {word(4), word(5)}}};
}

void DurableRevisionFile::write_state(const MarkedState& state) {
  if (!open()) return;
  std::string bytes;
  put_fixed64(bytes, static_cast<std::uint64_t>(state.digest.until));
  put_fixed64(bytes, static_cast<std::uint64_t>(state.digest.rows));
  put_fixed64(bytes, state.digest.hash);
  for (const std::uint32_t word : {state.end.frames, state.end.checksum[0], state.end.checksum[1]})
    put_fixed64(bytes, word);
  put_fixed64(bytes, checksum(bytes, kStateSize));
  file_->pMethods->xWrite(file_, bytes.data(), static_cast<int>(bytes.size()), kSize);
}

void DurableRevisionFile::remove() {
  if (file_ != nullptr) file_->pMethods->xClose(std::exchange(file_, nullptr));
  vfs_->handle()->xDelete(vfs_->handle(), path_.c_str(), 0);
}

}  // namespace skiff::store
