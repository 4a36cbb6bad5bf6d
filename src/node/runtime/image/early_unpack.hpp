// Unpacks a layer on a thread of its own while its file is still being downloaded.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>

#include "image/disk.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::runtime {

// Use only on the strand of the download.
class EarlyUnpack {
 public:
  // `unpack` is called on the other thread, once there is something to read at `path`.
  EarlyUnpack(std::string path, std::function<Result<NewLayer>(const ByteSource&)> unpack);
  ~EarlyUnpack();  // gives up, and blocks until the thread has cleaned up

  // The writer of the file calls these before it starts over, and after each write.
  void before_overwrite();
  void after_write();

  // Call once, when the download has ended. Returns nullopt if it failed or started over.
  Task<std::optional<Result<NewLayer>>> result(bool downloaded);

 private:
  enum class Stage : std::uint8_t { growing, complete, abandoned };
  void end(Stage stage);
  void notify();
  // Waits for more than `seen` changes, which it updates.
  Stage wait(std::uint32_t& seen);
  Result<NewLayer> run(const std::string& path,
                       const std::function<Result<NewLayer>(const ByteSource&)>& unpack);

  std::atomic<Stage> stage_ = Stage::growing;
  std::atomic<std::uint32_t> changes_ = 0;  // counts writes and the end
  std::optional<Result<NewLayer>> result_;  // only for `thread_`
  BlockingPool thread_{1};
};

}  // namespace skiff::runtime
