#include "image/early_unpack.hpp"

#include <fcntl.h>

#include <cerrno>

namespace skiff::runtime {

EarlyUnpack::EarlyUnpack(std::string path,
                         std::function<Result<NewLayer>(const ByteSource&)> unpack) {
  thread_.post([this, path = std::move(path), unpack = std::move(unpack)] {
    try {
      result_ = run(path, unpack);
    } catch (const std::exception& e) {
      result_ = Error{Code::internal, e.what()};
    }
  });
}

EarlyUnpack::~EarlyUnpack() { end(Stage::abandoned); }

void EarlyUnpack::before_overwrite() {
  if (changes_ != 0) end(Stage::abandoned);
}

void EarlyUnpack::after_write() { notify(); }

void EarlyUnpack::end(Stage stage) {
  if (stage_ != Stage::abandoned) stage_ = stage;
  notify();
}

void EarlyUnpack::notify() {
  ++changes_;
  changes_.notify_all();
}

EarlyUnpack::Stage EarlyUnpack::wait(std::uint32_t& seen) {
  changes_.wait(seen);
  seen = changes_;
  return stage_;
}

Result<NewLayer> EarlyUnpack::run(
    const std::string& path, const std::function<Result<NewLayer>(const ByteSource&)>& unpack) {
  const Error abandoned{Code::canceled, "the download was abandoned"};
  std::uint32_t seen = 0;
  Stage stage = wait(seen);
  if (stage == Stage::abandoned) return abandoned;
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to read " + path);
  return unpack([&, read = read_from(file.get())]() -> Result<std::span<const char>> {
    for (; stage != Stage::abandoned; stage = wait(seen)) {
      auto bytes = read();
      if (!bytes || !bytes->empty() || stage == Stage::complete) return bytes;
    }
    return abandoned;
  });
}

Task<std::optional<Result<NewLayer>>> EarlyUnpack::result(bool downloaded) {
  end(downloaded ? Stage::complete : Stage::abandoned);
  return thread_.run(
      [this] { return stage_ == Stage::complete ? std::move(result_) : std::nullopt; });
}

}  // namespace skiff::runtime
