// The client for a shim's socket. Use only on the node's strand.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include <boost/asio/local/stream_protocol.hpp>

#include "protocol.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {

class ShimClient : public std::enable_shared_from_this<ShimClient> {
 public:
  // A response, with the buffer that its message points into.
  struct Response {
    std::string bytes;
    protocol::Message message;
    std::vector<UniqueFd> descriptors;
    std::vector<std::shared_ptr<Response>> entries;  // of a `list` request
  };
  using ResponsePtr = std::shared_ptr<Response>;

  explicit ShimClient(Executor executor);

  // Connects to DIRECTORY/shim.sock. Fails with not_found or unavailable if no shim is listening.
  Result<void> connect(const std::string& directory);

  // Reads until the shim exits or close() is called. `on_exit` receives every `exited` event of a
  // container. The caller must spawn it once and join it.
  static Task<void> run(std::shared_ptr<ShimClient> self,
                        std::function<void(const protocol::Message&)> on_exit,
                        std::function<void()> on_lost);

  std::uint64_t next_request() noexcept { return ++requests_; }
  // Sends a request (a finished frame numbered `request`) and waits for its response. A `failed`
  // response is an internal error with the shim's message; a lost connection is unavailable.
  Task<Result<ResponsePtr>> call(std::uint64_t request, std::string frame,
                                 std::vector<UniqueFd> descriptors = {});
  // Sends without waiting; the response is dropped.
  void post(std::string frame, std::vector<UniqueFd> descriptors = {});

  // The exit status of an exec process.
  struct ExecExit {
    explicit ExecExit(Executor executor) : changed(std::move(executor)) {}
    bool ended = false;
    bool lost = false;
    int exit_code = 0;
    Signal changed;
  };
  std::shared_ptr<ExecExit> expect_exec(const std::string& id);
  void forget_exec(const std::string& id) { execs_.erase(id); }

  bool connected() const noexcept { return connected_; }
  void close();

 private:
  struct Pending {
    explicit Pending(Executor executor) : done(std::move(executor)) {}
    ResponsePtr response;
    std::vector<ResponsePtr> entries;
    bool lost = false;
    Signal done;
  };
  void dispatch(std::string_view bytes, const protocol::Message& m,
                std::vector<UniqueFd> descriptors,
                const std::function<void(const protocol::Message&)>& on_exit);
  bool flush();  // false if the socket would block
  static Task<void> write_pending(std::shared_ptr<ShimClient> self);

  Executor executor_;
  asio::local::stream_protocol::socket socket_;
  bool connected_ = false;
  std::uint64_t requests_ = 0;
  protocol::Connection connection_;
  std::map<std::uint64_t, std::shared_ptr<Pending>> pending_;
  std::map<std::string, std::shared_ptr<ExecExit>> execs_;
  TaskGroup writer_;
};

inline constexpr Duration kShimTimeout = 15s;

}  // namespace skiff::runtime
