// Receives archives from clients whose files the node cannot read.
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "image/state.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {
namespace {

Result<std::string> upload_path(const std::string& root, const std::string& id) {
  constexpr std::size_t kUuidLength = 36;
  if (id.size() != kUuidLength || id.find_first_not_of("0123456789abcdef-") != std::string::npos) {
    return invalid("the ID of an upload must be a UUID");
  }
  return root + "/ingest/upload-" + id;
}

Result<void> append_piece(const std::string& path, std::uint64_t offset, const std::string& piece) {
  const UniqueFd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  if (!file) return errno_error(errno, "failed to write " + path);
  if (std::cmp_not_equal(::lseek(file.get(), 0, SEEK_END), offset)) {
    return invalid("a piece of the upload is missing or repeated");
  }
  return files::write_all(file.get(), piece, path);
}

}  // namespace

Task<Result<void>> ImageStore::append_upload(std::string id, std::uint64_t offset,
                                             std::string piece) {
  const auto state = state_;
  SKIFF_CO_TRY(const std::string path, upload_path(state->options.root, id));
  co_return co_await state->env.blocking->run([&] {
    Result<void> appended = append_piece(path, offset, piece);
    if (!appended) remove_tree(path);
    return appended;
  });
}

Task<Result<std::vector<Image>>> ImageStore::import_upload(std::string id, std::string name) {
  const auto state = state_;
  SKIFF_CO_TRY(const std::string path, upload_path(state->options.root, id));
  // Without a name, the file goes with its descriptor, however the import ends.
  SKIFF_CO_TRY(const UniqueFd file, co_await state->env.blocking->run([&]() -> Result<UniqueFd> {
    UniqueFd opened(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!opened) return errno_error(errno, "failed to read " + path);
    remove_tree(path);
    return opened;
  }));
  co_return co_await state->import_fd(file.get(), std::move(name), TagOrigin::loaded);
}

}  // namespace skiff::runtime
