// Fault injection between the API and the controllers and scheduler. Each writes through a client
// that drops requests or responses and crashes the process right after a write. They read through a
// client whose watches lag, break and expire.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/base/random.hpp"
#include "skiff/client/client.hpp"

namespace skiff::sim {

class Faults {
 public:
  explicit Faults(std::uint64_t seed) : random_(seed) {}

  // Where time is asked for: the cluster's, once there is one.
  void set_clock(Clock* clock) { clock_ = clock; }
  void set_on(bool on);

  // For ClusterOptions::between.
  std::unique_ptr<client::Client> between(client::Client& api, const std::string& who);

  // Whether the process has died. Its calls are never answered: it is to be replaced.
  bool dead() const noexcept { return dead_; }
  // The clients that are made from now on are those of a new process.
  void revive();

  // Writes that were carried out, Events aside, by who asked for them.
  const std::map<std::string, std::uint64_t>& writes() const noexcept { return writes_; }
  std::uint64_t all_writes() const noexcept { return all_writes_; }
  const std::string& last_write() const noexcept { return last_write_; }
  // How often the process died right after a write of whom.
  const std::map<std::string, std::uint64_t>& deaths() const noexcept { return deaths_; }

 private:
  friend class FaultyClient;
  friend class LateStream;
  enum class Fate : std::uint8_t { good, never_sent, never_answered, last };
  Fate next_fate(const std::string& who);
  bool chance(std::uint64_t percent) { return on_ && random_.below(100) < percent; }
  void note(const std::string& who, const client::Ref& ref);
  void die(const std::string& who);

  SeededRandom random_;
  Clock* clock_ = nullptr;
  bool on_ = false;
  bool dead_ = false;
  std::uint64_t process_ = 1;  // its number
  std::string victim_;         // it dies after so many more writes of this one
  std::uint64_t life_ = 0;
  std::uint64_t waited_ = 0;  // writes of others meanwhile
  std::map<std::string, std::uint64_t> writes_;
  std::map<std::string, std::uint64_t> deaths_;
  std::uint64_t all_writes_ = 0;
  std::string last_write_;
};

}  // namespace skiff::sim
