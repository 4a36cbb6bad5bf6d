// Runs testdata/*.txt. Each line is a command; following "> " lines are its expected output.
//   cluster N              servers 1..N, all voters, 1 is the leader
//   keep BYTES             entries to retain; before "cluster"
//   run TIME               500ms, 2s
//   put SERVER KEY VALUE   prints the revision or the error
//   get SERVER KEY...      prints the values in its store
//   read SERVER            a linearizable read; prints the revision
//   state SERVER...        prints its role and its view of the leader
//   members SERVER         prints the members with roles
//   crash, start, stop SERVER;  wipe SERVER (its disk)
//   add, promote, remove, hand SERVER (to send the request to another server: "add 4 at 2")
//   cut A B, oneway A B, isolate A, heal
//   full SERVER, room SERVER
//   leader                 waits for a leader and prints it
#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cluster.hpp"
#include "support/source_path.hpp"

namespace script_test {

using namespace skiff;
using namespace skiff::raft;
using namespace skiff::raft::test;

namespace {

using Words = std::vector<std::string>;

std::string describe(const Result<void>& r) { return r ? "ok" : r.error().message; }

class Script {
 public:
  std::string run(const Words& w) {
    if (const auto it = kCommands.find(w[0]); it != kCommands.end()) return (this->*it->second)(w);
    return "unknown command " + w[0];
  }

 private:
  using Command = std::string (Script::*)(const Words&);
  static const std::map<std::string, Command> kCommands;

  static Id id(const std::string& text) { return std::stoull(text); }
  Node& node(const std::string& text) { return c_.nodes[id(text)]; }

  std::string cluster(const Words& w) {
    c_.make(id(w[1]));
    return "";
  }
  std::string keep(const Words& w) {
    c_.retain_bytes = id(w[1]);
    c_.apply_bytes = c_.retain_bytes / 4;
    return "";
  }
  std::string time(const Words& w) {
    const bool ms = w[1].ends_with("ms");
    const auto n = static_cast<long>(std::stol(w[1]));
    c_.loop.run(ms ? Duration(std::chrono::milliseconds(n)) : Duration(std::chrono::seconds(n)));
    return "";
  }
  std::string put(const Words& w) {
    const auto r = c_.put(id(w[1]), w[2], w[3]);
    return r ? "revision " + std::to_string(*r) : r.error().message;
  }
  std::string fill(const Words& w) {
    for (Id i = 0; i < id(w[2]); ++i) {
      const auto r = c_.put(id(w[1]), "fill" + std::to_string(i), std::string(200, 'x'));
      if (!r) return r.error().message;
    }
    return "";
  }
  std::string get(const Words& w) {
    std::string out;
    for (std::size_t i = 2; i < w.size(); ++i) {
      const auto& values = node(w[1]).listener->values;
      const auto it = values.find(w[i]);
      out += (i > 2 ? " " : "") + w[i] + "=" + (it == values.end() ? "none" : it->second);
    }
    return out;
  }
  std::string read(const Words& w) {
    const auto r = c_.wait(node(w[1]).log->barrier());
    return r ? "revision " + std::to_string(*r) : r.error().message;
  }
  std::string state(const Words& w) {
    std::string out;
    for (std::size_t i = 1; i < w.size(); ++i) {
      const RaftStatus s = node(w[i]).log->status();
      out += (i > 1 ? ", " : "") + w[i] + " " + s.state;
      if (s.state == "follower" && s.leader != 0) out += " of " + std::to_string(s.leader);
    }
    return out;
  }
  std::string members(const Words& w) {
    std::string out;
    for (const PeerStatus& p : node(w[1]).log->status().servers) {
      out += (out.empty() ? "" : ", ") + std::to_string(p.server.id) + " " +
             std::string(name_of(p.server.role));
    }
    return out;
  }
  std::string failure(const Words& w) {
    std::string out;
    for (const PeerStatus& p : node(w[1]).log->status().servers) {
      if (!p.healthy) out += std::to_string(p.server.id) + ": " + p.failure + "\n";
    }
    return out.empty() ? "none" : out.substr(0, out.size() - 1);
  }
  std::string crash(const Words& w) {
    c_.crash(id(w[1]));
    return "";
  }
  std::string stop(const Words& w) {
    c_.stop(id(w[1]));
    return "";
  }
  std::string start(const Words& w) {
    const auto r = c_.start(id(w[1]), Start::join);
    return r ? "" : r.error().message;
  }
  std::string wipe(const Words& w) {
    node(w[1]).disk = std::make_shared<Disk>();
    return "";
  }
  // "VERB SERVER at ASKED"
  std::string change(const Words& w) {
    RaftLog& log = *node(w[3]).log;
    Server server;
    server.id = id(w[1]);
    server.address = Cluster::address(server.id);
    if (w[0] == "add") return describe(c_.wait(log.add(server)));
    if (w[0] == "promote") return describe(c_.wait(log.promote(server.id), 120s));
    if (w[0] == "remove") return describe(c_.wait(log.remove(server.id)));
    return describe(c_.wait(log.transfer_leadership(server.id)));
  }
  std::string cut(const Words& w) {
    if (w[0] == "isolate") {
      c_.links.isolate(id(w[1]), c_.ids());
      return "";
    }
    c_.links.cut.insert({id(w[1]), id(w[2])});
    if (w[0] == "cut") c_.links.cut.insert({id(w[2]), id(w[1])});
    return "";
  }
  std::string heal(const Words&) {
    c_.links.cut.clear();
    return "";
  }
  std::string disk(const Words& w) {
    node(w[1]).disk->full = w[0] == "full";
    return "";
  }
  std::string leader(const Words&) {
    const Id found = c_.wait_leader();
    return found == 0 ? "none" : std::to_string(found);
  }

  Cluster c_;
};

const std::map<std::string, Script::Command> Script::kCommands = {
    {"cluster", &Script::cluster}, {"keep", &Script::keep},     {"run", &Script::time},
    {"put", &Script::put},         {"fill", &Script::fill},     {"get", &Script::get},
    {"read", &Script::read},       {"state", &Script::state},   {"members", &Script::members},
    {"trouble", &Script::failure}, {"crash", &Script::crash},   {"stop", &Script::stop},
    {"start", &Script::start},     {"wipe", &Script::wipe},     {"add", &Script::change},
    {"promote", &Script::change},  {"remove", &Script::change}, {"hand", &Script::change},
    {"cut", &Script::cut},         {"oneway", &Script::cut},    {"isolate", &Script::cut},
    {"heal", &Script::heal},       {"full", &Script::disk},     {"room", &Script::disk},
    {"leader", &Script::leader},
};

// The file as it should be.
std::string replayed(const std::filesystem::path& path) {
  std::ifstream in(path);
  std::string out;
  Script script;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with("> ")) continue;
    out += line + "\n";
    if (line.empty() || line.starts_with("#")) continue;
    std::istringstream words(line);
    Words w;
    for (std::string word; words >> word;) w.push_back(word);
    std::istringstream response(script.run(w));
    for (std::string reported; std::getline(response, reported);) out += "> " + reported + "\n";
  }
  return out;
}

}  // namespace

TEST_CASE("scripted Raft scenarios", "[raft][script]") {
  for (const auto& file : std::filesystem::directory_iterator(
           skiff::test::source_path("tests/unit/storage/raft/testdata"))) {
    if (file.path().extension() != ".txt") continue;
    DYNAMIC_SECTION(file.path().filename().string()) {
      std::ifstream in(file.path());
      const std::string want{std::istreambuf_iterator<char>(in), {}};
      const std::string got = replayed(file.path());
      if (std::getenv("SKIFF_WRITE_SCRIPTS") != nullptr) std::ofstream(file.path()) << got;
      CHECK(got == want);
    }
  }
}

}  // namespace script_test
