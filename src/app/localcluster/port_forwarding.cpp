#include "localcluster/port_forwarding.hpp"

#include "skiff/base/files.hpp"

namespace skiff::app {

using asio::ip::tcp;

struct PortForwarder::ForwardedPort {
  explicit ForwardedPort(const Executor& executor) : acceptor(executor), tasks(executor) {}
  tcp::acceptor acceptor;
  TaskGroup tasks;
  std::uint16_t inside = 0;
};

PortForwarder::PortForwarder(Env env, InitClient& inside, std::string address, std::string file)
    : env_(env),
      init_client_(inside),
      address_(std::move(address)),
      file_(std::move(file)),
      tasks_(env.executor) {}
PortForwarder::~PortForwarder() = default;

Task<void> PortForwarder::stop() {
  stopping_ = true;
  for (auto& [name, listener] : listeners_) listener->tasks.cancel();
  tasks_.cancel();
  co_await tasks_.join();
  for (auto& [name, listener] : listeners_) co_await listener->tasks.join();
}

Result<void> PortForwarder::open_api(std::uint16_t port) {
  const auto opened = open("", port, port);
  return opened ? Result<void>() : opened.error();
}

Result<std::uint16_t> PortForwarder::open(const std::string& name, std::uint16_t wanted,
                                          std::uint16_t inside) {
  auto listener = std::make_unique<ForwardedPort>(env_.executor);
  boost::system::error_code ec;
  const tcp::endpoint at(asio::ip::make_address(address_, ec), wanted);
  if (!ec) listener->acceptor.open(at.protocol(), ec);
  if (!ec) listener->acceptor.set_option(tcp::acceptor::reuse_address(true), ec);
  if (!ec) listener->acceptor.bind(at, ec);
  if (!ec) listener->acceptor.listen(tcp::acceptor::max_listen_connections, ec);
  if (ec) {
    return errno_error(ec.value(),
                       "failed to listen on " + address_ + ":" + std::to_string(wanted));
  }
  listener->inside = inside;
  const std::uint16_t port = listener->acceptor.local_endpoint().port();
  listener->tasks.spawn("port", serve(listener.get()));
  listeners_[name] = std::move(listener);
  return port;
}

Task<void> PortForwarder::serve(ForwardedPort* listener) {
  for (;;) {
    boost::system::error_code ec;
    TcpSocket socket =
        co_await listener->acceptor.async_accept(asio::redirect_error(asio::use_awaitable, ec));
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
      continue;
    }
    if (!stopping_)
      tasks_.spawn("connection", forward_inbound(std::move(socket), listener->inside));
  }
}

Task<void> PortForwarder::forward_inbound(TcpSocket outside, std::uint16_t port) {
  auto inside = co_await init_client_.connect(machine_address(1), port);
  if (inside && !stopping_) relay(tasks_, std::move(outside), std::move(*inside));
}

void PortForwarder::watch_services(client::Client& client) {
  services_ = std::make_unique<client::Informer>(env_, client, client::resources::kServices);
  services_->add_handler([this](const client::ObjectPtr& before, const client::ObjectPtr& now) {
    const api::Object& any = now ? *now : *before;
    inspect(any.ns() + "/" + any.name(), now.get());
  });
  services_->start(tasks_);
}

void PortForwarder::inspect(const std::string& service, const api::Object* object) {
  std::map<std::string, std::uint16_t> wanted;  // listener -> node port
  if (object != nullptr) {
    for (const api::Value& port : (*object)["spec"]["ports"].items()) {
      const auto number = static_cast<std::uint16_t>(port["nodePort"].as_int());
      if (number == 0 || port["protocol"].as_string_or("TCP") != "TCP") continue;
      wanted[service + ":" + std::to_string(port["port"].as_int())] = number;
    }
  }
  bool changed = false;
  const std::string prefix = service + ":";
  for (auto it = listeners_.lower_bound(prefix);
       it != listeners_.end() && it->first.starts_with(prefix);) {
    const auto w = wanted.find(it->first);
    if (w != wanted.end() && w->second == it->second->inside) {
      wanted.erase(w);
      ++it;
      continue;
    }
    // Its accepting task ends a moment later, and owns the listener until then.
    std::shared_ptr<ForwardedPort> gone = std::move(it->second);
    boost::system::error_code ignored;
    gone->acceptor.close(ignored);
    auto bury = [](std::shared_ptr<ForwardedPort> listener) -> Task<void> {
      co_await listener->tasks.join();
    };
    tasks_.spawn("closed port", bury(std::move(gone)));
    it = listeners_.erase(it);
    changed = true;
  }
  for (const auto& [name, port] : wanted) {
    auto opened = open(name, port, port);
    if (!opened) opened = open(name, 0, port);
    if (!opened) log::warn("up", "failed to forward NodePort", {{"error", opened.error()}});
    changed = true;
  }
  if (changed) write_file();
}

void PortForwarder::write_file() const {
  std::string text;
  for (const auto& [name, listener] : listeners_) {
    if (name.empty()) continue;
    text += name + " " + address_ + ":" +
            std::to_string(listener->acceptor.local_endpoint().port()) + "\n";
  }
  if (const auto done = files::write_private(file_, text); !done) {
    log::warn("up", "failed to write the list of forwarded ports", {{"error", done.error()}});
  }
}

}  // namespace skiff::app
