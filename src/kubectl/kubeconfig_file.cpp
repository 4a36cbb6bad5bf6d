// Edits the user's kubeconfig.
#include "skiff/kubectl/kubeconfig_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <sstream>

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;

// Of the lists clusters, users and contexts, whose entries are told apart by their name.
void put_named(Value& config, const char* list, const std::string& name, const char* key,
               const Value& body) {
  Value entry = Value::object({{"name", name}, {key, body}});
  for (Value& there : config.member(list).mutable_items()) {
    if (there["name"].as_string() != name) continue;
    there = std::move(entry);
    return;
  }
  config.member(list).push_back(std::move(entry));
}

bool drop_named(Value& config, const char* list, const std::string& name) {
  Value* all = config.find(list);
  if (all == nullptr || !all->is_array()) return false;
  return std::erase_if(all->mutable_items(),
                       [&](const Value& v) { return v["name"].as_string() == name; }) > 0;
}

bool has_context(const Value& config, const std::string& name) {
  const auto all = config["contexts"].items();
  return std::any_of(all.begin(), all.end(),
                     [&](const Value& v) { return v["name"].as_string() == name; });
}

// The lock file that kubectl uses: whoever makes it may write.
class Lock {
 public:
  explicit Lock(std::string path) : path_(std::move(path)) {}
  ~Lock() {
    if (held_) ::unlink(path_.c_str());
  }
  Lock(const Lock&) = delete;
  Lock& operator=(const Lock&) = delete;

  Result<void> acquire() {
    constexpr int kTries = 100;
    constexpr useconds_t kPause = 20'000;
    for (int i = 0; i < kTries; ++i) {
      const int fd = ::open(path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
      if (fd >= 0) {
        ::close(fd);
        held_ = true;
        return {};
      }
      if (errno != EEXIST) return errno_error(errno, "cannot make " + path_);
      ::usleep(kPause);
    }
    return Error{Code::conflict,
                 "another program is changing this kubeconfig, or did not clean up "
                 "after itself: remove " +
                     path_ + " if none is"};
  }

 private:
  std::string path_;
  bool held_ = false;
};

Result<void> write_whole(int fd, std::string_view text) {
  while (!text.empty()) {
    const ssize_t n = ::write(fd, text.data(), text.size());
    if (n < 0 && errno != EINTR) return errno_error(errno, "cannot write");
    if (n > 0) text.remove_prefix(static_cast<std::size_t>(n));
  }
  return ::fsync(fd) == 0 ? Result<void>() : errno_error(errno, "cannot write");
}

Result<void> replace_file(const std::string& path, std::string_view text) {
  struct stat was {};
  // A new file belongs to whom its directory belongs to: `sudo skiff up` may write to a user's.
  const bool exists = ::stat(path.c_str(), &was) == 0;
  if (!exists && ::stat(fs::path(path).parent_path().c_str(), &was) != 0) was = {};
  const std::string fresh = path + ".skiff-new";
  ::unlink(fresh.c_str());
  const int fd = ::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (fd < 0) return errno_error(errno, "cannot create " + fresh);
  if (::fchown(fd, was.st_uid, was.st_gid) != 0) errno = 0;  // not ours to give: it stays ours
  if (exists) ::fchmod(fd, was.st_mode & 07777U);
  Result<void> done = write_whole(fd, text);
  ::close(fd);
  if (done && ::rename(fresh.c_str(), path.c_str()) != 0) {
    done = errno_error(errno, "cannot replace " + path);
  }
  if (!done) ::unlink(fresh.c_str());
  return done;
}

Result<Value> read_config(const std::string& path) {
  std::error_code ec;
  if (!fs::exists(path, ec)) return Value::object();
  std::ifstream in(path, std::ios::binary);
  std::stringstream text;
  text << in.rdbuf();
  if (!in) return Error{Code::forbidden, "it cannot be read"};
  SKIFF_TRY(auto documents, api::parse_yaml_stream(text.str()));
  if (documents.empty()) return Value::object();
  if (documents.size() > 1 || !documents[0].is_object()) {
    return Error{Code::bad_request, "this is no kubeconfig"};
  }
  return std::move(documents[0]);
}

Result<void> change_locked(const std::string& path,
                           const std::function<bool(Value& config)>& change) {
  SKIFF_TRY(Value config, read_config(path));
  if (!change(config)) return {};
  const std::string text = api::to_yaml(config);
  const auto again = api::parse_yaml(text);
  if (!again || !(*again == config)) {
    return Error{Code::internal, "it holds something that would not survive being written"};
  }
  return replace_file(path, text);
}

}  // namespace

std::string kubeconfig_to_change(const std::string& variable, const std::string& home) {
  std::stringstream list(variable);
  std::string last;
  std::error_code ec;
  for (std::string path; std::getline(list, path, ':');) {
    if (path.empty()) continue;
    if (fs::exists(path, ec)) return path;
    last = path;
  }
  return last.empty() ? home + "/.kube/config" : last;
}

std::string add_context(Value& config, const Value& own, const std::string& name) {
  if (config["apiVersion"].is_null()) config.set("apiVersion", "v1");
  if (config["kind"].is_null()) config.set("kind", "Config");
  put_named(config, "clusters", name, "cluster", own["clusters"][std::size_t{0}]["cluster"]);
  put_named(config, "users", name, "user", own["users"][std::size_t{0}]["user"]);
  put_named(config, "contexts", name, "context",
            Value::object({{"cluster", name}, {"user", name}}));
  std::string before = config["current-context"].as_string();
  config.set("current-context", name);
  return before;
}

bool remove_context(Value& config, const std::string& name, const std::string& previous) {
  bool changed = drop_named(config, "contexts", name);
  changed |= drop_named(config, "users", name);
  changed |= drop_named(config, "clusters", name);
  if (config["current-context"].as_string() == name) {
    config.set("current-context", has_context(config, previous) ? previous : "");
    changed = true;
  }
  return changed;
}

Result<void> change_kubeconfig(const std::string& path,
                               const std::function<bool(Value& config)>& change) {
  std::error_code ec;
  const fs::path real = fs::exists(path, ec) ? fs::canonical(path, ec) : fs::absolute(path, ec);
  if (!fs::exists(real.parent_path(), ec)) {
    fs::create_directories(real.parent_path(), ec);
    fs::permissions(real.parent_path(), fs::perms::owner_all, ec);
  }
  Lock lock(real.string() + ".lock");
  Result<void> done = lock.acquire();
  if (done) done = change_locked(real.string(), change);
  return done ? done : Result<void>(annotate(done.error(), path + " is left as it is"));
}

}  // namespace skiff::kubectl
