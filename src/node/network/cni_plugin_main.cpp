// The CNI plugin's process. It sends one JSON request to the node and prints the reply.
#include <boost/asio/io_context.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <cstdio>
#include <cstdlib>

#include "cni_documents.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/node/network/cni_plugin.hpp"

namespace skiff::network {
namespace {

struct CniVersionReply {
  std::vector<std::string> versions = {"0.3.0", "0.3.1", "0.4.0", "1.0.0"};
  void json_fields(api::JsonFields& f) { f("supportedVersions", versions); }
};

std::string cni_variable(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

Result<api::Value> send_to_node(const std::string& path, const cni::PluginRequest& request) {
  if (path.empty() || path.size() >= sizeof(sockaddr_un::sun_path)) {
    return Error{Code::invalid, "the configuration needs the path of skiff's socket"};
  }
  asio::io_context io;
  asio::local::stream_protocol::socket socket(io);
  boost::system::error_code ec;
  const std::string text = api::record_json(request);
  std::string reply;
  socket.connect(asio::local::stream_protocol::endpoint(path), ec);
  // While skiff is stopped, deleting the namespace removes the interface and frees the address.
  const bool stopped = ec == asio::error::connection_refused || ec.value() == ENOENT;
  if (stopped && request.command == "DEL") return api::Value();
  if (!ec) asio::write(socket, asio::buffer(text), ec);
  if (!ec) socket.shutdown(asio::socket_base::shutdown_send, ec);
  if (!ec) asio::read(socket, asio::dynamic_buffer(reply, cni::kMaxMessageBytes), ec);
  if (ec == asio::error::eof && !reply.empty()) return api::parse_json(reply);
  return Error{Code::unavailable, "failed to reach skiff at " + path + ": " + ec.message()};
}

// Returns a result, an error, or null for a success without output.
api::Value run_plugin(const Result<cni::BuiltinConfig>& config) {
  const std::string command = cni_variable("CNI_COMMAND");
  const CniVersionReply supported{};
  if (command == "VERSION") return api::encode_record(supported);
  if (!config) return cni::error_reply(cni::ErrorCode::invalid_config, config.error().message);
  if (std::ranges::count(supported.versions, config->cni_version) == 0) {
    return cni::error_reply(cni::ErrorCode::incompatible_version,
                            "cniVersion must be between 0.3.0 and 1.0.0");
  }
  const cni::PluginRequest request{command,
                                   cni_variable("CNI_CONTAINERID"),
                                   cni_variable("CNI_NETNS"),
                                   cni_variable("CNI_IFNAME"),
                                   config->cni_version,
                                   config->bandwidth};
  Result<api::Value> reply = send_to_node(config->socket, request);
  if (reply) return std::move(*reply);
  const bool invalid = reply.error().code == Code::invalid;
  return cni::error_reply(invalid ? cni::ErrorCode::invalid_config : cni::ErrorCode::try_again,
                          reply.error().message);
}

}  // namespace

int cni_plugin_main() {
  std::string input(cni::kMaxMessageBytes, '\0');
  input.resize(std::fread(input.data(), 1, input.size(), stdin));
  const auto config = api::parse_record<cni::BuiltinConfig>(input);
  api::Value reply = run_plugin(config);
  if (reply.is_null()) return 0;
  reply.set("cniVersion", config && !config->cni_version.empty() ? config->cni_version : "1.0.0");
  print_out("{}\n", api::to_json(reply));
  return api::decode_record<cni::PluginError>(reply) ? 1 : 0;
}

}  // namespace skiff::network
