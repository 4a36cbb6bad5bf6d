// The simulation's invariant checker. Servers and clients report observations; some are checked
// immediately, and the rest after the run, when the total order of versions is known.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/storage/store/store.hpp"
#include "world.hpp"

namespace skiff::sim {

// Keys with this prefix may be lost in a crash, so most checks skip them.
inline constexpr std::string_view kVolatilePrefix = "vol/";

// Every transaction writes these keys: a unique value to the first two, and an increment.
inline constexpr const char* kTransactionKeys[] = {"txn/own", "txn/put", "txn/counter"};

class Checker {
 public:
  explicit Checker(World& world) : world_(world) {}

  // --- Events reported by servers.
  void record_committed(int host, const store::Record& record);
  void record_published(int host, const store::Event& event);

  // --- Events reported by clients. A call begins with floor(), the last acknowledged revision.
  store::Revision floor() const { return floor_; }
  struct CallStart {
    store::Revision floor = 0;
    Duration at{};
  };
  void acknowledged(int client, const store::Op& op, const store::ItemPtr& item, CallStart start);
  void sending_transaction(const store::Op& op) { transactions_.emplace(op.value, op); }
  void refused(int client, const store::Op& op, Code code, store::Revision floor);
  struct Read {
    int client = 0;
    int server = 0;
    store::Range range;
    store::Revision revision = 0;  // the state that was shown
    std::vector<store::ItemPtr> items;
    bool linearizable = false;
    Duration when{};  // set here
  };
  void read(Read read, CallStart start);

  // Everything a watch was given between two interruptions.
  struct Segment {
    int client = 0;
    store::Range range;
    std::optional<std::pair<std::string, std::string>> attribute;
    store::Revision after = 0;
    store::Revision loaded = 0;  // the server loaded revisions up to this from its disk
    store::Revision until = 0;   // bookmark, or the last event
    std::vector<store::Event> events;
  };
  void watched(Segment segment);

  // Runs the checks that need the complete history. Call once, at the end.
  void finish();

  store::Revision newest() const { return committed_.empty() ? 0 : committed_.rbegin()->first; }
  std::size_t versions() const { return committed_.size(); }

  struct Version {
    store::ItemPtr item;
    store::Revision previous = 0;
    bool erase = false;
  };
  // Every committed change that a server has shown or stored, by revision.
  const std::map<store::Revision, Version>& committed() const { return committed_; }

 private:
  struct Rejection {
    int client = 0;
    std::string key;
    store::Op::Type type = store::Op::Type::put;
    std::optional<store::Revision> expect;
    Code code = Code::conflict;
    store::Revision low = 0;
    store::Revision high = 0;
  };

  // A client saw or wrote this version of a key between the two times.
  struct Observation {
    store::Revision revision = 0;  // written; or of the state that was read
    bool write = false;
    int client = 0;
    Duration called{};
    Duration responded{};
  };

  void add(int host, Version version);
  void check_history();
  void check_transactions();
  void check_read(const Read& read, const std::map<std::string, const Version*>& state);
  void check_rejection(const Rejection& rejection);
  void check_key(const std::string& key, std::vector<Observation>& observations);
  void check_segment(const Segment& segment);

  World& world_;
  std::map<store::Revision, Version> committed_;
  std::map<std::string, std::vector<const Version*>> by_key_;  // made by check_history()
  std::map<store::Revision, std::string> acks_;                // value of each acknowledged write
  std::map<std::string, std::vector<Observation>> observations_;
  std::map<std::string, store::Op> transactions_;  // by value
  store::Revision floor_ = 1;
  std::vector<Read> reads_;
  std::vector<Rejection> rejections_;
  std::vector<Segment> segments_;
};

}  // namespace skiff::sim
