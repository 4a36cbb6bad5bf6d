#include "batch/cron_job.hpp"
#include "fuzz.hpp"
#include "index_set.hpp"

using namespace skiff;
using namespace skiff::controllers;

// Fuzzes schedules, time zone files and lists of indexes.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const WallTime now{std::chrono::hours(24 * 365 * 50)};
  const auto zone = TimeZone::parse(text);
  if (zone) {
    const auto second = std::chrono::floor<std::chrono::seconds>(now);
    SKIFF_ASSERT(zone->at(second).until > second, "an offset holds for a while");
  }
  if (const auto schedule = api::Schedule::parse(text)) {
    const auto next = next_run(*schedule, TimeZone(), now);
    SKIFF_ASSERT(!next || *next > now, "the next run is later");
  }
  const IndexSet indexes = IndexSet::parse(text, 100'000);
  SKIFF_ASSERT(indexes.size() <= 100'000, "no index beyond the end");
  SKIFF_ASSERT(IndexSet::parse(indexes.to_string(), 100'000) == indexes, "written as it was read");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  using namespace std::string_view_literals;
  static constexpr std::string_view kSeeds[] = {
      "*/5 0-6,22/1 1,15 jan-DEC mon"sv,
      "@every 1h2m3.5s"sv,
      "0 0 29 2 *"sv,
      "1,3-5,7,99999"sv,
      "TZif2\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1\0\0\0\4"
      "\0\0\0\0\0\0UTC\0"
      "TZif2\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1\0\0\0\4"
      "\0\0\0\0\0\0UTC\0\nCET-1CEST,M3.5.0,M10.5.0/3\n"sv,
  };
  return kSeeds;
}
