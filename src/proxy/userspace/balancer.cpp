#include "userspace/balancer.hpp"

#include <fmt/format.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "skiff/base/log.hpp"
#include "skiff/base/relay.hpp"
#include "userspace/endpoint_selector.hpp"
#include "userspace/service_namespace.hpp"
#include "userspace/udp.hpp"

namespace skiff::proxy {
namespace {

constexpr int kAttempts = 3;
constexpr Duration kPatience = 5s, kPause = 100ms;
constexpr Duration kLinkPatience = 3s, kLinkPause = 2ms;

// What only the pool's threads touch, one at a time.
struct Ground {
  std::unique_ptr<ServiceSpace> space;
  std::string trouble;  // why there is none
};

struct Opening {
  DoorKey key;
  bool outside = false;  // on the node itself, not in the services' namespace
  std::vector<sock_filter> filter;
  Result<int> socket = 0;
};

Result<std::set<IpAddress>> own_addresses() {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto all, route.addresses());
  std::set<IpAddress> own;
  for (const netlink::LinkAddress& a : all) own.insert(a.prefix.address);
  return own;
}

// Both families' links: a service may get an address of either later.
Result<void> make_space(Ground& ground) {
  if (ground.space) return {};
  auto made = ServiceSpace::make(true, true);
  if (!made) made = ServiceSpace::make(true, false);  // a machine without IPv6
  if (!made) return made.error();
  ground.space = std::move(*made);
  return {};
}

void open_all(const Ground& ground, std::vector<Opening>& openings) {
  const auto open = [&openings](bool outside) {
    for (Opening& o : openings) {
      if (o.outside == outside) o.socket = open_door(o.key, o.filter);
    }
    return Result<void>();
  };
  (void)open(true);
  const Result<void> entered =
      ground.space ? netlink::in_netns(ground.space->path(), [&] { return open(false); })
                   : Error{Code::unavailable, ground.trouble};
  if (entered) return;
  for (Opening& o : openings) {
    if (!o.outside) o.socket = entered.error();
  }
}

std::string text_of(const DoorKey& key) {
  const std::string address = key.address ? key.address->to_string() + " " : "";
  return fmt::format("{}{} {}", address, name_of(key.protocol), key.port);
}

}  // namespace

struct Balancer::State {
  // An open frontend.
  struct Entrance {
    std::shared_ptr<Descriptor> socket;
    bool outside = false;
    Door rules;
  };
  using EntrancePtr = std::shared_ptr<Entrance>;

  State(Env e, netlink::Ranges cluster)
      : env(e), tasks(e.executor), chooser(e), datagrams(e, tasks) {
    near.cluster = std::move(cluster);
    near.node = ServiceSpace::node();
  }

  Env env;
  TaskGroup tasks;
  Chooser chooser;
  Datagrams datagrams;
  Neighbourhood near;
  std::shared_ptr<Ground> ground = std::make_shared<Ground>();
  std::set<IpAddress> own;  // the node's addresses
  std::map<DoorKey, EntrancePtr> entrances;
  std::map<DoorKey, std::string> complaints;
  std::string trouble;
  bool running = false;  // packets pass between the node and the services' namespace

  bool from_near(const IpAddress& client) const {
    return client.loopback() || own.contains(client) || near.cluster.contains(client) ||
           near.node.contains(client);
  }
  std::optional<Target> choose(const Entrance& entrance, const IpAddress& client) {
    const Door& door = entrance.rules;
    const Pool& pool = from_near(client) ? door.inside : door.outside;
    return chooser.choose(pool, door.affinity_seconds, client);
  }

  void close(const DoorKey& key);
  void change(const DoorKey& key, Entrance& entrance, Door door);
  void install(Opening& opening, Door door);
  void complain(const DoorKey& key, const std::string& why);
  Task<void> prepare(std::set<IpAddress> addresses, std::set<IpAddress> others);
  Task<void> accept(EntrancePtr entrance);
  Task<void> lead(EntrancePtr entrance, int fd);
  Task<bool> connect(TcpSocket* socket, Target target);
};

void Balancer::State::close(const DoorKey& key) {
  const auto it = entrances.find(key);
  if (it == entrances.end()) return;
  datagrams.keep(it->second->socket.get(), {});
  it->second->socket->close();
  entrances.erase(it);
}

void Balancer::State::change(const DoorKey& key, Entrance& entrance, Door door) {
  if (entrance.rules == door) return;
  const Result<void> limited =
      set_filter(entrance.socket->native_handle(), door_filter(door, key.v6, near));
  if (!limited) return complain(key, limited.error().message);
  if (key.protocol == Protocol::udp) {
    std::set<Target> live(door.inside.targets.begin(), door.inside.targets.end());
    live.insert(door.outside.targets.begin(), door.outside.targets.end());
    datagrams.keep(entrance.socket.get(), live);
  }
  entrance.rules = std::move(door);
}

void Balancer::State::complain(const DoorKey& key, const std::string& why) {
  if (std::exchange(complaints[key], why) == why) return;
  log::warn("proxy", "failed to open Service port", {{"port", text_of(key)}, {"error", why}});
}

void Balancer::State::install(Opening& opening, Door door) {
  const DoorKey& key = opening.key;
  if (!opening.socket) {
    // One line says it for all where there is no namespace.
    if (opening.outside || trouble.empty()) complain(key, opening.socket.error().message);
    return;
  }
  complaints.erase(key);
  auto socket = std::make_shared<Descriptor>(env.executor, *opening.socket);
  auto entrance = std::make_shared<Entrance>(Entrance{socket, opening.outside, std::move(door)});
  entrances.emplace(key, entrance);
  if (key.protocol == Protocol::tcp) {
    tasks.spawn("door of a service", accept(entrance));
  } else {
    Datagrams::Choose where = [this, entrance](const IpAddress& client) {
      return choose(*entrance, client);
    };
    tasks.spawn("door of a service", datagrams.serve(socket, std::move(where)));
  }
}

Task<void> Balancer::State::accept(EntrancePtr entrance) {
  const std::shared_ptr<Descriptor> door = entrance->socket;
  boost::system::error_code ec;
  while (door->is_open()) {
    co_await door->async_wait(Descriptor::wait_read, asio::redirect_error(asio::use_awaitable, ec));
    if (ec) co_return;
    const int fd = ::accept4(door->native_handle(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd >= 0) {
      tasks.spawn("client of a service", lead(entrance, fd));
    } else if (errno != EAGAIN && errno != ECONNABORTED) {
      co_await env.clock->sleep_for(kPause);  // out of descriptors or memory
    }
  }
}

Task<bool> Balancer::State::connect(TcpSocket* socket, Target target) {
  const SocketAddress to = socket_address(target);
  const asio::ip::tcp::endpoint there(to.address(), to.port());
  boost::system::error_code ec;
  co_await socket->async_connect(there, asio::redirect_error(asio::use_awaitable, ec));
  co_return !ec;
}

Task<void> Balancer::State::lead(EntrancePtr entrance, int fd) {
  // Reads and writes do not ask which family it is.
  TcpSocket client(env.executor, asio::ip::tcp::v4(), fd);
  SocketAddress peer;
  auto size = static_cast<socklen_t>(peer.capacity());
  if (::getpeername(fd, peer.data(), &size) != 0) co_return;
  peer.resize(size);
  const IpAddress from = target_of(peer).address;
  for (int i = 0; i < kAttempts; ++i) {
    const std::optional<Target> target = choose(*entrance, from);
    if (!target) break;
    TcpSocket endpoint(env.executor);
    Task<bool> connecting = connect(&endpoint, *target);
    const auto reached = co_await race_for(std::move(connecting), env.clock->sleep_for(kPatience));
    if (reached && *reached) {
      relay(tasks, std::move(client), std::move(endpoint));
      co_return;
    }
    chooser.forget(entrance->rules.inside, from);
    chooser.forget(entrance->rules.outside, from);
  }
  boost::system::error_code ignored;
  client.set_option(asio::socket_base::linger(true, 0), ignored);  // broken off, not ended
}

// The addresses that are nobody's else are held in the services' namespace.
Task<void> Balancer::State::prepare(std::set<IpAddress> addresses, std::set<IpAddress> others) {
  auto look = [] { return own_addresses(); };
  auto found = co_await env.blocking->run(std::move(look));
  if (found) own = std::move(*found);
  std::erase_if(addresses,
                [&](const IpAddress& a) { return own.contains(a) || others.contains(a); });
  auto work = [ground = ground, addresses = std::move(addresses)] {
    Result<void> done = make_space(*ground);
    if (done) done = ground->space->hold(addresses);
    ground->trouble = done ? "" : done.error().message;
    return done;
  };
  const Result<void> held = co_await env.blocking->run(std::move(work));
  auto passes = [ground = ground] { return ground->space && ground->space->passes(); };
  for (Duration waited{}; held && !running && waited < kLinkPatience; waited += kLinkPause) {
    running = co_await env.blocking->run(passes);
    if (!running) co_await env.clock->sleep_for(kLinkPause);
  }
  const std::string now = held ? "" : held.error().message;
  if (!held && now != trouble) {
    log::error("proxy", "failed to set up Service IPs; only NodePorts work on this node",
               {{"error", held.error()}});
  }
  trouble = now;
}

Balancer::Balancer(Env env, netlink::Ranges cluster)
    : state_(std::make_unique<State>(env, std::move(cluster))) {}
Balancer::~Balancer() = default;

Task<void> Balancer::follow(Doors wanted, std::set<IpAddress> others) {
  State& s = *state_;
  co_await s.prepare(std::move(wanted.addresses), others);
  const auto outside = [&s](const DoorKey& key) {
    return !key.address || s.own.contains(*key.address);
  };
  std::vector<DoorKey> leaving;
  for (const auto& [key, entrance] : s.entrances) {
    if (!wanted.open.contains(key) || entrance->outside != outside(key)) leaving.push_back(key);
  }
  for (const DoorKey& key : leaving) s.close(key);
  std::vector<Opening> openings;
  for (auto& [key, door] : wanted.open) {
    const auto known = s.entrances.find(key);
    if (known != s.entrances.end()) {
      s.change(key, *known->second, std::move(door));
    } else if (!key.address || !others.contains(*key.address) || outside(key)) {
      openings.push_back({key, outside(key), door_filter(door, key.v6, s.near), 0});
    }
  }
  if (openings.empty()) co_return;
  auto work = [ground = s.ground, openings = std::move(openings)]() mutable {
    open_all(*ground, openings);
    return std::move(openings);
  };
  std::vector<Opening> opened = co_await s.env.blocking->run(std::move(work));
  for (Opening& o : opened) s.install(o, std::move(wanted.open.at(o.key)));
}

Task<void> Balancer::stop() {
  State& s = *state_;
  while (!s.entrances.empty()) s.close(DoorKey(s.entrances.begin()->first));
  s.tasks.cancel();
  co_await s.tasks.join();
  auto work = [ground = s.ground] { ground->space.reset(); };
  co_await s.env.blocking->run(std::move(work));
}

}  // namespace skiff::proxy
