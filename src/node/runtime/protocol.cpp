#include "protocol.hpp"

#include <sys/socket.h>

#include <cerrno>

#include "skiff/lib/linux/descriptor_passing.hpp"
#include "steps.hpp"

namespace skiff::runtime {
namespace {

struct StepDescription {
  Step step;
  std::string_view message;
};
constexpr StepDescription step_descriptions[] = {
    {Step::join_cgroup, "failed to join the cgroup"},
    {Step::unshare, "failed to create namespaces"},
    {Step::join_namespace, "failed to join the namespace"},
    {Step::propagation, "failed to set mount propagation of"},
    {Step::open_bind, "failed to open the mount source"},
    {Step::root_overlay, "failed to mount the root file system at"},
    {Step::root_layers, "failed to mount the root file system at"},
    {Step::root_directory, "failed to use the root directory"},
    {Step::pivot, "failed to enter the root file system"},
    {Step::change_root, "failed to enter the root file system"},
    {Step::await_hooks, "failed to wait for the hooks"},
    {Step::start_hook, "failed to read the hook"},
    {Step::mount, "failed to mount"},
    {Step::attach_bind, "failed to mount at"},
    {Step::attach_nested_bind, "failed to mount inside another volume at"},
    {Step::node, "failed to create the device"},
    {Step::symlink, "failed to create the symbolic link"},
    {Step::mask, "failed to mask"},
    {Step::read_only_path, "failed to set read-only mode on"},
    {Step::read_only_root, "failed to make the root file system read-only"},
    {Step::write, "failed to write"},
    {Step::hostname, "failed to set the host name"},
    {Step::oom_score_adj, "failed to set oom_score_adj"},
    {Step::terminal, "failed to create a terminal"},
    {Step::umask, "failed to set the umask"},
    {Step::directory, "failed to change to the working directory"},
    {Step::credentials, "failed to change user and groups"},
    {Step::capabilities, "failed to set capabilities"},
    {Step::no_new_privileges, "failed to set no_new_privs"},
    {Step::seccomp, "failed to load the seccomp filter"},
    {Step::loopback, "failed to bring up the loopback interface"},
    {Step::pin, "failed to pin the namespace"},
    {Step::stdio_owner, "failed to change the owner of standard streams"},
    {Step::exec, "exec"},
    {Step::join_container, "failed to join the container's namespaces"},
    {Step::session, "failed to create a session"},
    {Step::make_directory, "failed to create the directory"},
    {Step::create_userns, "failed to create the pod's user namespace"},
    {Step::open_userns, "failed to use the pod's user namespace"},
    {Step::map_layer, "failed to map the owners of"},
    {Step::map_bind, "failed to map the owners of a mount"},
    {Step::join_userns, "failed to join the pod's user namespace"},
};

}  // namespace

namespace protocol {
namespace {

template <class T>
T read_at(std::string_view bytes, std::size_t at) noexcept {
  T value;
  std::memcpy(&value, bytes.data() + at, sizeof value);
  return value;
}

constexpr std::size_t field_header = 6;

// True when the fields fill `bytes` exactly.
bool well_formed(std::string_view bytes) noexcept {
  while (!bytes.empty()) {
    if (bytes.size() < field_header) return false;
    std::size_t size = read_at<std::uint32_t>(bytes, 2);
    if (bytes.size() - field_header < size) return false;
    bytes.remove_prefix(field_header + size);
  }
  return true;
}

std::optional<std::string_view> find(std::string_view bytes, Tag tag) noexcept {
  while (bytes.size() >= field_header) {
    std::size_t size = read_at<std::uint32_t>(bytes, 2);
    if (read_at<std::uint16_t>(bytes, 0) == static_cast<std::uint16_t>(tag)) {
      return bytes.substr(field_header, size);
    }
    bytes.remove_prefix(field_header + size);
  }
  return std::nullopt;
}

}  // namespace

std::string_view Message::text(Tag tag) const noexcept {
  return find(fields, tag).value_or(std::string_view());
}

std::uint64_t Message::number(Tag tag) const noexcept {
  auto bytes = find(fields, tag);
  return bytes && bytes->size() == sizeof(std::uint64_t) ? read_at<std::uint64_t>(*bytes, 0) : 0;
}

bool Message::has(Tag tag) const noexcept { return find(fields, tag).has_value(); }

Parse parse(std::string_view input, Message& out, std::size_t& used) noexcept {
  if (input.size() < sizeof(std::uint32_t)) return Parse::more;
  std::size_t length = read_at<std::uint32_t>(input, 0);
  if (length > max_frame || length < header_size - sizeof(std::uint32_t)) return Parse::damaged;
  used = length + sizeof(std::uint32_t);
  if (input.size() < used) return Parse::more;
  out.type = static_cast<Type>(read_at<std::uint16_t>(input, 4));
  out.descriptors = read_at<std::uint16_t>(input, 6);
  out.request = read_at<std::uint64_t>(input, 8);
  out.fields = input.substr(header_size, used - header_size);
  if (out.descriptors > max_descriptors || !well_formed(out.fields)) return Parse::damaged;
  return Parse::message;
}

bool Connection::receive(int socket, std::span<char> scratch, const Handler& handle) {
  auto [n, passed] = sys::receive_with_descriptors(socket, scratch, max_descriptors, MSG_DONTWAIT);
  if (n <= 0) return n < 0 && (errno == EAGAIN || errno == EINTR);
  for (UniqueFd& fd : passed) received_.push_back(std::move(fd));
  if (received_.size() > 2 * max_descriptors) return false;
  input_.append(scratch.data(), static_cast<std::size_t>(n));
  std::string_view rest = input_;
  Message m;
  for (std::size_t used = 0;; rest.remove_prefix(used)) {
    const Parse outcome = parse(rest, m, used);
    if (outcome == Parse::more) break;
    if (outcome == Parse::damaged || m.descriptors > received_.size()) return false;
    std::vector<UniqueFd> descriptors;
    for (int i = 0; i < m.descriptors; ++i) {
      descriptors.push_back(std::move(received_.front()));
      received_.pop_front();
    }
    handle(rest.substr(0, used), m, std::move(descriptors));
  }
  input_.erase(0, input_.size() - rest.size());
  if (input_.empty()) std::string().swap(input_);  // launch plans are large and rare
  return true;
}

void Connection::queue(std::string frame, std::vector<UniqueFd> descriptors) {
  queued_ += frame.size();
  output_.push_back({std::move(frame), std::move(descriptors)});
}

bool Connection::flush(int socket) {
  while (!output_.empty()) {
    Outgoing& out = output_.front();
    const ssize_t n = sys::send_with_descriptors(
        socket, std::string_view(out.bytes).substr(out.sent), out.descriptors, MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno == EAGAIN;
    out.descriptors.clear();
    out.sent += static_cast<std::size_t>(n);
    if (out.sent < out.bytes.size()) continue;
    queued_ -= out.bytes.size();
    output_.pop_front();
  }
  return true;
}

void Connection::discard_output() {
  output_.clear();
  queued_ = 0;
}

}  // namespace protocol

std::string_view describe(Step step) noexcept {
  for (const auto& known : step_descriptions) {
    if (known.step == step) return known.message;
  }
  return "the shim is older than skiff; recreate the pod. Unknown step";
}

}  // namespace skiff::runtime
